//! Flags of `validator config`.

use {
    super::{OutputFormat, RunArgs},
    clap::{Args, Subcommand},
    std::ffi::OsString,
};

#[derive(Subcommand, Debug)]
pub enum ConfigCommand {
    /// Show the flags that a start would use and where each comes from, and refuse flags that no start could use
    Show(Box<ConfigShowArgs>),
    /// Print the --config file for a start script, a systemd unit, Firedancer's config.toml or a command line
    Convert(ConvertArgs),
}

#[derive(Args, Debug)]
pub struct ConfigShowArgs {
    #[command(flatten)]
    pub run: RunArgs,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
#[command(after_help = "validator config convert /home/sol/bin/validator.sh >validator.toml\n\
                  validator config convert /etc/systemd/system/sol.service >validator.toml\n\
                  validator config convert /etc/tandem/flags >validator.toml\n\
                  validator config convert -- agave-validator --identity K --rpc-port 8899\n\n\
                  Scripts are read, never run. Whatever is left out is named in a comment. No file is changed.")]
pub struct ConvertArgs {
    /// A file, or the flags themselves with or without the program's name
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "FILE | FLAGS")]
    pub from: Vec<OsString>,
}
