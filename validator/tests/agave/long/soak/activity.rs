//! Generates the soak test's background load with the `solana` CLI: stake changes, and program deploys and calls.

use {
    super::{super::solana, EPOCH_SLOTS, SECONDARY},
    serde_json::{Value, json},
    solana_instruction::Instruction,
    solana_transaction::Transaction,
    std::{
        collections::BTreeSet,
        net::SocketAddr,
        path::PathBuf,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering::Relaxed},
        },
        thread::{self, JoinHandle},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_lab::harness::{Cluster, agave::write_memo_program, finalized::Observer, send},
    tandem_types::Signer,
};

pub struct Activity {
    client: Arc<Client>,
    threads: [JoinHandle<String>; 2],
}

struct Client {
    keys: PathBuf,
    address: SocketAddr,
    chain: Observer,
    is_stopped: AtomicBool,
}

impl Activity {
    pub fn start(cluster: &Cluster) -> Self {
        let client = Arc::new(Client {
            keys: cluster.keys.clone(),
            address: cluster.node(SECONDARY).rpc_address,
            chain: cluster.observer(SECONDARY),
            is_stopped: AtomicBool::new(false),
        });
        write_memo_program(&client.keys.join("memo.so")).unwrap();
        // Each epoch costs a vote account its Validator Admission Ticket.
        for vote_account in VOTE_ACCOUNTS {
            client.solana(&format!("transfer {vote_account} 100000"));
        }
        let threads = [Client::move_stake, Client::cycle_programs].map(|work| {
            let client = client.clone();
            thread::spawn(move || work(&client))
        });
        Self { client, threads }
    }

    pub fn has_failed(&self) -> bool {
        self.threads.iter().any(JoinHandle::is_finished)
    }

    /// Stops the background stake and program transactions, and returns a summary of them.
    pub fn finish(self) -> String {
        self.client.is_stopped.store(true, Relaxed);
        self.threads.map(|thread| thread.join().unwrap()).join(", ")
    }
}

impl Client {
    /// Delegates a new stake account in each epoch, deactivates it two epochs later, and closes it after two more.
    fn move_stake(&self) -> String {
        let (mut accounts, mut stakes) = (Vec::<String>::new(), BTreeSet::new());
        while self.wait_for_next_epoch() {
            let number = accounts.len();
            self.solana(&format!("create-stake-account faucet.json --seed {number} {}", 200 + number));
            accounts.push(self.solana(&format!("create-address-with-seed {number} STAKE")).trim().to_owned());
            self.solana(&format!("delegate-stake --force {} {}", accounts[number], VOTE_ACCOUNTS[number % 3 % 2]));
            if let Some(account) = accounts.iter().nth_back(2) {
                self.solana(&format!("deactivate-stake {account}"));
            }
            if let Some(account) = accounts.iter().nth_back(4) {
                self.solana(&format!("withdraw-stake {account} faucet.json ALL"));
            }
            let filter = json!([{ "votePubkey": self.chain.vote_account.to_string() }]);
            let voters: Value = self.chain.rpc.call("getVoteAccounts", filter).unwrap();
            stakes.insert(voters["current"][0]["activatedStake"].as_u64().unwrap() / 1_000_000_000);
        }
        let (least, most) = (stakes.first().unwrap(), stakes.last().unwrap());
        assert!(most - least >= 200, "the pair's stake has not moved");
        format!("{} delegations (the pair had {least} to {most} SOL)", accounts.len())
    }

    fn cycle_programs(&self) -> String {
        let (payer, mut count) = (tandem_identity::read_keypair_file(&self.keys.join("faucet.json")).unwrap(), 0);
        while self.wait_for_next_epoch() {
            let printed = self.solana("program deploy --use-rpc memo.so");
            let program = printed.lines().find_map(|line| line.strip_prefix("Program Id: ")).unwrap();
            // A program can be called from the slot after its deployment.
            self.chain.wait_until_finalized(self.chain.finalized_slot().unwrap() + 2).unwrap();
            let call = [Instruction::new_with_bytes(program.parse().unwrap(), b"soak", Vec::new())];
            let sign = |hash| Transaction::new_signed_with_payer(&call, Some(&payer.pubkey()), &[&payer], hash);
            send(&RpcClient::new(self.address), sign).unwrap();
            self.solana(&format!("program close --bypass-warning {program}"));
            count += 1;
        }
        format!("{count} programs deployed, called and closed")
    }

    /// Waits until the next epoch has paid its rewards. Returns false if the activity should stop.
    fn wait_for_next_epoch(&self) -> bool {
        let first_slot = (self.chain.finalized_slot().unwrap() + 1).next_multiple_of(EPOCH_SLOTS);
        self.chain.wait_until_finalized(first_slot + 2).unwrap();
        !self.is_stopped.load(Relaxed)
    }

    fn solana(&self, words: &str) -> String {
        loop {
            let output = solana(&self.keys, self.address, words);
            let error = String::from_utf8_lossy(&output.stderr);
            // The stake program refuses all instructions while rewards are paid.
            if !error.contains("epoch rewards") && !error.contains("program error: 0x10") {
                assert!(output.status.success(), "solana {words}: {error}");
                let printed = String::from_utf8(output.stdout).unwrap();
                if !self.has_failed_on_chain(&printed) {
                    return printed;
                }
            }
        }
    }

    /// Returns whether a transaction that the `solana` CLI printed has failed on chain. The CLI can wrongly report
    /// success if the transaction first succeeded in a block that was later skipped.
    fn has_failed_on_chain(&self, printed: &str) -> bool {
        printed.lines().filter_map(|line| line.strip_prefix("Signature: ")).any(|signature| {
            let statuses: Value = self.chain.rpc.call("getSignatureStatuses", json!([[signature]])).unwrap();
            !statuses["value"][0]["err"].is_null()
        })
    }
}

const VOTE_ACCOUNTS: [&str; 2] = ["vote-account-keypair.json", "agave-vote.json"];
