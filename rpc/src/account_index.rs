//! Refuses RPC queries for programs, mints or token owners that the operator has excluded from `--account-index`.

use {
    crate::error::{Reply, excluded},
    tandem_accounts::{AccountIndex, IndexKey},
};

/// Fails if an RPC query needs a key that the operator has excluded from the secondary indexes. As in agave, only the
/// first key in `asked` whose kind of index (program, mint or owner) is enabled is checked.
pub(crate) fn check_indexed(index: &AccountIndex, asked: impl IntoIterator<Item = IndexKey>) -> Reply<()> {
    match asked.into_iter().find(|(by, _)| index.by.contains(by)) {
        Some((_, key)) if !index.keys.contains(&key) => Err(excluded(&key)),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_accounts::{IndexKind::*, OwnerFilter, TOKEN_PROGRAMS},
        tandem_types::Pubkey,
    };

    fn key(n: u8) -> Pubkey {
        Pubkey::new_from_array([n; 32])
    }

    // Public RPC nodes usually exclude the largest programs from the index.
    #[test]
    fn tokens_are_found_though_their_program_is_left_out() {
        let [token, _] = TOKEN_PROGRAMS;
        let index =
            AccountIndex { by: [Program, TokenOwner].into(), keys: OwnerFilter::AllBut([key(1), token].into()) };
        assert!(check_indexed(&index, [(TokenOwner, key(2)), (Program, token)]).is_ok());
        assert!(check_indexed(&index, [(TokenMint, key(2)), (Program, token)]).is_err());
        assert!(check_indexed(&index, [(Program, key(1))]).is_err());
        assert!(check_indexed(&index, [(Program, key(2))]).is_ok());
    }

    #[test]
    fn without_an_index_everything_is_looked_for() {
        assert!(check_indexed(&AccountIndex::default(), [(Program, key(1))]).is_ok());
    }

    #[test]
    fn an_index_of_named_programs_has_no_others() {
        let index = AccountIndex { by: [Program].into(), keys: OwnerFilter::Only([key(1)].into()) };
        assert!(check_indexed(&index, [(Program, key(1))]).is_ok());
        assert_eq!(check_indexed(&index, [(Program, key(2))]).unwrap_err().code(), -32010);
    }
}
