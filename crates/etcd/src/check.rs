//! Checks before use that etcd works. Each finding is one line that says what is wrong and what to do.

use {
    crate::{
        classify::{Failure, is_tls_failure},
        kv::{Core, EtcdKv},
        member::Member,
        pem::FileError,
        restore_detector::{PROBE_KEY, is_access_denied},
        scheme,
    },
    std::{sync::Arc, time::Duration},
    tokio::{task::JoinSet, time},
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
    /// Has one line for each member. `is_outage` is true if one of them may become usable without a change here.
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
        let core = self.core.clone();
        let asked = self.threads.run(deadline + Duration::from_millis(100), ask_all(core, deadline));
        let too_busy =
            || CheckError::NoMember { lines: vec!["this machine is too busy to ask".into()], is_outage: true };
        let asked = asked.ok_or_else(too_busy)?;
        let mut found: Vec<(u64, String)> = Vec::new();
        let (mut failures, mut is_outage) = (Vec::new(), false);
        for (member, result) in asked {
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
            let ids = found.iter().map(|(id, endpoint)| format!("{endpoint} is of {id:x}"));
            return Err(CheckError::TwoClusters(ids.collect::<Vec<_>>().join(", ")));
        }
        if found.len() == 1 && failures.is_empty() {
            warnings.push("one etcd endpoint only: when that machine is down, the validator cannot vote".to_owned());
        }
        warnings.extend(failures);
        Ok(CheckReport { store_id, members: found.into_iter().map(|(_, endpoint)| endpoint).collect(), warnings })
    }
}

/// Holds a member's cluster id and the warnings about it.
type Answer = Result<(u64, Vec<String>), MemberFailure>;

/// The reason why a member cannot be used.
pub(crate) struct MemberFailure {
    pub reason: String,
    /// Is false if only another certificate, address or permission can help.
    is_outage: bool,
}

/// Tells the operator what is lost where etcd does not answer status requests.
pub const STATUS_REFUSED: &str = "this etcd shows its status only to root. Votes are recorded as usual, but a restore \
    that keeps the cluster id is noticed only by older revisions and votes";

async fn ask_all(core: Arc<Core>, deadline: Duration) -> Vec<(Arc<Member>, Answer)> {
    let mut asked = JoinSet::new();
    for (index, member) in core.members().iter().cloned().enumerate() {
        let core = core.clone();
        asked.spawn(async move {
            let answer = time::timeout(deadline, ask(&core, &member)).await.unwrap_or_else(|_elapsed| {
                let reason =
                    format!("no answer within {} ms: it hangs, or its cluster has no leader", deadline.as_millis());
                Err(MemberFailure { reason, is_outage: true })
            });
            (index, member, answer)
        });
    }
    let mut answers = asked.join_all().await;
    answers.sort_by_key(|(index, _, _)| *index);
    answers.into_iter().map(|(_, member, answer)| (member, answer)).collect()
}

async fn ask(core: &Core, member: &Arc<Member>) -> Answer {
    let read = member.client().await.kv_client().get(PROBE_KEY, None).await;
    let read = match read {
        Ok(read) => read,
        Err(error) => return Err(explain_first_read(core, member, &error).await),
    };
    let no_header = || MemberFailure { reason: "its answer has no header".to_owned(), is_outage: false };
    let store_id = read.header().map(|header| header.cluster_id()).ok_or_else(no_header)?;
    member.answered();
    let complaints = match member.client().await.maintenance_client().status().await {
        // These are NOSPACE and CORRUPT alarms, in etcd's own words.
        Ok(status) => status.errors().iter().map(|error| format!("{}: etcd reports {error}", member.name)).collect(),
        Err(error) if is_access_denied(&error) => vec![format!("{}: {STATUS_REFUSED}", member.name)],
        Err(error) => return Err(MemberFailure { reason: error.to_string(), is_outage: true }),
    };
    Ok((store_id, complaints))
}

/// Describes why the first read from a member failed.
pub(crate) async fn explain_first_read(core: &Core, member: &Member, error: &etcd_client::Error) -> MemberFailure {
    let (reason, is_outage) = match core.classify(error) {
        Failure::NotDone(reason) => (reason, !is_tls_failure(error)),
        Failure::Refused(reason) => (reason, false),
        Failure::Unknown(reason) => match scheme::find_mistake(&member.name).await {
            Some(mistake) => (mistake.to_owned(), false),
            None => (reason, true),
        },
        Failure::LeaseGone => (error.to_string(), true),
    };
    MemberFailure { reason, is_outage }
}
