//! Parses a vote account once when it changes, so that banks can share the result.

use {
    crate::vote_layout::{VoteLayoutError, VoteState, VoteStateVersion, as_v4},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_sdk_ids::vote,
    solana_vote_interface::state::{VoteStateV4, VoteStateVersions},
    std::sync::Arc,
    tandem_types::Pubkey,
};

/// A vote account with its parsed state. It is cheap to clone, and equality compares the raw accounts.
#[derive(Clone, Debug)]
pub struct VoteAccount(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    account: AccountSharedData,
    state: VoteState,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VoteAccountError {
    #[error("the owner {0} is not the vote program")]
    WrongOwner(Pubkey),
    #[error("the data is not of a vote account's size or was never initialized")]
    Uninitialized,
    #[error("the vote state has the layout of 0.23.5, which the runtime no longer counts")]
    OldVersion,
    #[error("the vote state cannot be read")]
    Layout(#[from] VoteLayoutError),
}

impl VoteAccount {
    /// Reads `account` if the runtime counts it as a vote account (solana-runtime stakes.rs: check_and_store).
    pub fn parse(account: &AccountSharedData) -> Result<Self, VoteAccountError> {
        if vote::check_id(account.owner()) && !VoteState::is_initialized(account.data()) {
            return Err(VoteAccountError::Uninitialized);
        }
        Self::parse_any_size(account)
    }

    /// Parses a vote account without checking its size, because Firedancer's snapshots truncate those in epoch stakes.
    pub fn parse_any_size(account: &AccountSharedData) -> Result<Self, VoteAccountError> {
        if !vote::check_id(account.owner()) {
            return Err(VoteAccountError::WrongOwner(*account.owner()));
        }
        let state = VoteState::parse(account.data())?;
        match state.version {
            VoteStateVersion::V0_23_5 => Err(VoteAccountError::OldVersion),
            VoteStateVersion::V1_14_11 | VoteStateVersion::V3 | VoteStateVersion::V4 | VoteStateVersion::V5 => {
                Ok(Self(Arc::new(Inner { account: account.clone(), state })))
            }
        }
    }

    /// Returns the raw account.
    pub fn account(&self) -> &AccountSharedData {
        &self.0.account
    }

    /// Returns the balance, which includes pending delegator rewards.
    pub fn lamports(&self) -> u64 {
        self.0.account.lamports()
    }

    /// Returns the parsed vote state.
    pub fn state(&self) -> &VoteState {
        &self.0.state
    }

    /// Converts a V5 account to V4, for readers that do not know V5. Returns `None` for other versions.
    pub fn to_v4(&self) -> Option<AccountSharedData> {
        let state = (self.0.state.version == VoteStateVersion::V5).then(|| as_v4(&self.0.state))?;
        let mut account = self.0.account.clone();
        let mut data =
            bincode::serialize(&VoteStateVersions::new_v4(state)).expect("invariant: it has no unserializable parts");
        data.resize(VoteStateV4::size_of(), 0);
        account.set_data_from_slice(&data);
        Some(account)
    }

    /// Returns the identity of the validator that votes with this account.
    pub fn node(&self) -> &Pubkey {
        &self.0.state.node
    }
}

impl PartialEq for VoteAccount {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.account == other.0.account
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_snapshot_may_leave_out_the_unused_bytes() {
        let data = bincode::serialize(&VoteStateVersions::new_v4(VoteStateV4::default())).unwrap();
        let mut account = AccountSharedData::new(1, 0, &vote::id());
        account.set_data_from_slice(&data);
        assert!(data.len() < VoteStateV4::size_of() && VoteAccount::parse(&account).is_err());
        assert_eq!(VoteAccount::parse_any_size(&account).unwrap().state().version, VoteStateVersion::V4);
    }
}
