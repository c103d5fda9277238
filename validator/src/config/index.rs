//! The settings of the secondary account indexes.

use {
    crate::args::{IndexArgs, IndexName},
    std::collections::BTreeSet,
    tandem_env::exit::Failure,
    tandem_node::config::{AccountIndex, IndexKind, OwnerFilter},
    tandem_types::Pubkey,
};

/// Parses the `--account-index` flags. Without included or excluded keys, all keys are indexed.
pub fn read(args: &IndexArgs) -> Result<AccountIndex, Failure> {
    let by = args.account_index.iter().map(|index| match index {
        IndexName::ProgramId => IndexKind::Program,
        IndexName::SplTokenOwner => IndexKind::TokenOwner,
        IndexName::SplTokenMint => IndexKind::TokenMint,
    });
    let keys = match args.account_index_include_key.as_slice() {
        [] => OwnerFilter::AllBut(keys("--account-index-exclude-key", &args.account_index_exclude_key)?),
        only => OwnerFilter::Only(keys("--account-index-include-key", only)?),
    };
    Ok(AccountIndex { by: by.collect(), keys })
}

fn keys(flag: &str, texts: &[String]) -> Result<BTreeSet<Pubkey>, Failure> {
    let key = |text: &String| {
        text.parse().map_err(|error| {
            Failure::usage(format!("{flag} {text}: {error}"))
                .remedy("give the address of a program, token owner or mint")
        })
    };
    texts.iter().map(key).collect()
}
