//! `validator failover reset-directives`: rebuilds the operator's directives if they cannot be read.

use {
    super::{Source, print_json, source},
    crate::args::ResetDirectivesArgs,
    serde_json::json,
    std::path::Path,
    tandem_env::exit::Failure,
};

/// Rebuilds an unreadable directives record, and says whether that was needed.
pub fn reset_directives(ledger: &Path, args: &ResetDirectivesArgs) -> Result<(), Failure> {
    let is_rebuilt: bool = match source(ledger, &args.target)? {
        Source::Node(mut client) => client.call("tandemFailoverResetDirectives", json!([args.force]))?,
        Source::Store(inspector) => inspector.reset_directives(args.force)?,
    };
    if args.format.json() {
        return print_json(&json!({ "rebuilt": is_rebuilt }));
    }
    if is_rebuilt {
        println!("the directives were rebuilt; check them with `validator failover status`");
    } else {
        println!("the directives can be read; nothing was changed");
    }
    Ok(())
}
