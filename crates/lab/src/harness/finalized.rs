//! Counts a validator's leader slots and rewarded votes from the finalized chain of an Alpenglow cluster.
//!
//! Nothing is taken from the validator that is measured. The observer is any other running Tandem node with transaction
//! history; it needs no stake, so the voters may all be agave nodes.

use {
    super::{Cluster, NodeId, until},
    clap::Args,
    serde::{Serialize, de::DeserializeOwned},
    serde_json::{Value, json},
    std::{collections::BTreeSet, ops::Range, path::PathBuf, time::Duration},
    tandem_admin::rpc_client::RpcClient,
    tandem_env::exit::Failure,
    tandem_types::{Pubkey, Slot},
};

#[derive(Args, Debug)]
pub struct CountArgs {
    /// JSON-RPC address of the other node, which needs transaction history
    #[arg(long)]
    pub url: String,

    /// Ledger folder of that node
    #[arg(long, value_name = "DIR")]
    pub ledger: PathBuf,

    /// Identity of the validator that is measured
    #[arg(long, value_name = "PUBKEY")]
    pub identity: Pubkey,

    /// Its vote account
    #[arg(long, value_name = "PUBKEY")]
    pub vote_account: Pubkey,

    /// First slot to count
    #[arg(long, value_name = "SLOT")]
    pub from: Slot,
}

/// A reader of one validator's finalized blocks and rewarded votes, which gets them from another node.
pub struct Observer {
    /// A JSON-RPC client for the observing node, which is not the measured validator.
    pub rpc: RpcClient,
    pub ledger: PathBuf,
    pub identity: Pubkey,
    pub vote_account: Pubkey,
}

/// One validator's blocks and rewarded votes in a range of finalized slots.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ChainCounts {
    pub slots: Range<Slot>,
    pub leader_slots: usize,
    /// The leader slots that have no finalized block.
    pub leader_slots_lost: Vec<Slot>,
    /// The number of slots whose votes could be rewarded, because the paying block, 8 slots later, was finalized.
    pub rewardable_slots: usize,
    /// The slots in which a vote could earn a reward, but no reward certificate has this validator's vote.
    pub rewards_lost: Vec<Slot>,
}

impl Cluster {
    /// Returns an observer that counts the failover pair's blocks and rewarded votes as `node` sees them.
    pub fn observer(&self, node: impl NodeId) -> Observer {
        let ledger = self.node(node).ledger.clone();
        Observer { rpc: self.rpc(node), ledger, identity: self.pair_identity, vote_account: self.vote_account }
    }
}

impl Observer {
    /// Counts the validator's blocks and rewarded votes in `slots`, after waiting for the blocks that pay the rewards.
    /// Call it within an epoch of `slots`, because the observing node later forgets their leader schedule and stakes.
    pub fn count(&self, slots: Range<Slot>) -> Result<ChainCounts, Failure> {
        if slots.is_empty() {
            return Ok(ChainCounts { slots, ..ChainCounts::default() });
        }
        let last_rewarding = slots.end - 1 + REWARD_DELAY_SLOTS;
        self.wait_until_finalized(last_rewarding)?;
        let blocks: BTreeSet<Slot> = self.call("getBlocks", json!([slots.start, last_rewarding, finalized()]))?;
        let own = self.leader_slots(slots.clone())?;
        let rewardable: Vec<Slot> =
            slots.clone().filter(|slot| blocks.contains(&(slot + REWARD_DELAY_SLOTS))).collect();
        let (first, last) = (self.epoch_and_rank(slots.start)?, self.epoch_and_rank(slots.end - 1)?);
        let mut rewards_lost = Vec::new();
        for &slot in &rewardable {
            let (_, rank) = if first == last { first } else { self.epoch_and_rank(slot)? };
            let block = slot + REWARD_DELAY_SLOTS;
            let rewarded = tandem_audit::rewarded_votes(&self.ledger, block).map_err(|error| {
                Failure::failed(format!("reading the block of slot {block} in {}: {error}", self.ledger.display()))
            })?;
            if !rank.is_some_and(|rank| rewarded.contains(&(slot, rank))) {
                rewards_lost.push(slot);
            }
        }
        Ok(ChainCounts {
            slots,
            leader_slots: own.len(),
            leader_slots_lost: own.into_iter().filter(|slot| !blocks.contains(slot)).collect(),
            rewardable_slots: rewardable.len(),
            rewards_lost,
        })
    }

    /// Returns the validator's leader slots among `slots`, which may reach into the next epoch.
    pub fn leader_slots(&self, slots: Range<Slot>) -> Result<Vec<Slot>, Failure> {
        let (identity, mut own) = (self.identity.to_string(), Vec::new());
        for first in slots.clone().step_by(LEADERS_PER_CALL) {
            let limit = (slots.end - first).min(LEADERS_PER_CALL as u64);
            let leaders: Vec<String> = self.call("getSlotLeaders", json!([first, limit]))?;
            own.extend((first..).zip(leaders).filter(|(_, leader)| *leader == identity).map(|(slot, _)| slot));
        }
        Ok(own)
    }

    /// Returns the observer's newest finalized slot.
    pub fn finalized_slot(&self) -> Result<Slot, Failure> {
        self.call("getSlot", json!([finalized()]))
    }

    /// Waits until a block at or above `slot` is finalized. Fails when the cluster finalizes nothing for a minute.
    pub fn wait_until_finalized(&self, slot: Slot) -> Result<(), Failure> {
        let mut reached = 0;
        while reached < slot {
            // Each poll costs the observer processor time, so a distant slot is polled for rarely.
            if slot - reached > 2 * REWARD_DELAY_SLOTS && reached > 0 {
                crate::interrupt::pause(Duration::from_millis(500))?;
            }
            reached = until(&format!("a slot above {reached} is finalized"), STALL_MAX, &mut [], || {
                let newest = self.finalized_slot().map_err(|failure| failure.to_string())?;
                if newest > reached { Ok(newest) } else { Err(String::new()) }
            })?;
        }
        Ok(())
    }

    /// Returns the epoch of `slot`, and the vote account's rank among that epoch's Alpenglow voters, if it is one.
    fn epoch_and_rank(&self, slot: Slot) -> Result<(u64, Option<usize>), Failure> {
        let reply: Value = self.call("getRankMap", json!([slot]))?;
        let (Some(epoch), Some(voters)) = (reply["value"]["epoch"].as_u64(), reply["value"]["validators"].as_array())
        else {
            return Err(Failure::failed(format!("the observer does not know the voters of slot {slot}")));
        };
        let vote_account = self.vote_account.to_string();
        Ok((epoch, voters.iter().position(|voter| voter["votePubkey"] == vote_account)))
    }

    fn call<T: DeserializeOwned>(&self, method: &str, params: Value) -> Result<T, Failure> {
        self.rpc.call(method, params).map_err(Failure::failed)
    }
}

impl ChainCounts {
    /// Returns the number of leader slots that have a finalized block.
    pub fn blocks_made(&self) -> usize {
        self.leader_slots - self.leader_slots_lost.len()
    }

    /// Returns the number of slots for which the validator's vote was rewarded.
    pub fn votes_rewarded(&self) -> usize {
        self.rewardable_slots - self.rewards_lost.len()
    }
}

/// Runs `tandem-lab count`, which prints the counts as JSON.
pub fn print_counts(args: &CountArgs) -> Result<(), Failure> {
    let CountArgs { url, ledger, identity, vote_account, from } = args;
    let rpc = RpcClient::at(url).map_err(Failure::failed)?;
    let observer = Observer { rpc, ledger: ledger.clone(), identity: *identity, vote_account: *vote_account };
    let now: Slot = observer.call("getSlot", json!([{ "commitment": "processed" }]))?;
    println!("{}", json!(observer.count(*from..now)?));
    Ok(())
}

fn finalized() -> Value {
    json!({ "commitment": "finalized" })
}

/// The distance in slots from an Alpenglow vote's slot to the later block whose footer rewards that vote.
const REWARD_DELAY_SLOTS: Slot = 8;
const LEADERS_PER_CALL: usize = 5_000;
const STALL_MAX: Duration = Duration::from_secs(60);
