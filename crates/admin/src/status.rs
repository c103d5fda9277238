//! What a running validator says of itself: one immutable value, published by the role stage, read by the admin socket,
//! health and `monitor`.

use {
    crate::{
        disks::DiskUsage,
        earnings::EarningsReport,
        health::{self, AbsentMachine, EtcdReport, Evidence, Health, OwnerReport, PairLink},
        leading::EngineStatus,
        problem::Problem,
    },
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
    std::collections::BTreeMap,
    tandem_identity::Vault,
    tandem_telemetry::VotePathReport,
    tandem_types::Slot,
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Role state, as STANDBY or ACTIVE.
    pub role: String,
    /// The identity this node shows in gossip at the moment.
    pub identity: String,
    /// The identity of the pair, when this node knows it.
    pub pair_identity: Option<String>,
    pub vote_account: Option<String>,
    pub term: Option<u64>,
    /// Highest slot frozen here, and the slot that voters with a third of the stake have reached.
    pub tip: Slot,
    pub cluster_tip: Slot,
    /// Nothing while this node does not know where the cluster is.
    pub slots_behind: Option<u64>,
    pub caught_up: bool,
    pub root: Slot,
    pub confirmed: Slot,
    pub last_vote: Option<Slot>,
    pub next_leader_slot: Option<Slot>,
    pub peers: usize,
    pub store: String,
    /// Why nothing is signed on the store's word, if so.
    #[serde(default)]
    pub quarantine: Option<String>,
    /// Why this node may not claim, by what the chain's root says of its vote account.
    #[serde(default)]
    pub objection: Option<String>,
    /// Whether the vote account's votes count; nothing under Tower BFT.
    #[serde(default)]
    pub standing: Option<StandingReport>,
    #[serde(default)]
    pub awaited_stake: Option<AwaitedStake>,
    /// The newest sign that a second process uses this identity's keys with another store, while it is recent.
    #[serde(default)]
    pub twin: Option<TwinReport>,
    /// The last takeover by this process, when there was one.
    pub last_handover: Option<HandoverReport>,
    /// The last time this process stopped speaking for the identity, when there was one.
    #[serde(default)]
    pub last_step_down: Option<StepDownReport>,
    /// How long votes take, the store apart.
    pub vote_path: VotePathReport,
    /// Counters by name: what was received, dropped, refused.
    pub counters: BTreeMap<String, u64>,
    #[serde(default)]
    pub failover: FailoverStatus,
    /// Lists what this node has found wrong with itself.
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// Lists the disks that this node writes to, and etcd's quota.
    #[serde(default)]
    pub disks: Vec<DiskUsage>,
    /// Describes the block engine, if one is configured.
    #[serde(default)]
    pub block_engine: Option<EngineStatus>,
    /// Describes BAM, if it is configured.
    #[serde(default)]
    pub bam: Option<EngineStatus>,
    /// Says what the blocks of this process have earned.
    #[serde(default)]
    pub earnings: EarningsReport,
    /// The version of this validator, and the commit that it was built from.
    #[serde(default)]
    pub version: Option<String>,
    #[serde(default)]
    pub commit: Option<String>,
    /// Says whether the identity votes and makes its blocks, and whether the pair would survive the next failure.
    #[serde(default)]
    pub health: Health,
    /// Lists the machines of the pair that are down.
    #[serde(default)]
    pub absent_machines: Vec<AbsentMachine>,
    /// Names the machine that votes, if this one knows it.
    #[serde(default)]
    pub owner: Option<OwnerReport>,
    /// Describes etcd's members and the certificate files, if the vote store is etcd.
    #[serde(default)]
    pub etcd: Option<EtcdReport>,
    /// Describes the link to the other machine. Only a pair with TLS certificates has one, and only under Alpenglow.
    #[serde(default)]
    pub pair_link: Option<PairLink>,
    /// The ids of `--allow-unknown-feature` and the bindings of `--feature` that are in effect.
    #[serde(default)]
    pub feature_settings: Option<Vec<String>>,
    /// Is true if clients should use this machine: it has caught up, and is not an owner with a standby that has too.
    #[serde(default)]
    pub is_serving: bool,
}

impl NodeStatus {
    pub fn starting(vault: &Vault) -> Self {
        Self {
            role: "STARTING".into(),
            identity: vault.node().pubkey().to_string(),
            pair_identity: vault.identity().map(|identity| identity.to_string()),
            vote_account: None,
            term: None,
            tip: 0,
            cluster_tip: 0,
            slots_behind: None,
            caught_up: false,
            root: 0,
            confirmed: 0,
            last_vote: None,
            next_leader_slot: None,
            peers: 0,
            store: String::new(),
            last_handover: None,
            objection: None,
            standing: None,
            awaited_stake: None,
            twin: None,
            quarantine: None,
            last_step_down: None,
            vote_path: Default::default(),
            counters: Default::default(),
            failover: Default::default(),
            problems: Vec::new(),
            disks: Vec::new(),
            block_engine: None,
            bam: None,
            earnings: Default::default(),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            commit: None,
            health: health::judge(&Evidence::default()),
            absent_machines: Vec::new(),
            owner: None,
            etcd: None,
            pair_link: None,
            feature_settings: None,
            is_serving: false,
        }
    }

    /// Returns true while this node still shows the staked identity, although its successor may already use it.
    pub fn is_stepping_down(&self) -> bool {
        matches!(self.role.as_str(), "HALT_LEAD" | "HALT_VOTE" | "LOCKED")
    }

    /// Agave's names for the phases of a start (solana-core 4.4.0, validator.rs:ValidatorStartProgress).
    pub fn start_progress(&self) -> Value {
        if let Some(AwaitedStake { slot, percent }) = &self.awaited_stake {
            json!({ "WaitingForSupermajority": { "slot": slot, "gossip_stake_percent": *percent as u64 } })
        } else if self.role == "STARTING" {
            json!({ "ProcessingLedger": { "slot": self.tip, "max_slot": self.cluster_tip } })
        } else {
            json!("Running")
        }
    }
}

/// The cluster is being restarted, and this much of its stake is there.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct AwaitedStake {
    /// The block that all begin with.
    pub slot: Slot,
    pub percent: f64,
}

/// Automatic failover on this node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FailoverStatus {
    /// `--failover auto`.
    pub auto: bool,
    /// "would promote …" or "would not promote: …".
    pub outlook: Option<String>,
    /// Of the hour's budget.
    pub promotions_left: Option<usize>,
    /// For how long the owner has been silent, as of the last look at the store.
    pub owner_silent_ms: Option<u64>,
}

/// A second process with this identity's keys and another store.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TwinReport {
    /// What was seen of it, and what to do.
    pub reason: String,
    pub seconds_ago: u64,
}

/// What becomes of the vote account's votes under Alpenglow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandingReport {
    pub epoch: u64,
    /// They count in this epoch.
    pub counts: bool,
    pub stake_lamports: u64,
    /// Vote accounts that were admitted to this epoch.
    pub voters: usize,
    /// The first epoch, this one or a later one, in which they do not count. As far ahead as anybody can tell.
    pub uncounted_from: Option<u64>,
    pub reason: Option<String>,
    /// What helps when stakes are taken next. Those of the present epoch and the one after it are taken already.
    pub remedy: Option<String>,
    pub next_failure: Option<TicketFailure>,
    /// From an epoch on its votes count as another identity's (`vote-update-validator`).
    #[serde(default)]
    pub next_identity: Option<NextIdentity>,
    /// Of the last hundred slots that were paid for.
    #[serde(default)]
    pub recent: VoteFates,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextIdentity {
    pub identity: String,
    pub from_epoch: u64,
}

/// What became of votes, as certificates and the final chain have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteFates {
    /// In a certificate that decided about the slot.
    pub in_certificate: usize,
    /// Others were enough for that, and it is paid all the same.
    pub in_reward: usize,
    /// Counted by nobody.
    pub lost: usize,
}

impl VoteFates {
    /// Says in how many of the latest slots the vote counted.
    pub fn summary(&self) -> String {
        let rewarded = self.in_certificate + self.in_reward;
        format!("{rewarded} of {} rewarded ({} in the certificate)", rewarded + self.lost, self.in_certificate)
    }
}

/// Why the next admission would fail, in the words that agave's admin method has for it (solana-runtime 4.4.0 bank.rs: VATHealthError).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TicketFailure {
    VoteAccountNotFound,
    #[serde(rename = "NoBLSPubkey")]
    NoBlsPubkey,
    /// What it has, and what it needs.
    InsufficientFundsInVoteAccount(u64, u64),
}

/// How a takeover went.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HandoverReport {
    pub identity: String,
    /// ACTIVE when this node now votes and leads for the identity, STANDBY when it stepped down.
    pub role: String,
    pub term: Option<u64>,
    pub last_vote_slot: Option<Slot>,
    /// When it was asked for (Unix nanoseconds; information only).
    pub requested_unix_nanos: u64,
    /// When the store's word that the claim is durable arrived here; nothing when no claim was made.
    #[serde(default)]
    pub claimed_unix_nanos: Option<u64>,
    /// From the request until this node may vote and lead.
    pub ms: f64,
    pub phases_ms: BTreeMap<String, f64>,
    /// Blocks between the adopted tower's last vote and this node's tip: what the identity has not voted on yet.
    pub slots_missed: u64,
    /// After stepping down, the path of the current vote history or tower file for agave.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vote_file: Option<String>,
    /// Why a pair could not write that file. Its votes are safe in etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The result of an import through a running validator.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ImportReport {
    /// Is false if the store already had every vote of the file.
    pub is_written: bool,
    pub term: u64,
}

/// How this process stopped speaking for the identity.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StepDownReport {
    /// The term that ended.
    pub term: Option<u64>,
    pub why: String,
    /// From this moment on every signature for the identity fails (Unix nanoseconds).
    pub locked_unix_nanos: u64,
}
