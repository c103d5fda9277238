//! Defines the role machine's settings. Their defaults belong to the flags.

use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfiguredRole {
    /// Started with the contested identity as its own: claims it by itself, once, when caught up.
    Primary,
    /// Waits for `set-identity`.
    Secondary,
}

/// The behavior of a primary that starts while another machine owns the identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failback {
    /// Takes it back by a planned hand-over.
    Preferred,
    /// Stays standby until told.
    Sticky,
}

/// The value of `--on-restart`, which says whether a restarted validator claims an identity that no other machine owns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnRestart {
    /// A primary claims the identity, and a secondary stands by.
    ByRole,
    /// The last owner claims the identity, and no machine does after `set-identity` to an unstaked key.
    Resume,
}

/// The behavior of a node that must stop signing for the identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnLoss {
    Exit,
    Standby,
}

/// The slots to wait before signing when only the on-chain tower is known, as votes may exist that never landed. A
/// voter alone on its fork stacks at most eight, because the ninth needs two thirds of the stake (agave consensus.rs:
/// VOTE_THRESHOLD_DEPTH). The deepest is locked out for 2^8 = 256 slots, and this is twice that.
pub const CHAIN_TOWER_HOLD_SLOTS: u64 = 512;

/// The slots for which a new owner without a vote history watches for another voter. Alpenglow rewards a vote on chain
/// eight slots later, so any vote from the time of the claim is visible by then.
pub const LISTEN_SLOTS: u64 = 10;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    pub role: ConfiguredRole,
    /// Name of this machine in the store. Two nodes of a pair must have different ones, also on one computer.
    pub host: String,
    pub failback: Failback,
    pub on_restart: OnRestart,
    pub on_identity_loss: OnLoss,
    pub on_store_loss: OnLoss,
    /// Refuse to claim while the store has no tower.
    pub require_tower: bool,
    /// A store without a tower is new to this identity, though the chain has votes of it (`--adopt-chain-tower`).
    pub adopt_chain_tower: bool,
    /// The store is a locked folder of this process: an owner that was not released is a dead run of our own.
    pub store_is_exclusive: bool,
    /// The value of `--etcd-write-timeout`. `set-identity` fails if etcd does not answer for this long.
    pub store_timeout: Duration,
    /// How long an owner may take to let go before the claim goes through anyway.
    pub intent_deadline: Duration,
    /// Replay this close to the cluster's tip counts as caught up.
    pub caught_up_slots_max: u64,
    /// How long to wait for replay to reach the block of the adopted tower's last vote, before waiting until its
    /// lockouts have passed instead.
    pub replay_deadline: Duration,
    /// The longest from a claim to the first signature, waits that are there for safety not counted.
    pub takeover_deadline: Duration,
    /// Without any tower but with votes on chain: do not vote before the tip has moved this far past where it was at
    /// the claim, or past any newer vote that lands meanwhile. See [`CHAIN_TOWER_HOLD_SLOTS`].
    pub chain_tower_hold_slots: u64,
    /// The slots that the tip must advance past the cluster's tip at the claim, if neither the store nor the chain has
    /// a vote. Another process may have just begun to vote. See [`LISTEN_SLOTS`].
    pub listen_slots: u64,
    /// How often a standby looks at the store, and how long it waits after a failure.
    pub standby_poll: Duration,
    /// How often a waiting claimant looks whether the owner let go, should the watch have missed it.
    pub release_poll: Duration,
}
