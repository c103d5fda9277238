//! Defines the vote store's errors, with messages that an operator can act on.

use {
    crate::store::StoreSnapshot,
    tandem_coordination::{facts::SEALED, fallback::WITH_AGAVE},
    tandem_fence::kv::KvError,
    tandem_types::Pubkey,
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
    #[error("{store} cannot be trusted: {reason}; no vote or block is signed with this store, see `failover recover`")]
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
    #[error("{}", SEALED)]
    Sealed,
    #[error("{}", WITH_AGAVE)]
    WithAgave,
    /// The directives record is damaged or of a later version. The reason names the cure.
    #[error("{reason}")]
    DirectivesUnreadable { reason: String },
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

impl From<StoreError> for ClaimError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Unavailable { store, source } => Self::Unavailable { store, source },
            StoreError::Quarantined { store, reason } => Self::Quarantined { store, reason },
            // Only an owner's writes end like this.
            StoreError::NotOwner | StoreError::Fenced { .. } => {
                Self::Quarantined { store: "the store".into(), reason: error.to_string() }
            }
        }
    }
}
