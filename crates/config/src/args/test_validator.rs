//! Flags of `validator test-validator`. Their names are those of `solana-test-validator`.

use {
    super::IndexName,
    clap::Args,
    std::{net::IpAddr, path::PathBuf},
    tandem_types::Pubkey,
};

const GENESIS: &str = "Genesis (ignored if the ledger exists)";

#[derive(Args, Debug)]
#[command(
    args_override_self = true,
    after_help = "The default ledger is ./test-ledger. Files are also looked for in tests/fixtures."
)]
#[doc(alias("TestValidator", "TestValidatorGenesis"))]
pub struct TestValidatorArgs {
    /// Remove the test ledger, and start from a new genesis
    #[arg(short, long)]
    pub reset: bool,

    /// Print nothing but errors
    #[arg(short, long)]
    pub quiet: bool,

    /// Print the log instead of writing it to <LEDGER>/validator.log
    #[arg(long, conflicts_with = "quiet")]
    pub log: bool,

    /// Port of JSON-RPC; WebSocket takes the next one
    #[arg(long, value_name = "PORT", default_value_t = 8899)]
    pub rpc_port: u16,

    /// Address of JSON-RPC. All other ports stay on 127.0.0.1
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    pub bind_address: IpAddr,

    /// Port of gossip
    #[arg(long, value_name = "PORT")]
    pub gossip_port: Option<u16>,

    /// Range of the other ports
    #[arg(long, value_name = "MIN-MAX")]
    pub dynamic_port_range: Option<String>,

    /// Keep at most this many shreds
    #[arg(long, alias = "limit-blockstore-size", value_name = "SHREDS", default_value_t = 800_000)]
    pub limit_ledger_size: u64,

    /// Serve Yellowstone's gRPC protocol on this port
    #[arg(long, value_name = "PORT")]
    pub grpc_port: Option<u16>,

    /// Build an index of accounts
    #[arg(long, value_enum, value_name = "INDEX", num_args = 1..)]
    pub account_index: Vec<IndexName>,

    /// Enable blockSubscribe
    #[arg(long)]
    pub rpc_pubsub_enable_block_subscription: bool,

    /// Enable voteSubscribe
    #[arg(long)]
    pub rpc_pubsub_enable_vote_subscription: bool,

    /// The node pays for requestAirdrop itself, so there is no faucet port.
    #[arg(long, hide = true)]
    pub faucet_port: Option<u16>,

    /// Use Alpenglow instead of Tower BFT, so that blocks are finalized at once
    #[arg(long, help_heading = GENESIS)]
    pub alpenglow: bool,

    /// Address or keypair that gets 500 million SOL [default: the keypair of the Solana CLI]
    #[arg(long, value_name = "ADDRESS", help_heading = GENESIS)]
    pub mint: Option<String>,

    /// Configuration file of the Solana CLI [default: ~/.config/solana/cli/config.yml]
    #[arg(short = 'C', long, value_name = "FILE", help_heading = GENESIS)]
    pub cli_config: Option<PathBuf>,

    /// SOL of the faucet
    #[arg(long, value_name = "SOL", default_value_t = 1_000_000, help_heading = GENESIS)]
    pub faucet_sol: u32,

    /// Load an account that `solana account --output json` wrote. With `-` as the address, the file's is used
    #[arg(long, num_args = 2, value_names = ["ADDRESS", "FILE"], allow_hyphen_values = true, help_heading = GENESIS)]
    pub account: Vec<String>,

    /// Load the accounts of all JSON files in a folder
    #[arg(long, value_name = "DIR", num_args = 1.., help_heading = GENESIS)]
    pub account_dir: Vec<PathBuf>,

    /// Add a program that cannot be upgraded
    #[arg(long, num_args = 2, value_names = ["ADDRESS", "FILE"], help_heading = GENESIS)]
    pub bpf_program: Vec<String>,

    /// Add a program with an upgrade authority, which may be `none`
    #[arg(long, num_args = 3, value_names = ["ADDRESS", "FILE", "AUTHORITY"], help_heading = GENESIS)]
    pub upgradeable_program: Vec<String>,

    /// Cluster to copy accounts from: a URL, mainnet-beta, testnet, devnet, localhost, or their first letter
    #[arg(short, long, value_name = "URL", help_heading = GENESIS)]
    pub url: Option<String>,

    /// Copy an account from --url
    #[arg(short, long, value_name = "ADDRESS", num_args = 1.., requires = "url", help_heading = GENESIS)]
    pub clone: Vec<Pubkey>,

    /// Copy an account from --url if it exists
    #[arg(long, value_name = "ADDRESS", num_args = 1.., requires = "url", help_heading = GENESIS)]
    pub maybe_clone: Vec<Pubkey>,

    /// Copy a program and its code from --url
    #[arg(long, value_name = "ADDRESS", num_args = 1.., requires = "url", help_heading = GENESIS)]
    pub clone_upgradeable_program: Vec<Pubkey>,

    /// Leave a feature inactive
    #[arg(long, value_name = "FEATURE", num_args = 1.., help_heading = GENESIS)]
    pub deactivate_feature: Vec<Pubkey>,

    /// Slots in an epoch
    #[arg(long, value_name = "SLOTS", default_value_t = 432_000, help_heading = GENESIS)]
    pub slots_per_epoch: u64,
}
