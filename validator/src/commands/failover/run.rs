//! `validator failover run`: combines `wait-for-restart-window` and `set-identity` into one planned handover.

use {
    crate::{
        args::{RunHandoverArgs, SetIdentityArgs, WaitArgs},
        commands::{keypair_from, running_flags::keypair_of_pair, set_identity, wait_for_restart_window},
    },
    std::path::{Path, PathBuf, absolute},
    tandem_admin::client::AdminClient,
    tandem_env::exit::Failure,
};

/// Waits for a restart window unless `--no-wait` is given, and then takes the identity over.
pub fn run(ledger: &Path, args: &RunHandoverArgs) -> Result<(), Failure> {
    let ledger = &absolute(ledger).map_err(|error| Failure::usage(format!("--ledger: {error}")))?;
    let of_node = || keypair_of_pair(&mut AdminClient::connect(ledger).ok()?);
    let file = args.window.identity.as_ref().map(PathBuf::from).or_else(of_node).ok_or_else(|| {
        Failure::usage("the running validator was not started with the keypair of the identity to take over")
            .remedy("give --identity KEYPAIR")
    })?;
    // Read the keypair first, so that a wrong file fails before the long wait.
    let identity = keypair_from(Some(&file))?.pubkey();
    if !args.no_wait {
        let window = WaitArgs { identity: Some(identity.to_string()), ..args.window.clone() };
        wait_for_restart_window(ledger, &window)?;
    }
    let takeover = SetIdentityArgs {
        identity: Some(file),
        require_tower: args.require_tower,
        do_not_require_vote_history: false,
        account: Default::default(),
        format: args.window.format,
    };
    set_identity(ledger, &takeover)
}
