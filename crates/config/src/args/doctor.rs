//! Flags of `validator doctor`.

use {
    super::{OutputFormat, RunArgs},
    clap::Args,
};

#[derive(Args, Debug)]
#[command(
    after_help = "It checks the flags of the running validator, or those of the configuration file while none runs. \
                  `doctor --config FILE`, or flags that include --identity, are checked even while one runs. It changes \
                  nothing. Exit status 0: nothing is wrong (there may be warnings). 1: something is."
)]
pub struct DoctorArgs {
    #[command(flatten)]
    pub run: RunArgs,

    /// Check the given flags only if no validator runs. This is set when they come from a configuration file
    #[arg(long, hide = true)]
    pub prefer_running_flags: bool,

    /// JSON-RPC of a node to compare with [default: the running validator's, if there is one]
    #[arg(short = 'u', long, value_name = "URL")]
    pub url: Option<String>,

    #[command(flatten)]
    pub format: OutputFormat,
}
