//! Defines the role machine's settings. Their defaults belong to the flags.

use std::time::Duration;

/// A machine's place in the pair. A primary is started with the staked identity, and claims it when it has caught up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfiguredRole {
    Primary,
    Secondary,
}

/// The behavior of a primary that starts while another machine owns the identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failback {
    /// The primary takes the identity back by a planned handover.
    Preferred,
    /// The primary stands by.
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
    /// This machine's name in the store, by which it recognizes its earlier runs if it has lost its id.
    pub host: String,
    pub failback: Failback,
    pub on_restart: OnRestart,
    pub on_identity_loss: OnLoss,
    pub on_store_loss: OnLoss,
    /// Whether this process has restarted itself after its last start was settled, so that nobody asks for a claim.
    pub is_self_restart: bool,
    /// Whether a claim is refused while the store has no votes.
    pub require_tower: bool,
    /// Whether an empty store or an outdated file store may be used (`--adopt-chain-tower`).
    pub adopt_chain_tower: bool,
    /// Whether the store is a folder that this process has locked, so that any other owner in it has ended.
    pub store_is_exclusive: bool,
    /// The value of `--etcd-write-timeout`. `set-identity` fails if etcd does not answer for this long.
    pub store_timeout: Duration,
    /// How long an owner may take to release the identity before it is claimed anyway.
    pub intent_deadline: Duration,
    /// The value of `--failover-after-exit`. Without it, `validator exit` never promotes a standby.
    pub exit_timeout: Option<Duration>,
    /// The most slots that a caught-up node may be behind the cluster.
    pub caught_up_slots_max: u64,
    /// How long a new owner waits for the block of its last Tower vote, before it waits for the lockouts instead.
    pub replay_deadline: Duration,
    /// The time limit from a claim to the first signature, not counting waits for safety.
    pub takeover_deadline: Duration,
    /// The values of [`CHAIN_TOWER_HOLD_SLOTS`] and [`LISTEN_SLOTS`], which tests shorten.
    pub chain_tower_hold_slots: u64,
    pub listen_slots: u64,
    /// How often a standby reads the store, and how long it waits after a failed attempt.
    pub standby_poll: Duration,
    /// How often a machine reads the store while it waits for another one's next step.
    pub release_poll: Duration,
}
