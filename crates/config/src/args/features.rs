//! Flags of `validator features`.

use {super::OutputFormat, clap::Args};

#[derive(Args, Debug)]
#[command(after_help = "Reads the feature accounts from one node, and changes nothing. Run it daily against testnet, \
                  which gets features first: a gate that is active there and listed as `foreign` needs a newer \
                  version of Tandem.\n\
                  Exit status: 0 this version can follow the cluster; 1 it cannot, now or from the next epoch on, \
                  a scheduled gate is missing, a version floor is newer, or no node answered.")]
pub struct FeaturesArgs {
    /// JSON-RPC of a node of the cluster [default: the running validator's]
    #[arg(short = 'u', long, value_name = "URL")]
    pub url: Option<String>,

    /// Also name the gates that agave has scheduled and this version lacks, from feature-gate-tracker-schedule.json of
    /// agave's wiki
    #[arg(long, value_name = "FILE_OR_URL")]
    pub schedule: Option<String>,

    /// Also compare this version with the oldest release that each cluster allows, from version-floor.json of that wiki
    #[arg(long, value_name = "FILE_OR_URL")]
    pub version_floor: Option<String>,

    #[command(flatten)]
    pub features: super::FeatureFlags,

    #[command(flatten)]
    pub format: OutputFormat,
}
