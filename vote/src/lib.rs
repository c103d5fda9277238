//! Tower BFT voting as a state machine without I/O: lockouts, the threshold check and switching proofs. Fork weights
//! come from `crates/follow`. A `Decision` never violates a lockout of the adopted tower or of a recorded vote.
//!
//! Read `voter.rs` first, then `choice.rs`, `tower.rs` and the scripts in `cases.rs`. The behaviour must match agave
//! v4.4.0: core/src/consensus.rs, consensus/fork_choice.rs and replay_stage.rs.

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
    AdoptedTower, ClockReadings, Config, Decision, DecisionId, DecisionKind, Effect, Event, FrozenBlock, HoldReason,
    IgnoreReason, LandedVote, LastVote, OurVote, Quarantine, VoteTime,
};
pub use solana_vote_interface::state::{INITIAL_LOCKOUT, Lockout, MAX_LOCKOUT_HISTORY};
pub use tower::{TowerFault, TowerState};
pub use voter::{RoleView, View, Voter};
