//! Reads the flags of a validator that runs on this machine.

use {
    crate::{
        args::{Cli, RunArgs},
        flags_file,
    },
    clap::Parser,
    serde_json::json,
    std::{ffi::OsString, fs, os::unix::ffi::OsStringExt, path::PathBuf},
    tandem_admin::client::AdminClient,
    tandem_env::exit::Failure,
    tandem_identity::read_address,
    tandem_status::NodeStatus,
};

/// Finds the keypair file of the staked identity among the running validator's flags.
pub fn keypair_of_pair(client: &mut AdminClient) -> Option<PathBuf> {
    let status: NodeStatus = client.call("tandemStatus", json!([])).ok()?;
    let run = of_process(client.call("pid", json!([])).ok()?)?;
    // Reading a named pipe would wait for ever.
    let mut files = run.authorized_voter.iter().chain(&run.identity).filter(|file| !tandem_identity::is_stream(file));
    let is_it = |file: &&PathBuf| {
        let address = read_address(file).map(|key| key.to_string()).ok();
        address.is_some() && address == status.pair_identity
    };
    std::path::absolute(files.find(is_it)?).ok()
}

/// Returns the flags of the validator `pid`, and changes to its working folder so that relative paths resolve.
pub fn of_process(pid: u32) -> Option<RunArgs> {
    let cli = Cli::try_parse_from(command_line_of(pid).ok()?).ok()?;
    Some(cli.run_args().ok()??.clone())
}

/// Returns the command line of a local validator, with the current settings of its configuration files.
pub fn command_line_of(pid: u32) -> Result<Vec<OsString>, Failure> {
    let hidden = |error| Failure::failed(format!("process {pid} cannot be inspected: {error}")).remedy("use sudo");
    let words = fs::read(format!("/proc/{pid}/cmdline")).map_err(hidden)?;
    let words = words.strip_suffix(b"\0").unwrap_or(&words).split(|byte| *byte == 0);
    let words = words.map(|word| OsString::from_vec(word.to_vec())).collect();
    std::env::set_current_dir(format!("/proc/{pid}/cwd")).map_err(hidden)?;
    // Use the validator's home folder, because this command often runs as root.
    let variables = fs::read_to_string(format!("/proc/{pid}/environ")).unwrap_or_default();
    let home = variables.split('\0').find_map(|variable| variable.strip_prefix("HOME="));
    flags_file::expand_at(words, home)
}
