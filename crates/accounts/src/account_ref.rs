//! A view of an account that borrows its data.

use {
    solana_account::{AccountSharedData, ReadableAccount},
    std::sync::Arc,
    tandem_types::Pubkey,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountRef<'a> {
    pub owner: Pubkey,
    pub lamports: u64,
    pub rent_epoch: u64,
    pub executable: bool,
    pub data: &'a [u8],
}

impl<'a> AccountRef<'a> {
    /// Borrows the data of `account`.
    pub fn of(account: &'a AccountSharedData) -> Self {
        let (owner, lamports, rent_epoch) = (*account.owner(), account.lamports(), account.rent_epoch());
        Self { owner, lamports, rent_epoch, executable: account.executable(), data: account.data() }
    }

    /// Returns the account with a copy of its data.
    pub fn to_shared(&self) -> AccountSharedData {
        let Self { owner, lamports, rent_epoch, executable, data } = *self;
        let data = Arc::new(data.to_vec());
        AccountSharedData::create_from_existing_shared_data(lamports, data, owner, executable, rent_epoch)
    }
}

impl ReadableAccount for AccountRef<'_> {
    fn lamports(&self) -> u64 {
        self.lamports
    }

    fn data(&self) -> &[u8] {
        self.data
    }

    fn owner(&self) -> &Pubkey {
        &self.owner
    }

    fn executable(&self) -> bool {
        self.executable
    }

    fn rent_epoch(&self) -> u64 {
        self.rent_epoch
    }
}
