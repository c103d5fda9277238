//! Prompts for the validator's data folders and dashboard port in `pair init`. These questions come last, so that
//! answers piped in by a script for an earlier release still match their questions.

use {
    super::{asker::Asker, old_flags::OldFlags},
    tandem_config::args::PairInitArgs,
    tandem_env::exit::Failure,
};

/// The folders and the dashboard port for `pair init`. A value that the operator has not chosen is `None` or empty.
pub struct Disks {
    pub ledger: Option<String>,
    pub accounts: Vec<String>,
    pub snapshots: Option<String>,
    pub dashboard_port: Option<u16>,
}

impl Disks {
    /// Prompts for the folders and dashboard port that `args` and `old` lack. `ledger` is the global `--ledger`.
    pub fn collect(args: &PairInitArgs, ledger: Option<&String>, old: &OldFlags, asker: &mut Asker) -> Self {
        let mut choose = |given: Option<&String>, name: &str, question: &str| {
            let is_open = given.is_none() && !old.table.contains_key(name);
            is_open.then(|| asker.optional(question, folder)).flatten().or(given.cloned())
        };
        let ledger =
            choose(ledger, "ledger", "Ledger folder on both validators, such as /mnt/ledger [/var/lib/tandem]");
        let accounts =
            choose(args.accounts.first(), "accounts", "Accounts folder, best on a disk of its own [in the ledger]");
        let snapshots = choose(args.snapshots.as_ref(), "snapshots", "Folder for snapshots [the ledger folder]");
        let accounts = accounts.into_iter().chain(args.accounts.iter().skip(1).cloned()).collect();
        let is_open = args.dashboard_port.is_none() && !old.table.contains_key("dashboard-port");
        let question = "Port of the dashboard on each validator's loopback address, such as 7800 [no dashboard]";
        let dashboard_port = is_open.then(|| asker.optional(question, port)).flatten().or(args.dashboard_port);
        Self { ledger, accounts, snapshots, dashboard_port }
    }
}

fn folder(text: &str) -> Result<String, Failure> {
    if text.starts_with('/') && !text.contains(char::is_control) {
        return Ok(text.to_owned());
    }
    Err(Failure::usage(format!("{text:?} is not a full path")).remedy("write it as /mnt/ledger"))
}

fn port(text: &str) -> Result<u16, Failure> {
    text.parse().ok().filter(|port| *port >= 1_024).ok_or_else(|| Failure::usage("give a port from 1024 to 65535"))
}
