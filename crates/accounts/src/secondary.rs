//! The configuration of the secondary account indexes (`--account-index`), and the filter of an account scan.

use {crate::OwnerFilter, solana_account::ReadableAccount, std::collections::BTreeSet, tandem_types::Pubkey};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum IndexKind {
    Program,
    /// The wallet that holds a token account.
    TokenOwner,
    TokenMint,
}

/// A program, wallet or mint under which a secondary index lists accounts.
pub type IndexKey = (IndexKind, Pubkey);

/// The secondary indexes that the operator has enabled. The default is none.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[doc(alias = "AccountSecondaryIndexes")]
pub struct AccountIndex {
    pub by: BTreeSet<IndexKind>,
    pub keys: OwnerFilter,
}

impl AccountIndex {
    pub(crate) fn covers(&self, (by, key): &IndexKey) -> bool {
        self.by.contains(by) && self.keys.contains(key)
    }

    /// Returns the program, wallet and mint under which the enabled secondary indexes list an account.
    pub(crate) fn keys_of(&self, account: &impl ReadableAccount) -> impl Iterator<Item = IndexKey> {
        let is_listed = !self.by.is_empty() && account.lamports() > 0;
        let keys = if is_listed { Selection::of(account) } else { Selection::default() };
        keys.keys().filter(|key| self.covers(key))
    }

    /// Returns whether the secondary index keys of this program's accounts depend on the account data.
    pub(crate) fn reads_data_of(&self, program: &Pubkey) -> bool {
        TOKEN_PROGRAMS.contains(program) && self.by.iter().any(|by| *by != IndexKind::Program)
    }
}

/// An account scan's filter by program, wallet and mint, all of which must match. The default matches every account.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Selection {
    pub program: Option<Pubkey>,
    pub token_owner: Option<Pubkey>,
    pub token_mint: Option<Pubkey>,
}

impl Selection {
    /// Selects the accounts that a program owns.
    pub fn program(program: Pubkey) -> Self {
        Self { program: Some(program), ..Self::default() }
    }

    /// Narrows the scan filter to the accounts that also have this program, wallet or mint.
    #[must_use]
    pub fn and(self, (by, key): IndexKey) -> Self {
        match by {
            IndexKind::Program => Self { program: Some(key), ..self },
            IndexKind::TokenOwner => Self { token_owner: Some(key), ..self },
            IndexKind::TokenMint => Self { token_mint: Some(key), ..self },
        }
    }

    /// Returns the program, wallet and mint that the scan filter requires, usually the most selective first.
    pub fn keys(self) -> impl Iterator<Item = IndexKey> {
        let kinds = [IndexKind::TokenOwner, IndexKind::TokenMint, IndexKind::Program];
        let keys = kinds.into_iter().zip([self.token_owner, self.token_mint, self.program]);
        keys.filter_map(|(by, key)| Some((by, key?)))
    }

    pub(crate) fn matches(&self, account: &impl ReadableAccount) -> bool {
        let has_key = |wanted: &Option<Pubkey>, at| wanted.is_none() || *wanted == token_key(account, at);
        self.program.as_ref().is_none_or(|program| program == account.owner())
            && has_key(&self.token_owner, OWNER_OFFSET)
            && has_key(&self.token_mint, MINT_OFFSET)
    }

    fn of(account: &impl ReadableAccount) -> Self {
        let (token_owner, token_mint) = (token_key(account, OWNER_OFFSET), token_key(account, MINT_OFFSET));
        Self { program: Some(*account.owner()), token_owner, token_mint }
    }
}

/// Returns the mint or wallet at offset `at`, if the account's program and size fit a token account. The JSON-RPC
/// handlers validate the rest of the data.
fn token_key(account: &impl ReadableAccount, at: usize) -> Option<Pubkey> {
    let is_token = account.data().len() >= TOKEN_ACCOUNT_BYTES && TOKEN_PROGRAMS.contains(account.owner());
    is_token.then(|| Pubkey::try_from(&account.data()[at..at + 32]).ok()).flatten()
}

/// The program ids of SPL Token and Token-2022.
pub const TOKEN_PROGRAMS: [Pubkey; 2] = [
    Pubkey::from_str_const("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA"),
    Pubkey::from_str_const("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb"),
];
const TOKEN_ACCOUNT_BYTES: usize = 165;
const MINT_OFFSET: usize = 0;
const OWNER_OFFSET: usize = 32;
