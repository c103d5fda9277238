//! Notifies the operator from the fallback's own machine, because it acts just when neither validator can.

use {
    crate::args::NotifyArgs,
    std::{path::Path, sync::Arc},
    tandem_coordination::fallback::{FallbackSeal, FallbackStatus},
    tandem_env::exit::Failure,
    tandem_identity::Keyring,
    tandem_status::{
        NodeStatus, PublishedStatus,
        check::{Check, bad, fine, warn},
        health::{Health, HealthInputs},
    },
    tandem_types::{Keypair, Pubkey},
};

/// A status for the notifier's threads that has only the fallback's checks.
pub struct Pager(Arc<PublishedStatus>);

impl Pager {
    /// Starts the notifier, which remembers in `folder` what it has sent.
    pub fn start(args: &NotifyArgs, identity: Pubkey, host: &str, folder: &Path) -> Result<Self, Failure> {
        let blank = NodeStatus::starting(&Keyring::new(Keypair::new()));
        let status = NodeStatus { identity: identity.to_string(), health: Health::default(), ..blank };
        let (status, inputs) = (Arc::new(PublishedStatus::new(status)), Arc::new(HealthInputs::default()));
        inputs.other_deliveries.store(Some(Arc::default()));
        let (host, sent_file) = (host.to_owned(), folder.join("notified.json"));
        let node = tandem_notify::Node { status: Arc::downgrade(&status), inputs, host, sent_file };
        // A heartbeat from here would hide that both validators have stopped.
        let receivers = NotifyArgs { heartbeat_url: None, ..args.clone() }.receivers();
        tandem_notify::start(&receivers, node).map_err(Failure::failed)?;
        Ok(Self(status))
    }

    /// Passes on the service's state after a step.
    pub fn update(&self, (status, seal): (&FallbackStatus, Option<&FallbackSeal>)) {
        let checks = [("fallback_takeover", takeover(status, seal)), ("fallback_votes", votes(status, seal.is_some()))];
        let checks = checks.map(|(name, check)| Check { name: name.to_owned(), ..check }).into();
        self.0.publish(NodeStatus { health: Health { checks, ..Health::default() }, ..(*self.0.latest()).clone() });
    }
}

fn takeover(status: &FallbackStatus, seal: Option<&FallbackSeal>) -> Check {
    match seal {
        None => fine("the identity is with Tandem"),
        Some(seal) if seal.is_requested => warn(
            format!("an operator has moved the identity to agave on {}, which has no standby", status.host),
            "`validator pair return` brings it back",
        ),
        Some(_) => bad(
            format!("agave on {} has taken the identity over, because neither Tandem machine could go on", status.host),
            "see `validator pair explain`, repair or upgrade Tandem, and run `validator pair return`",
        ),
    }
}

/// Judges whether the identity votes. While it does, the validators report any objection themselves.
fn votes(status: &FallbackStatus, is_sealed: bool) -> Check {
    let (cause, remedy) = (status.objection.as_ref().unwrap_or(&status.activity), "see `validator pair status`");
    match (status.are_votes_landing, is_sealed, &status.objection) {
        (true, ..) => fine("the identity's votes land"),
        (false, true, _) => bad(format!("the identity is with agave, and its votes do not land: {cause}"), remedy),
        (false, false, Some(_)) => warn(format!("the fallback sees no votes, and cannot take over: {cause}"), remedy),
        (false, false, None) => fine(cause),
    }
}
