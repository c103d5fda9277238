//! Asks each etcd member whether it works, for the health check of a running node.
//!
//! The check uses its own connections and reopens them regularly. An open connection keeps working after its
//! certificate has expired, so it would hide that new connections fail.

use {
    crate::{
        certificate::Certificate,
        kv::{Core, EtcdKv},
        member::{Member, Tcp},
        options::Address,
        probe::{Probe, ask_all},
    },
    std::{path::PathBuf, sync::Arc, time::Duration},
    tandem_status::health::{MemberAnswer, MemberOutcome},
    tokio::time::{Instant, timeout},
};

/// A health checker for etcd's members, with its own connection to each endpoint.
pub struct Surveyor {
    kv: EtcdKv,
    connections: Vec<Option<Connection>>,
}

struct Connection {
    member: Arc<Member>,
    opened_at: Instant,
    /// The ids and names of the cluster's members, which are asked for once on each connection.
    names: Option<Vec<(u64, String)>>,
}

impl Surveyor {
    /// Creates a health checker for the endpoints of `kv`. It connects only at the first call of `survey`.
    pub fn new(kv: &EtcdKv) -> Self {
        Self { kv: kv.clone(), connections: Vec::new() }
    }

    /// Asks all etcd members for their health. Returns `None` if local overload keeps that from finishing in 3 seconds.
    pub fn survey(&mut self) -> Option<Vec<MemberAnswer>> {
        let mut connections = std::mem::take(&mut self.connections).into_iter();
        let asked = ask_all(self.kv.core.clone(), move |core, member| {
            let connection = connections.next().flatten();
            async move { ask(&core, member.name.clone(), connection).await }
        });
        let answers;
        (answers, self.connections) = self.kv.threads.run(DEADLINE + SLACK, asked)?.into_iter().unzip();
        Some(answers)
    }

    /// Returns the paths of the CA and client certificate files, each with the result of [`Certificate::decisive`].
    pub fn certificate_files(&self) -> Vec<(PathBuf, Result<Certificate, String>)> {
        let Some(tls) = &self.kv.core.tls else { return Vec::new() };
        let files = [(Some(tls.authority()), true), (tls.certificate(), false)];
        let read = |(path, is_authority): (Option<&std::path::Path>, bool)| {
            Some((path?.to_owned(), Certificate::decisive(path?, is_authority).map_err(|error| error.reason)))
        };
        files.into_iter().filter_map(read).collect()
    }
}

async fn ask(core: &Core, endpoint: String, old: Option<Connection>) -> (MemberAnswer, Option<Connection>) {
    let connection = match old.filter(|old| old.member.name == endpoint && old.opened_at.elapsed() < RECONNECT_EVERY) {
        Some(connection) => Ok(connection),
        None => connect(core, &endpoint).await,
    };
    let mut connection = match connection {
        Ok(connection) => connection,
        Err(reason) => {
            return (
                MemberAnswer { endpoint, outcome: MemberOutcome::Unusable(reason), certificate_expires_unix: None },
                None,
            );
        }
    };
    let silent = |_elapsed| MemberOutcome::Unusable(format!("no answer within {} ms", DEADLINE.as_millis()));
    let outcome = timeout(DEADLINE, outcome(core, &mut connection)).await.unwrap_or_else(silent);
    let certificate = connection.member.server_certificate().and_then(Certificate::parse);
    let keeps = !matches!(outcome, MemberOutcome::Unusable(_));
    let certificate_expires_unix = certificate.map(|certificate| certificate.not_after);
    (MemberAnswer { endpoint, outcome, certificate_expires_unix }, keeps.then_some(connection))
}

async fn connect(core: &Core, endpoint: &str) -> Result<Connection, String> {
    let address = Address::parse(endpoint).map_err(|error| error.to_string())?;
    let member = Member::new(&address, &core.options, core.tls.clone(), Arc::new(Tcp)).await;
    let member = Arc::new(member.map_err(|error| error.to_string())?);
    Ok(Connection { member, opened_at: Instant::now(), names: None })
}

async fn outcome(core: &Core, connection: &mut Connection) -> MemberOutcome {
    let probe = Probe { lists_members: connection.names.is_none(), request_timeout: None };
    let report = match probe.run(core, &connection.member).await {
        Ok(report) => report,
        Err(failure) if failure.has_no_leader => return MemberOutcome::NoLeader,
        Err(failure) => return MemberOutcome::Unusable(failure.reason),
    };
    let id = report.header.ok().map(|header| header.member_id());
    let (status, list) = (report.status.ok().flatten(), report.members.ok().flatten());
    // These are the alarms NOSPACE and CORRUPT, in etcd's own words.
    if let Some(alarm) = status.iter().flat_map(|status| status.errors()).find(|error| error.contains("alarm")) {
        return MemberOutcome::Unusable(format!("etcd reports {}", alarm.trim()));
    }
    let members = list.iter().flat_map(|list| list.members()).filter(|member| !member.is_learner());
    let names = connection.names.get_or_insert_with(|| members.map(|it| (it.id(), it.name().to_owned())).collect());
    MemberOutcome::Works {
        name: names.iter().find(|(member, _)| Some(*member) == id).map(|(_, name)| name.clone()),
        is_leader: status.is_some_and(|status| Some(status.leader()) == id),
        cluster_size: Some(names.len()).filter(|size| *size > 0),
    }
}

/// The time limit for checking one etcd member. A new connection and its requests take six round trips.
const DEADLINE: Duration = Duration::from_millis(2_500);
const SLACK: Duration = Duration::from_millis(500);
const RECONNECT_EVERY: Duration = Duration::from_secs(5);
