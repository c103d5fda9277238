//! Tower BFT: which block to vote for, and what that vote forbids us later.
//! Owns: lockouts, thresholds, the switch rule; what forks weigh it asks `crates/follow`.   Never knows: disks, keys, sockets, clocks, banks.
//! In: `Event`.  Out: `Effect`.  Invariant: a `Decision` never violates a lockout of the adopted tower or of a recorded decision.
//! Read first: `voter.rs`, then `choice.rs` and `tower.rs`; cases in `cases.rs`.
//! Must match: agave core/src/consensus.rs, consensus/fork_choice.rs, replay_stage.rs (v4.4.0), in effect and not in form.

#[cfg(test)]
mod alone;
mod choice;
mod decide;
mod event;
mod info;
mod propagation;
mod stray;
mod switch;
mod tower;
mod voter;

#[cfg(test)]
mod cases;
#[cfg(test)]
mod harness;

pub use event::{
    Adopted, Config, Decision, DecisionId, DecisionKind, Effect, Event, FrozenBlock, Hold, Ignored, LandedVote,
    LastVote, Now, OurVote, Quarantine, VoteTime,
};
pub use solana_vote_interface::state::{INITIAL_LOCKOUT, Lockout, MAX_LOCKOUT_HISTORY};
pub use tower::{TowerFault, TowerState};
pub use voter::{RoleView, View, Voter};
