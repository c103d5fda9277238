//! A real etcd on this machine: one member or three, with mutual TLS or without.

use {
    super::{Ports, ProcessHost, pki::Pki, process::Process, relay::lock, until},
    rustix::process::Signal,
    std::{
        collections::BTreeMap,
        fs,
        net::SocketAddr,
        path::{Path, PathBuf},
        process::Command,
        sync::{Arc, Mutex},
        time::Duration,
    },
    tandem_env::exit::{Failure, Status},
    tandem_etcd::{EtcdKv, EtcdOptions},
    tempfile::TempDir,
};

pub struct Etcd {
    pub endpoints: Vec<String>,
    /// The process of each member, or `None` if it was stopped.
    pub members: Vec<Option<Process>>,
    plan: Plan,
    /// The temporary folder and reserved ports of an etcd from `Etcd::alone`, which are freed when it is dropped.
    _own: Option<(TempDir, Ports)>,
}

/// The settings with which etcd members are started.
pub struct Plan {
    /// The etcd binary, which is looked up in PATH if it is a bare name.
    pub program: PathBuf,
    pub folder: PathBuf,
    /// Client ports are `port`, `port + 1`, …; peer ports follow at `port + 10`.
    pub port: u16,
    pub members: u16,
    /// The certificates for mutual TLS, or `None` for plain HTTP.
    pub pki: Option<Arc<Pki>>,
    /// The host of each member. Members without an entry run on loopback.
    pub places: Vec<ProcessHost>,
    /// Flags besides the usual ones, for members that are started from now on.
    pub more: Vec<String>,
    /// The address at which the other members reach each member, if that is not where it listens.
    pub advertised_peers: Vec<SocketAddr>,
    /// The pid of each etcd member, which `Etcd` updates when it starts one.
    pub pids: ProcessIds,
}

/// The pid of each etcd member's latest process, by member index. All clones of this value share one map.
#[derive(Clone, Default)]
pub struct ProcessIds(Arc<Mutex<BTreeMap<usize, u32>>>);

impl ProcessIds {
    pub(super) fn all(&self) -> BTreeMap<usize, u32> {
        lock(&self.0).clone()
    }
}

impl Plan {
    /// Returns the settings for three members on loopback, with the `etcd` in PATH.
    pub fn new(folder: &Path, port: u16, pki: Option<Arc<Pki>>) -> Self {
        Self {
            program: "etcd".into(),
            folder: folder.to_owned(),
            port,
            members: MEMBERS,
            pki,
            places: Vec::new(),
            more: Vec::new(),
            advertised_peers: Vec::new(),
            pids: ProcessIds::default(),
        }
    }

    fn url(&self, index: u16, port: u16) -> String {
        self.url_of(SocketAddr::new(self.place(index).ip, port + index))
    }

    pub(super) fn url_of(&self, address: SocketAddr) -> String {
        let scheme = if self.pki.is_some() { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    fn place(&self, index: u16) -> ProcessHost {
        self.places.get(usize::from(index)).cloned().unwrap_or_else(ProcessHost::here)
    }

    /// Returns the URL at which a member serves clients.
    pub fn client_url(&self, index: u16) -> String {
        self.url(index, self.port)
    }

    /// Returns the URL that a member advertises to the other members.
    pub fn peer_url(&self, index: u16) -> String {
        let advertised = self.advertised_peers.get(usize::from(index));
        advertised.map_or_else(|| self.listen_peer_url(index), |address| self.url_of(*address))
    }

    fn listen_peer_url(&self, index: u16) -> String {
        self.url(index, self.port + PEER_PORTS)
    }

    /// Returns the value of etcd's `--initial-cluster` flag.
    pub fn initial_cluster(&self) -> String {
        let peers: Vec<String> = (0..self.members).map(|index| format!("m{index}={}", self.peer_url(index))).collect();
        peers.join(",")
    }

    /// Returns a member's data folder.
    pub fn data_dir(&self, index: u16) -> PathBuf {
        self.folder.join(format!("etcd-m{index}"))
    }

    fn command(&self, index: u16) -> Command {
        let (client, peer) = (self.client_url(index), self.peer_url(index));
        let mut command = self.place(index).command(&self.program);
        // Settings of the machine's own etcd must not reach ours.
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command
            .args(["--name", &format!("m{index}"), "--data-dir"])
            .arg(self.data_dir(index))
            .args(["--auto-compaction-retention", "1000", "--auto-compaction-mode", "revision"])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &self.listen_peer_url(index), "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &self.initial_cluster(), "--initial-cluster-state", "new"])
            .args(["--initial-cluster-token", "tandem-dev", "--logger", "zap", "--log-level", "warn"]);
        if let Some(pki) = &self.pki {
            command.args(["--client-cert-auth", "--peer-client-cert-auth"]);
            for side in ["", "peer-"] {
                for (flag, path) in
                    [("trusted-ca-file", &pki.ca), ("cert-file", &pki.server.cert), ("key-file", &pki.server.key)]
                {
                    command.arg(format!("--{side}{flag}")).arg(path);
                }
            }
        }
        command.args(&self.more);
        command
    }
}

impl Etcd {
    /// Starts all members, and waits until each answers linearizable reads.
    pub fn start(plan: Plan) -> Result<Self, Failure> {
        let endpoints = (0..plan.members).map(|index| plan.client_url(index)).collect();
        let mut etcd = Self { endpoints, members: (0..plan.members).map(|_| None).collect(), plan, _own: None };
        etcd.revive()?;
        Ok(etcd)
    }

    /// Starts an etcd for a test, with mutual TLS, fast elections, and its own folder and ports.
    pub fn alone(members: u16) -> Result<Self, Failure> {
        let folder = TempDir::with_prefix("tandem-etcd-").map_err(Failure::failed)?;
        let ports = Ports::take(1)?;
        let pki = Arc::new(Pki::create(folder.path())?);
        let more = ["--heartbeat-interval", "50", "--election-timeout", "500"].map(str::to_owned).to_vec();
        let mut etcd = Self::start(Plan { members, more, ..Plan::new(folder.path(), ports.first(), Some(pki)) })?;
        etcd._own = Some((folder, ports));
        Ok(etcd)
    }

    /// Starts the members that do not run, and waits until all answer.
    pub fn revive(&mut self) -> Result<(), Failure> {
        self.start_members()?;
        self.wait_until_healthy()
    }

    /// Starts the etcd members that are not running.
    pub fn start_members(&mut self) -> Result<(), Failure> {
        (0..self.members.len()).try_for_each(|member| self.start_member(member))
    }

    /// Starts one etcd member, unless it is already running.
    pub fn start_member(&mut self, member: usize) -> Result<(), Failure> {
        if self.members[member].as_mut().is_none_or(|process| process.try_wait().is_some()) {
            let log = self.plan.folder.join(format!("etcd-m{member}.log"));
            // The lock is taken first, so that no relay looks up a process that is not recorded yet.
            let mut pids = lock(&self.plan.pids.0);
            let process = Process::spawn(&format!("etcd m{member}"), self.plan.command(member as u16), &log)?;
            pids.insert(member, process.pid());
            self.members[member] = Some(process);
        }
        Ok(())
    }

    /// Kills all members, deletes their data, and starts them again.
    pub fn lose_all(&mut self) -> Result<(), Failure> {
        (0..self.members.len()).for_each(|member| self.kill(member));
        for member in 0..self.plan.members {
            fs::remove_dir_all(self.plan.data_dir(member)).map_err(Failure::failed)?;
        }
        self.revive()
    }

    /// Returns the settings with which the members are started.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Ends all members and starts them with these flags besides the usual ones.
    pub fn restart_with(&mut self, more: &[String]) -> Result<(), Failure> {
        self.plan.more = more.to_vec();
        self.members.iter_mut().flatten().for_each(Process::ask_to_end);
        self.members.iter_mut().for_each(|member| *member = None);
        self.revive()
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, member: usize) {
        if let Some(mut process) = self.members[member].take() {
            process.kill();
        }
    }

    /// Sends a signal to a member, if it runs.
    pub fn signal(&self, member: usize, signal: Signal) {
        self.members[member].iter().for_each(|process| process.signal(signal));
    }

    /// Returns the endpoints and certificates that a client of this etcd needs.
    pub fn options(&self) -> EtcdOptions {
        let file = |path: fn(&Pki) -> &PathBuf| self.plan.pki.as_deref().map(path).cloned();
        EtcdOptions {
            cacert_file: file(|pki| &pki.ca),
            cert_file: file(|pki| &pki.client.cert),
            key_file: file(|pki| &pki.client.key),
            ..EtcdOptions::new(self.endpoints.clone())
        }
    }

    /// Returns the flags that make a validator use this etcd as its vote store.
    pub fn flags(&self) -> Vec<String> {
        self.flags_with(&self.endpoints)
    }

    /// Returns the store flags for a validator that reaches the members at `endpoints`.
    pub fn flags_with(&self, endpoints: &[String]) -> Vec<String> {
        let options = self.options();
        let mut flags: Vec<String> = ["--tower-storage", "etcd"].map(str::to_owned).to_vec();
        for endpoint in endpoints {
            flags.extend(["--etcd-endpoint".to_owned(), endpoint.clone()]);
        }
        let files = [
            ("--etcd-cacert-file", options.cacert_file),
            ("--etcd-cert-file", options.cert_file),
            ("--etcd-key-file", options.key_file),
        ];
        for (flag, path) in files {
            flags.extend(path.into_iter().flat_map(|path| [flag.to_owned(), path.display().to_string()]));
        }
        flags
    }

    fn wait_until_healthy(&mut self) -> Result<(), Failure> {
        let store = EtcdKv::open(self.options()).map_err(|error| Failure::caused(Status::Failed, &error))?;
        let wanted = usize::from(self.plan.members);
        let mut members: Vec<&mut Process> = self.members.iter_mut().flatten().collect();
        let waited = until("every member of etcd answers", START_TIME_MAX, &mut members, || {
            match store.check(Duration::from_secs(1)) {
                Ok(report) if report.members.len() == wanted => Ok(()),
                Ok(report) => Err(format!("{} of {wanted} answer", report.members.len())),
                Err(error) => Err(Failure::failed(error).to_string()),
            }
        });
        let ended = members.iter_mut().any(|member| member.try_wait().is_some());
        waited.map_err(|failure| if ended { failure.remedy("choose free ports with --base-port") } else { failure })
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        // All members are signalled first, and dropping each then waits for it.
        self.members.iter_mut().flatten().for_each(Process::ask_to_end);
    }
}

/// The number of etcd members in `validator dev` and in the fault tests.
pub const MEMBERS: u16 = 3;
/// Distance of the peer ports from the client ports.
pub const PEER_PORTS: u16 = 10;
const START_TIME_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_takes_our_certificates_and_etcdctl_needs_one() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let etcd = Etcd::alone(MEMBERS).expect("etcd starts");
        etcd.ctl(None, &["endpoint", "health"]).expect("every member is healthy");
        assert_eq!(etcd.ctl(Some(0), &["put", "/t", "1"]).expect("written"), "OK\n");
        let read = etcd.ctl(Some(2), &["get", "--print-value-only", "/t"]);
        assert_eq!(read.expect("read from another member"), "1\n");

        let pki = etcd.plan.pki.clone().expect("mutual TLS");
        let get_as = |credentials: &[(&str, &PathBuf)]| {
            let mut command = etcd.ctl_program();
            command.args(["--command-timeout", "2s", "--endpoints", &etcd.endpoints[0], "--cacert"]).arg(&pki.ca);
            credentials.iter().for_each(|(flag, path)| _ = command.arg(flag).arg(path));
            command.args(["get", "/t"]);
            crate::harness::process::output(command, Duration::from_secs(20))
        };
        get_as(&[("--cert", &pki.server.cert), ("--key", &pki.server.key)]).expect("a member is a client too");
        get_as(&[]).expect_err("nobody without a certificate");
        get_as(&[("--cert", &pki.expired.cert), ("--key", &pki.expired.key)]).expect_err("nor with an old one");
        let stranger = Pki::create(folder.path()).expect("certificates").client;
        get_as(&[("--cert", &stranger.cert), ("--key", &stranger.key)]).expect_err("nor with another CA's");
    }

    #[test]
    fn one_member_without_certificates() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let ports = Ports::take(1).expect("free ports");
        let plan = Plan { members: 1, ..Plan::new(folder.path(), ports.first(), None) };
        let mut etcd = Etcd::start(plan).expect("etcd starts");
        etcd.ctl(None, &["put", "/t", "1"]).expect("written");
        etcd.kill(0);
        etcd.revive().expect("it starts again");
        assert_eq!(etcd.ctl(None, &["get", "--print-value-only", "/t"]).expect("read"), "1\n");
        assert_eq!(etcd.flags(), ["--tower-storage", "etcd", "--etcd-endpoint", &etcd.endpoints[0]]);
    }
}
