//! Checks before use that etcd works. Each finding is one line that says what is wrong and what to do.

use {
    crate::{
        kv::{Core, EtcdKv},
        member::Member,
        pem::FileError,
        probe::{MemberFailure, Probe, ask_all, within},
    },
    std::time::Duration,
};

/// The result of a check that found etcd usable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckReport {
    /// etcd's cluster id.
    pub store_id: u64,
    /// The endpoints that have answered.
    pub members: Vec<String>,
    /// One line for each problem that does not prevent use yet, such as a certificate that expires soon.
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CheckError {
    #[error("etcd certificate file {0}")]
    File(FileError),
    /// No etcd member is usable. `lines` says why for each. `is_outage` means that one may recover without an operator.
    #[error("no etcd member can be used:\n{}", .lines.join("\n"))]
    NoMember { lines: Vec<String>, is_outage: bool },
    #[error("the etcd endpoints belong to different clusters ({0}): name the members of one cluster only")]
    TwoClusters(String),
}

impl EtcdKv {
    /// Sends a linearizable read to every member. Fails unless at least one answers within `deadline`.
    pub fn check(&self, deadline: Duration) -> Result<CheckReport, CheckError> {
        let mut warnings = match &self.core.tls {
            Some(tls) => tls.check().map_err(CheckError::File)?,
            None => vec!["the connection to etcd is not encrypted: use https:// beyond one machine".to_owned()],
        };
        let asked =
            ask_all(
                self.core.clone(),
                move |core, member| async move { (ask(&core, &member, deadline).await, member) },
            );
        let asked = self.threads.run(deadline + Duration::from_millis(100), asked);
        let too_busy =
            || CheckError::NoMember { lines: vec!["this machine is too busy to ask".into()], is_outage: true };
        let asked = asked.ok_or_else(too_busy)?;
        let mut found: Vec<(u64, String)> = Vec::new();
        let (mut failures, mut is_outage) = (Vec::new(), false);
        for (result, member) in asked {
            match result {
                Ok((store_id, complaints)) => {
                    found.push((store_id, member.name.clone()));
                    warnings.extend(complaints);
                }
                Err(unusable) => {
                    failures.push(format!("{}: {}", member.name, unusable.reason));
                    is_outage |= unusable.is_outage;
                }
            }
        }
        let Some(store_id) = found.first().map(|(store_id, _)| *store_id) else {
            return Err(CheckError::NoMember { lines: failures, is_outage });
        };
        if found.iter().any(|(other, _)| *other != store_id) {
            let ids = found.iter().map(|(id, endpoint)| format!("{endpoint} is in {id:x}"));
            return Err(CheckError::TwoClusters(ids.collect::<Vec<_>>().join(", ")));
        }
        if found.len() == 1 && failures.is_empty() {
            warnings.push("one etcd endpoint only: when that machine is down, the validator cannot vote".to_owned());
        }
        warnings.extend(failures);
        Ok(CheckReport { store_id, members: found.into_iter().map(|(_, endpoint)| endpoint).collect(), warnings })
    }
}

/// The warning for an etcd that refuses status requests, which the client uses to detect a restore from a backup.
pub const STATUS_REFUSED: &str = "this etcd shows its status only to root. Votes are recorded as usual, but a restore \
    that keeps the cluster id is noticed only by older revisions and votes";

/// Probes one etcd member. Returns its etcd cluster id and warnings for the operator, such as active alarms.
async fn ask(core: &Core, member: &Member, deadline: Duration) -> Result<(u64, Vec<String>), MemberFailure> {
    let report = within(deadline, Probe::default().run(core, member)).await??;
    let store_id = report.header?.cluster_id();
    let complaints = match report.status.map_err(|error| MemberFailure::new(error.to_string(), true))? {
        // These are NOSPACE and CORRUPT alarms, in etcd's own words.
        Some(status) => status.errors().iter().map(|error| format!("{}: etcd reports {error}", member.name)).collect(),
        None => vec![format!("{}: {STATUS_REFUSED}", member.name)],
    };
    Ok((store_id, complaints))
}
