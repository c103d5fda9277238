//! Turns a prepared cluster into a pair beside an agave validator.

use {
    super::{
        agave::{Agave, GenesisPlan},
        cluster::{Cluster, VOTER_A, VOTER_B},
        until,
    },
    serde_json::{Value, json},
    std::{fs, time::Duration},
    tandem_env::exit::Failure,
    tandem_types::Signer,
};

impl Cluster {
    /// Replaces the genesis with one of agave's, and starts agave with 81 % of the stake in the place of the first
    /// voter. The second voter becomes an unstaked observer. `genesis_flags` are passed to `solana-genesis`.
    pub fn start_agave(&mut self, genesis_flags: &[String]) -> Result<(), Failure> {
        let agave = Agave::unpack()?.ok_or_else(|| Failure::failed("the agave binaries are missing"))?;
        let (keys, ledger) = (self.dir.join("agave-keys"), self.dir.join("agave"));
        agave.make_genesis_with(
            genesis_flags,
            &GenesisPlan { validators: &STAKES, inactive_gates: &[] },
            &keys,
            &ledger,
        )?;
        let adopt_key = |from: &str, to: &str| {
            fs::copy(keys.join(from), self.keys.join(to)).map_err(Failure::failed)?;
            tandem_identity::read_keypair_file(&keys.join(from)).map(|key| key.pubkey()).map_err(Failure::failed)
        };
        adopt_key("faucet.json", "faucet.json")?;
        self.pair_identity = adopt_key("pair-identity.json", "validator-keypair.json")?;
        self.vote_account = adopt_key("pair-vote.json", "vote-account-keypair.json")?;
        for node in &mut self.nodes[VOTER_B..] {
            fs::copy(ledger.join("genesis.bin"), node.ledger.join("genesis.bin")).map_err(Failure::failed)?;
            node.changes.insert("--allow-private-addr", None);
        }
        self.nodes[VOTER_B].changes.extend([("--no-voting", None), ("--no-check-vote-account", None)]);
        let mut process =
            agave.start("agave", &keys, &ledger, self.nodes[VOTER_A].ports, &self.dir.join("agave.log"))?;
        let rpc = self.rpc(VOTER_A);
        until("agave answers JSON-RPC", START_TIME_MAX, &mut [&mut process], || {
            rpc.call::<Value>("getVersion", json!([])).map_err(|error| error.to_string())
        })?;
        self.nodes[VOTER_A].process = Some(process);
        Ok(())
    }
}

const START_TIME_MAX: Duration = Duration::from_secs(180);
const STAKES: [(&str, u64); 2] = [("agave", 8_100_000_000_000), ("pair", 1_900_000_000_000)];
