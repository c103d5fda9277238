//! Flags of `validator features`.

use {super::OutputFormat, clap::Args};

#[derive(Args, Debug)]
#[command(after_help = "Reads the feature accounts from one node, and changes nothing. Run it daily against testnet, \
                  which gets features first: a gate that is active there and listed as `foreign` needs a newer \
                  version of Tandem.\n\
                  Exit status: 0 this version can follow the cluster; 1 it cannot, now or from the next epoch on, \
                  or no node answered.")]
pub struct FeaturesArgs {
    /// JSON-RPC of a node of the cluster [default: the running validator's]
    #[arg(short = 'u', long, value_name = "URL")]
    pub url: Option<String>,

    #[command(flatten)]
    pub format: OutputFormat,
}
