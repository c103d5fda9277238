//! The ssh sessions to a failover pair's machines, with the last polled status of each one's files and services.

use {
    crate::{
        facts::Facts,
        folder::{self, DATA_DIR, Folder},
        ssh::{self, Reply, Session},
        text,
    },
    std::{
        collections::BTreeMap,
        io::{self, IsTerminal},
        thread,
        time::{Duration, Instant},
    },
    tandem_admin::{reload::ConfigChanges, store_inspector::report::HistoryReport},
    tandem_env::exit::{Failure, Status},
    tandem_etcd::{EtcdKv, EtcdOptions, MemberView},
    tandem_status::{NodeStatus, health::FallbackReport},
};

/// The connection to each of the pair's machines, in the order of `Folder::machines`.
pub struct Machines(pub Vec<Remote>);

pub struct Remote {
    pub machine: folder::Machine,
    session: Option<Session>,
    /// The reason why the ssh session to this machine has failed, if it has.
    pub error: Option<String>,
    pub facts: Option<Facts>,
    /// The output of `validator reload --check`, or `None` for a release without that command.
    pub changes: Option<ConfigChanges>,
    /// The validator process and the installed files for which the result of `reload --check` is cached.
    changes_of: Option<(String, BTreeMap<String, String>)>,
    pub etcd: Option<EtcdKv>,
    /// etcd's membership as seen by the etcd member on this machine, if that is part of a quorum.
    pub view: Option<MemberView>,
}

impl Machines {
    /// Logs in to the machines that `is_wanted` selects. A failure is kept in `Remote::error`.
    pub fn connect(folder: &Folder, is_wanted: impl Fn(&folder::Machine) -> bool + Sync) -> Self {
        let connect = |machine: &folder::Machine| Remote::connect(folder, machine, is_wanted(machine));
        // At a terminal, ssh may ask about each host key.
        if io::stdin().is_terminal() {
            return Self(folder.machines.iter().map(connect).collect());
        }
        Self(thread::scope(|scope| {
            let threads: Vec<_> = folder.machines.iter().map(|machine| scope.spawn(|| connect(machine))).collect();
            threads.into_iter().map(|thread| thread.join().expect("invariant: a login does not panic")).collect()
        }))
    }

    /// Makes `refresh` skip etcd's members, for a command that queries only the validators.
    pub fn without_etcd(mut self) -> Self {
        self.0.iter_mut().for_each(|remote| remote.etcd = None);
        self
    }

    /// Locks each reachable machine against other `validator pair` commands, in a fixed order to avoid deadlocks.
    pub fn lock(&mut self) -> Result<(), Failure> {
        self.0.iter_mut().filter_map(|remote| remote.session.as_mut()).try_for_each(Session::lock)
    }

    /// Fails if a machine could not be reached over ssh, unless it is being replaced or only runs the fallback.
    pub fn require_all(&self) -> Result<(), Failure> {
        let mut needed = self.0.iter().filter(|it| !it.machine.is_retired && !it.machine.is_only_fallback());
        let Some(remote) = needed.find(|it| it.error.is_some()) else { return Ok(()) };
        let name = &remote.machine.name;
        Err(Failure::failed(format!("the {name} cannot be reached: {}", remote.error.as_deref().unwrap_or_default()))
            .remedy(format!("run this again when it is back, or use `validator pair replace {name} --with HOST`")))
    }

    /// Polls the state of all machines and etcd members in parallel, without changing them.
    pub fn refresh(&mut self) {
        thread::scope(|scope| {
            for remote in &mut self.0 {
                scope.spawn(|| remote.refresh());
            }
        });
    }

    /// Returns etcd's membership as any member of a quorum sees it.
    pub fn view(&self) -> Option<&MemberView> {
        let views = self.0.iter().filter_map(|remote| remote.view.as_ref());
        views.min_by_key(|view| view.own_id != view.leader_id)
    }

    /// Returns the index of the machine that votes.
    pub fn owner(&self) -> Option<usize> {
        let active = self.0.iter().enumerate().filter_map(|(index, remote)| Some((index, remote.node()?)));
        active.filter(|(_, node)| node.role == "ACTIVE").max_by_key(|(_, node)| node.term).map(|(index, _)| index)
    }

    /// Returns the state of the pair's fallback. If the machines have read different states, a seal wins.
    pub fn fallback(&self) -> Option<&FallbackReport> {
        self.0.iter().filter_map(|remote| remote.facts.as_ref()?.fallback.as_ref()).max_by_key(|it| it.is_sealed())
    }

    /// Returns true if the vote store is sealed for the fallback's agave.
    pub fn is_with_agave(&self) -> bool {
        self.fallback().is_some_and(FallbackReport::is_sealed)
    }

    /// Waits for a gap between our leader slots, so that a restart or handover misses no block. A validator with much
    /// stake may never have a long enough gap, so the wait ends after 30 s.
    pub fn await_gap(&mut self) {
        self.await_gap_of(None);
    }

    /// Waits a limited time until our next leader slot is at least `slots` away, or a default distance for `None`.
    pub fn await_gap_of(&mut self, slots: Option<u64>) {
        let (Some(owner), began) = (self.owner(), Instant::now()) else { return };
        let is_near = |node: NodeStatus| {
            let gap = slots.unwrap_or(if node.bam.is_some() { BAM_GAP_SLOTS } else { GAP_SLOTS });
            node.next_leader_slot.is_some_and(|slot| slot < node.tip.saturating_add(gap))
        };
        while self.0[owner].status().is_some_and(is_near) && began.elapsed() < GAP_TIME_MAX {
            thread::sleep(Duration::from_millis(300));
        }
    }

    /// Fetches the failover history. A validator newer than 0.2.0 is asked first, as it also reports missed votes.
    pub fn history(&mut self) -> Result<HistoryReport, Failure> {
        let mut order: Vec<&mut Remote> = self.0.iter_mut().filter(|remote| remote.machine.has_validator).collect();
        order.sort_by_key(|remote| (remote.node().is_none(), remote.changes.is_none()));
        order.into_iter().find_map(|remote| remote.json(&["failover", "history"])).ok_or_else(|| {
            Failure::new(Status::StoreLost, "no validator could read the history from etcd")
                .remedy("see `validator pair status`")
        })
    }
}

impl Remote {
    fn connect(folder: &Folder, machine: &folder::Machine, is_wanted: bool) -> Self {
        let login = (is_wanted && !machine.is_lost).then(|| Session::open(&machine.place));
        let error = login.as_ref().and_then(|login| Some(login.as_ref().err()?.what.clone()));
        let etcd = (error.is_none() && !machine.is_lost).then(|| open_etcd(folder, machine)).flatten();
        let (machine, session) = (machine.clone(), login.and_then(Result::ok));
        Self { machine, session, error, facts: None, changes: None, changes_of: None, etcd, view: None }
    }

    fn refresh(&mut self) {
        let etcd = self.etcd.clone();
        thread::scope(|scope| {
            let view = scope.spawn(|| etcd?.member_view().ok());
            self.query_machine();
            self.view = view.join().expect("invariant: asking etcd does not panic");
        });
    }

    fn query_machine(&mut self) {
        let data_dir = self.machine.setting(DATA_DIR).to_owned();
        self.facts = self
            .session
            .is_some()
            .then(|| self.call(&["facts", &data_dir], QUERY_TIMEOUT).ok())
            .flatten()
            .map(|it| Facts::parse(&it.output));
        let running = self.facts.as_ref().filter(|facts| facts.report.is_some());
        let subject = running.map(|facts| (facts.validator.invocation.clone(), facts.digests.clone()));
        if subject != self.changes_of {
            self.changes = subject.as_ref().and_then(|_| self.json(&["reload", "--check"]));
            self.changes_of = subject;
        }
    }

    /// Makes the next refresh ask the validator again how its running settings differ from its configuration file.
    pub fn forget_changes(&mut self) {
        self.changes_of = None;
    }

    /// Closes the connection to this machine, which is not contacted again.
    pub fn disconnect(&mut self) {
        (self.session, self.facts, self.etcd, self.view) = (None, None, None, None);
    }

    /// Returns the validator's status as of the last refresh.
    pub fn node(&self) -> Option<&NodeStatus> {
        self.facts.as_ref()?.node()
    }

    /// Asks the validator for its status now, which never waits for etcd.
    pub fn status(&mut self) -> Option<NodeStatus> {
        self.json(&["monitor", "--once"])
    }

    /// Runs a command of the machine's validator, and parses its JSON whatever its exit status.
    pub fn json<T: serde::de::DeserializeOwned>(&mut self, command: &[&str]) -> Option<T> {
        let reply = self.call(&[&["cli"], command, &["--output", "json"]].concat(), QUERY_TIMEOUT).ok()?;
        reply.output.lines().find_map(|line| serde_json::from_str(line).ok())
    }

    /// Calls a function of `agent.sh` on the machine, and returns its output. Fails if the function fails.
    pub fn run(&mut self, words: &[&str]) -> Result<String, Failure> {
        let Reply { status, output } = self.call(words, STEP_TIME_MAX)?;
        if status == 0 {
            return Ok(output);
        }
        Err(Failure::failed(format!("on the {}: {}", self.machine.label(), output.trim_start_matches("error: "))))
    }

    /// Calls a function of `agent.sh` on the machine. After an error the machine counts as unreachable.
    pub fn call(&mut self, words: &[&str], time_max: Duration) -> Result<Reply, Failure> {
        let Some(session) = &mut self.session else {
            let why = self.error.as_deref().unwrap_or("it was not contacted");
            return Err(Failure::failed(format!("the {} cannot be reached: {why}", self.machine.label())));
        };
        session.call(words, time_max).inspect_err(|failure| {
            self.disconnect();
            self.error = Some(failure.what.clone());
        })
    }
}

/// Connects to a machine's etcd member through ssh, with a validator's client certificate.
fn open_etcd(folder: &Folder, machine: &folder::Machine) -> Option<EtcdKv> {
    let (host, port) = text::host_and_port(machine.setting("ETCD_LISTEN_CLIENT_URLS"))?;
    let host = if ["0.0.0.0", "::"].contains(&host) { "127.0.0.1" } else { host }.to_owned();
    let files = folder.dir.join(&folder.current().find(|machine| machine.has_validator)?.name).join("tandem");
    let options = EtcdOptions {
        cacert_file: Some(files.join("etcd-ca.pem")),
        cert_file: Some(files.join("validator.pem")),
        key_file: Some(files.join("validator-key.pem")),
        connect_timeout: Duration::from_secs(6),
        // Every member's certificate has this name.
        ..EtcdOptions::new(vec![format!("https://localhost:{port}")])
    };
    let place = machine.place.clone();
    EtcdKv::open_through(options, move || ssh::tunnel(&place, &host, port)).ok()
}

/// The slots that must remain before our next leader slot when a step disturbs etcd or the voting machine.
const GAP_SLOTS: u64 = 24;
/// The slots that must remain before our leader window for BAM to accept a login. BAM does not say, so it is a guess.
const BAM_GAP_SLOTS: u64 = 50;
const GAP_TIME_MAX: Duration = Duration::from_secs(30);
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(180);
/// The timeout of a command on a remote machine. It is long because apt may wait for its lock, and a Tower BFT takeover
/// may wait 512 slots.
const STEP_TIME_MAX: Duration = Duration::from_secs(900);
