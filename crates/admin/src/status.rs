//! The status of a running validator. The role stage publishes it for the admin socket, health checks and `monitor`.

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
    tandem_identity::Keyring,
    tandem_telemetry::VotePathReport,
    tandem_types::Slot,
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The state of the role machine, such as STANDBY or ACTIVE.
    pub role: String,
    /// The identity this node shows in gossip at the moment.
    pub identity: String,
    /// The identity of the pair, when this node knows it.
    pub pair_identity: Option<String>,
    pub vote_account: Option<String>,
    pub term: Option<u64>,
    /// The highest slot frozen here. `cluster_tip` is the higher of this and the slot a third of the stake has reached.
    pub tip: Slot,
    pub cluster_tip: Slot,
    /// The distance to the cluster's tip, or `None` while that tip is unknown.
    pub slots_behind: Option<u64>,
    pub caught_up: bool,
    pub root: Slot,
    pub confirmed: Slot,
    pub last_vote: Option<Slot>,
    pub next_leader_slot: Option<Slot>,
    pub peers: usize,
    pub store: String,
    /// The reason why the node distrusts the vote store and signs nothing, if it does.
    #[serde(default)]
    pub quarantine: Option<String>,
    /// The reason why the rooted vote account prevents this node from claiming the identity, if it does.
    #[serde(default)]
    pub objection: Option<String>,
    /// Says whether the vote account's votes count under Alpenglow. It is `None` under Tower BFT.
    #[serde(default)]
    pub standing: Option<AdmissionReport>,
    #[serde(default)]
    pub awaited_stake: Option<AwaitedStake>,
    /// The newest sign that a second process uses this identity's keys with another store, while it is recent.
    #[serde(default)]
    pub twin: Option<TwinReport>,
    pub last_handover: Option<HandoverReport>,
    /// The last time that this process gave up the identity, if it has.
    #[serde(default)]
    pub last_step_down: Option<StepDownReport>,
    /// The latency of votes, with the vote store's share shown separately.
    pub vote_path: VotePathReport,
    /// The node's event counters by name, such as packets received or dropped.
    pub counters: BTreeMap<String, u64>,
    #[serde(default)]
    pub failover: FailoverStatus,
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// Lists the disks that this node writes to, and etcd's quota.
    #[serde(default)]
    pub disks: Vec<DiskUsage>,
    #[serde(default)]
    pub block_engine: Option<EngineStatus>,
    #[serde(default)]
    pub bam: Option<EngineStatus>,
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
    /// Returns the initial status of a node, with the role STARTING.
    pub fn starting(keyring: &Keyring) -> Self {
        Self {
            role: "STARTING".into(),
            identity: keyring.node().pubkey().to_string(),
            pair_identity: keyring.identity().map(|identity| identity.to_string()),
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

    /// Returns the start-up phase in the format of agave's `ValidatorStartProgress` (solana-core 4.4.0).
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

/// The share of stake that is online while the node waits for a supermajority in a cluster restart.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct AwaitedStake {
    /// The slot from which the cluster restarts.
    pub slot: Slot,
    pub percent: f64,
}

/// The state of automatic failover on this node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FailoverStatus {
    /// True if the node runs with `--failover auto`.
    pub auto: bool,
    /// Says whether this node would take over now, as "would promote …" or "would not promote: …".
    pub outlook: Option<String>,
    /// The automatic takeovers that are left in the hourly budget.
    pub promotions_left: Option<usize>,
    /// The time for which the owner had been silent at the last read of the store.
    pub owner_silent_ms: Option<u64>,
}

/// A second process with this identity's keys and another store.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TwinReport {
    /// The evidence of the duplicate instance, and the remedy.
    pub reason: String,
    pub seconds_ago: u64,
}

/// Reports whether the vote account is admitted under Alpenglow, and whether its votes are rewarded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionReport {
    pub epoch: u64,
    /// True if the account's votes count in this epoch.
    pub counts: bool,
    pub stake_lamports: u64,
    /// The number of vote accounts that were admitted to this epoch.
    pub voters: usize,
    /// The first epoch from this one on in which the votes will not count, if one is foreseeable.
    pub uncounted_from: Option<u64>,
    pub reason: Option<String>,
    /// The fix, which takes effect when epoch stakes are next computed. This epoch's and the next one's are final.
    pub remedy: Option<String>,
    pub next_failure: Option<TicketFailure>,
    /// A pending change of the vote account's identity (`vote-update-validator`).
    #[serde(default)]
    pub next_identity: Option<NextIdentity>,
    /// The outcomes of our votes in the last 100 slots whose rewards are settled.
    #[serde(default)]
    pub recent: InclusionOutcomes,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextIdentity {
    pub identity: String,
    pub from_epoch: u64,
}

/// Counts of our votes by outcome, according to certificates and the finalized chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InclusionOutcomes {
    /// Votes that are in the certificate that decided their slot.
    pub in_certificate: usize,
    /// Votes that missed the deciding certificate, but were still rewarded.
    pub in_reward: usize,
    /// Votes that are in no certificate and earned no reward.
    pub lost: usize,
}

impl InclusionOutcomes {
    /// Says in how many of the latest slots the vote counted.
    pub fn summary(&self) -> String {
        let rewarded = self.in_certificate + self.in_reward;
        format!("{rewarded} of {} rewarded ({} in the certificate)", rewarded + self.lost, self.in_certificate)
    }
}

/// The reason why the next admission would fail, as in agave's `VATHealthError` (solana-runtime 4.4.0, bank.rs).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TicketFailure {
    VoteAccountNotFound,
    #[serde(rename = "NoBLSPubkey")]
    NoBlsPubkey,
    /// The account's balance and the required balance, in lamports.
    InsufficientFundsInVoteAccount(u64, u64),
}

/// The result and the timings of a change of identity.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HandoverReport {
    pub identity: String,
    /// ACTIVE when this node now votes and leads for the identity, STANDBY when it stepped down.
    pub role: String,
    pub term: Option<u64>,
    pub last_vote_slot: Option<Slot>,
    /// The time of the request, for information only.
    pub requested_unix_nanos: u64,
    /// The time at which the store confirmed the claim as durable, or `None` if no claim was made.
    #[serde(default)]
    pub claimed_unix_nanos: Option<u64>,
    /// The time from the request until this node could vote and lead.
    pub ms: f64,
    pub phases_ms: BTreeMap<String, f64>,
    /// The blocks between the adopted last vote and this node's tip, on which the identity has not voted yet.
    pub slots_missed: u64,
    /// The path of the vote history or tower file that was written for agave after stepping down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vote_file: Option<String>,
    /// The reason why a pair could not write `vote_file`. Its votes are safe in etcd.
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

/// Says when and why this process gave up the identity.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StepDownReport {
    pub term: Option<u64>,
    pub why: String,
    /// The time from which every attempt to sign for the identity fails.
    pub locked_unix_nanos: u64,
}
