//! Flags of the secondary account indexes for JSON-RPC. Names and meanings are agave's.

use clap::{Args, ValueEnum};

#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Account indexes (for RPC nodes)")]
pub struct IndexArgs {
    /// Build secondary indexes, so that getProgramAccounts and getTokenAccountsByOwner need not scan all accounts. Each
    /// index takes about 16 bytes of disk for an account, and is built in the background
    #[arg(long, value_enum, value_name = "INDEX", num_args = 1..)]
    pub account_index: Vec<IndexName>,

    /// Do not index this program, token owner or mint, and refuse requests for its accounts; may be given several times
    #[arg(
        long,
        value_name = "KEY",
        num_args = 1..,
        requires = "account_index",
        conflicts_with = "account_index_include_key"
    )]
    pub account_index_exclude_key: Vec<String>,

    /// Index only this program, token owner or mint, and refuse requests for others; may be given several times
    #[arg(long, value_name = "KEY", num_args = 1.., requires = "account_index")]
    pub account_index_include_key: Vec<String>,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum IndexName {
    /// Index accounts by the program that owns them
    ProgramId,
    /// Index token accounts by their owner
    SplTokenOwner,
    /// Index token accounts by their mint
    SplTokenMint,
}
