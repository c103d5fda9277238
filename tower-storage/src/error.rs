//! Defines the vote store's errors, with messages that an operator can act on.

use {
    crate::{check::Violation, store::StoreSnapshot, votes::VoteViolation},
    tandem_fence::{kv::KvError, records::OwnerRecord},
    tandem_types::{Pubkey, Slot},
    thiserror::Error,
};

/// An error of a vote store operation other than claiming the identity or recording a vote.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum StoreError {
    #[error("{store} did not answer in time: {source}")]
    Unavailable {
        store: String,
        #[source]
        source: KvError,
    },
    #[error("{store} cannot be trusted: {reason}; nothing is signed on its word, see `failover recover`")]
    Quarantined { store: String, reason: String },
    #[error("this machine does not own the identity")]
    NotOwner,
    #[error("the identity was taken: {by}")]
    Fenced { by: String },
}

/// The reason why `failover recover` could not discard the stored tower or vote history.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum RecoverError {
    #[error("somebody wrote to the store at the same moment")]
    Changed,
    #[error("another machine owns the identity and is active, so its vote history stays")]
    Owned,
    #[error(transparent)]
    Store(#[from] StoreError),
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ClaimError {
    /// The identity was not claimed, because its owner or another compared key has changed since it was read.
    #[error("the owner changed while it was being claimed")]
    Refused(Box<StoreSnapshot>),
    #[error("the store has no record of the votes of {identity}, and one is required; nothing was claimed")]
    TowerMissing { identity: Pubkey },
    #[error("{}", tandem_role::machine::SEALED)]
    Sealed,
    /// The vote store was unavailable, so the identity was not claimed.
    #[error("{store} did not take the claim in time: {source}")]
    Unavailable {
        store: String,
        #[source]
        source: KvError,
    },
    #[error("{store} did not answer the claim ({source}): it may have happened")]
    Unresolved {
        store: String,
        #[source]
        source: KvError,
    },
    #[error("{store} cannot be trusted: {reason}; see `failover recover`")]
    Quarantined { store: String, reason: String },
}

/// The reason why a vote or leader slot was not recorded. After `Fenced`, `StoreLost` and `Quarantined`, this process
/// no longer owns the identity.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum RecordError {
    #[error("this machine does not own the identity: {why}")]
    NotOwner { why: String },
    #[error("the vote is not legal, nothing was recorded: {0}")]
    Violation(#[from] Violation),
    #[error("the vote is not legal, nothing was recorded: {0}")]
    Contradicts(#[from] VoteViolation),
    #[error("the votes of this vote account were not read since the claim")]
    HistoryNotOpen,
    #[error(
        "nothing has been rooted since slot {closed}, and more slots are open than the store holds: nothing is voted on before a newer root"
    )]
    TooManyOpenSlots { closed: Slot },
    #[error("a vote of {found}, but this store is for {expected}")]
    WrongIdentity { expected: Pubkey, found: Pubkey },
    #[error("a vote for vote account {found}, but this store is for {expected}")]
    WrongVoteAccount { expected: Pubkey, found: Pubkey },
    #[error("the key of {identity} is not here: the tower cannot be signed")]
    NoKey { identity: Pubkey },
    #[error("leader slot {slot} is not above the watermark {watermark}: it may have been used already")]
    SlotNotAboveWatermark { slot: Slot, watermark: Slot },
    /// Another process owns the identity. `successor` is its owner record if it took over in a planned handover.
    #[error("the identity was taken: {by}")]
    Fenced { by: String, successor: Option<Box<OwnerRecord>> },
    #[error("{store} did not take the record within the write timeout{}: {source}", if *.unresolved { ", and it may have happened" } else { "" })]
    StoreLost {
        store: String,
        unresolved: bool,
        #[source]
        source: KvError,
    },
    #[error("{store} cannot be trusted: {reason}; see `failover recover`")]
    Quarantined { store: String, reason: String },
}
