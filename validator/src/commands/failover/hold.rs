//! `validator failover hold`: pauses or resumes automatic failover.

use {
    super::{Source, date, print_json, source},
    crate::args::{HoldAction, HoldArgs},
    serde_json::json,
    std::path::Path,
    tandem_coordination::hints::HoldRecord,
    tandem_env::{exit::Failure, wall_clock},
};

/// Pauses or resumes automatic failover, or shows whether it is paused.
pub fn hold(ledger: &Path, args: &HoldArgs) -> Result<(), Failure> {
    let on = match args.action {
        HoldAction::On => Some(true),
        HoldAction::Off => Some(false),
        HoldAction::Show => None,
    };
    if args.lasts.is_some() && on != Some(true) {
        return Err(Failure::usage("--for goes with `failover hold on`"));
    }
    let hold: Option<HoldRecord> = match source(ledger, &args.target)? {
        Source::Node(mut client) => {
            let ms = args.lasts.map(|lasts| u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX));
            let params = if on.is_some() { json!([on, args.reason, ms]) } else { json!([]) };
            client.call("tandemFailoverHold", params)?
        }
        Source::Store(inspector) => match on {
            Some(on) => inspector.set_hold(on, args.reason.clone(), args.lasts).map(Some)?,
            None => inspector.hold()?,
        },
    };
    let held = hold.as_ref().is_some_and(|hold| hold.holds(wall_clock()));
    if args.format.json() {
        return print_json(&json!({ "held": held, "hold": hold }));
    }
    match hold.filter(|_| held) {
        Some(hold) => {
            let until =
                hold.until.map_or("until `failover hold off`".to_owned(), |until| format!("until {}", date(until)));
            println!("hold is ON {until}, by {}: {}", hold.by, hold.reason);
            println!("no standby promotes itself; `set-identity` still works");
        }
        None => println!("hold is off: standbys with --failover auto may promote themselves"),
    }
    Ok(())
}
