//! Chooses the message and exit status of a node that can no longer follow its cluster and releases its identity.

use {
    std::{fmt::Display, sync::atomic::Ordering::Relaxed},
    tandem_bank::BeyondUs,
    tandem_env::exit::{Failure, Status},
    tandem_views::Views,
};

/// Returns the exit reason for a chain that is unsupported, and records whether an upgrade is needed.
pub fn because(views: &Views, what: impl Display, beyond: &BeyondUs) -> String {
    match beyond {
        // This version supports Alpenglow, and can start from a snapshot taken after the migration.
        BeyondUs::Alpenglow { .. } => {}
        BeyondUs::Features(_) | BeyondUs::Older(_) | BeyondUs::Begins(_) => views.lacks_rules.store(true, Relaxed),
    }
    format!("{what}: {beyond}")
}

/// Changes the role machine's exit status `Refused` to `CannotFollow` if this version lacks the cluster's rules.
pub fn ended(views: &Views, reason: Failure) -> Failure {
    match reason.status {
        Status::Refused if views.lacks_rules.load(Relaxed) => Failure { status: Status::CannotFollow, ..reason },
        _ => reason,
    }
}
