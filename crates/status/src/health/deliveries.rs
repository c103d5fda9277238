//! Says what each receiver of notifications was last told. The machines exchange this through etcd, so that one event
//! gives one message, and a machine continues where a dead one has stopped.

use {
    crate::check::Level,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// The state of one receiver on one machine.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Delivery {
    /// The receiver's id. It is equal on all machines with the same destination, and does not reveal it.
    pub receiver: String,
    /// The kind of receiver, such as `slack`.
    pub service: String,
    /// The start of the process. Among machines that fail equally often, the one that has started first sends.
    pub started_unix_ms: u64,
    /// Counts the attempts to send the waiting message that have failed, and gives the last reason.
    pub failures: u32,
    pub error: Option<String>,
    pub sent: SentState,
}

/// The state of the pair as a receiver knows it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SentState {
    /// Counts the messages, so the highest number is the newest state.
    pub serial: u64,
    /// Holds the checks that are not green.
    pub levels: BTreeMap<String, Level>,
    pub owner: Option<OwnerReport>,
}

/// Names the machine that votes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OwnerReport {
    pub host: String,
    pub term: u64,
    /// The reason of the planned handover with which the term has begun, if it was one.
    pub handover: Option<String>,
}

/// Holds the receivers of the other running machines.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OtherDeliveries {
    pub deliveries: Vec<Delivery>,
    /// Is true while etcd does not answer. The machines then cannot tell each other of failed attempts.
    pub is_outdated: bool,
}

impl Delivery {
    /// The number of failed attempts after which the verdict warns and another machine tries.
    pub const ATTEMPTS_PER_ROUND: u32 = 3;

    /// Returns how many whole rounds of attempts have failed.
    pub fn failed_rounds(&self) -> u32 {
        self.failures / Self::ATTEMPTS_PER_ROUND
    }
}
