//! Starts and kills simulated processes, and injects faults.

use {
    crate::{
        alpenglow,
        etcd::Space,
        event::{Event, NodeEvent},
        fiber::Answer,
        messages::{BACKGROUND, HEARTBEATS, RECORDS, VOTING},
        node::{Cut, Host, Process, Spec},
        overlapping::LastingFault,
        profile::Fault,
        time::{MS, SECOND, SLOT, Time},
        voting::LastSeenFiles,
        world::World,
    },
    std::collections::BTreeSet,
    tandem_commitment::commitment_tracker::CommitmentTracker,
    tandem_failover::{Consensus, LeaderDriver, VotorDriver},
    tandem_producer::Leader,
    tandem_types::{MonoTime, Slot},
};

impl Host {
    /// Returns a machine with an empty disk and no running process.
    pub fn new(spec: Spec) -> Self {
        Self {
            spec,
            consensus: Consensus::TowerBft,
            process: None,
            starts: 0,
            instances: Vec::new(),
            emptied_at: 0,
            blocks: BTreeSet::new(),
            ledger_root: 0,
            memory: LastSeenFiles::default(),
            has_voter: false,
            signer: tandem_signer::Keystore::with_blank_votes().into(),
            shred_version: 0,
            doubts: false,
            wall_skew_ms: 0,
            stopped_until: None,
            stopped_at: 0,
            woke_at: 0,
            deferred: Vec::new(),
            etcd_cut: None,
            cluster_cut: false,
            membership: Default::default(),
        }
    }
}

impl World {
    /// Starts a machine's validator, unless it already runs or the machine is not set up.
    pub fn boot(&mut self, node: usize) {
        let fails = matches!(self.lasting_fault(node), Some(LastingFault::Dead | LastingFault::FailedStart));
        if fails
            || self.has_client_exited()
            || self.hosts[node].process.is_some()
            || !self.hosts[node].membership.can_boot()
        {
            return;
        }
        self.note_start(node);
        let salt = self.rng.next();
        // The operator may not know yet that the vote account has a new identity.
        let (now_at, root) = (self.tip_slot(), self.chain.blocks[self.hosts[node].ledger_root].key.slot);
        let is_late = self.healed_at.is_none() && self.rng.permille(300);
        let identity = self.chain.account.identity_key(if is_late { root } else { now_at });
        let host = &mut self.hosts[node];
        host.starts += 1;
        let (number, root) = (host.starts, host.ledger_root);
        let mut process = Process::boot(node, host, &self.chain, self.now, salt, &identity);
        if self.alpenglow.is_some() {
            let start = alpenglow::start(&self.chain, host.ledger_root);
            process.follower = Some(CommitmentTracker::new(start.root));
            process.votes = Some(VotorDriver::new(MonoTime::ZERO, start));
            process.lead = LeaderDriver::new(process.keyring.block_keys(), Leader::alpenglow());
        }
        host.process = Some(process);
        let instance = host.process.as_ref().map(|process| process.instance);
        host.instances.extend(instance);
        // The blocks in the blockstore are replayed, and the rest is repaired when the next block arrives.
        let kept: Vec<usize> = host.blocks.iter().copied().filter(|block| *block > root).collect();
        self.note(node, "boots", number);
        for lane in [RECORDS, BACKGROUND, VOTING].into_iter().chain(HEARTBEATS) {
            self.drive(node, lane, Answer::Go);
        }
        for block in kept {
            self.executed(node, block);
        }
        self.node_after(100 * MS, node, NodeEvent::Poll);
    }

    /// Kills a node's process. Its memory is lost, but its requests in flight can still arrive.
    pub fn kill(&mut self, node: usize) {
        let comes_through = self.rng.permille(500);
        let host = &mut self.hosts[node];
        host.memory.end(comes_through);
        host.process = None;
        host.deferred.clear();
        host.stopped_until = None;
    }

    /// Handles a process that has exited by itself, and schedules its restart.
    pub fn end(&mut self, node: usize) {
        self.kill(node);
        let span = self.rng.between(500 * MS, 5 * SECOND);
        let at = self.unattended.as_ref().map_or(self.now + span, |run| run.restart_time(node, self.now));
        self.at(at, Event::Boot { node });
    }

    /// Returns the cluster's root.
    pub fn rooted_slot(&self) -> Slot {
        self.alpenglow.as_ref().map_or_else(|| self.chain.rooted(), |cluster| cluster.finalized)
    }

    /// Returns the newest slot of the cluster's main fork.
    pub fn tip_slot(&self) -> Slot {
        self.chain.blocks[self.chain.tip()].key.slot
    }

    /// Kills the process of a node, which is started again after a while.
    pub fn crash(&mut self, node: usize) {
        if self.hosts[node].process.is_none() {
            return;
        }
        self.count("crashes");
        self.note(node, "crash", 0);
        self.end(node);
    }

    fn stop(&mut self, node: usize, span: Time) {
        let host = &mut self.hosts[node];
        if host.process.is_none() || host.stopped_until.is_some() {
            return;
        }
        host.stopped_until = Some(self.now + span);
        host.stopped_at = self.now;
        self.count("pauses");
        self.note(node, "stopped", span / MS);
        self.after(span, Event::Continue { node });
    }

    /// Resumes a paused process whose pause is over, and delivers the events that it has missed.
    pub fn resume_process(&mut self, node: usize) {
        if self.hosts[node].stopped_until.is_none_or(|until| until > self.now) {
            return;
        }
        self.note(node, "continues", 0);
        (self.hosts[node].stopped_until, self.hosts[node].woke_at) = (None, self.now);
        // A real node detects such a pause too (`crates/env/src/pause_detector.rs`).
        if self.now - self.hosts[node].stopped_at >= SECOND {
            self.slept(node);
        }
        for event in std::mem::take(&mut self.hosts[node].deferred) {
            self.at(self.now, event);
        }
    }

    /// Randomly pauses or kills a process between two of its steps. Returns the delay until it continues, if any.
    pub fn preempt(&mut self, node: usize, name: &'static str) -> Option<Time> {
        if name == "signed" && self.crashes_at_votes() {
            self.crash(node);
            return None;
        }
        if self.healed_at.is_some() || !self.rng.permille(self.profile.preempt) {
            return None;
        }
        self.count("hits between two steps");
        match self.rng.below(10) {
            0..3 if self.profile.has(Fault::Crash) => {
                self.crash(node);
                None
            }
            3..7 if self.profile.has(Fault::Stop) => {
                let span = self.long();
                self.stop(node, span);
                Some(MS)
            }
            _ => Some(self.rng.between(MS, 300 * MS)),
        }
    }

    /// Draws the duration of a fault. Half are below a second, and the others can outlast a takeover.
    fn long(&mut self) -> Time {
        if self.rng.permille(500) { self.rng.between(20 * MS, SECOND) } else { self.rng.between(SECOND, 9 * SECOND) }
    }

    /// Injects a random fault and schedules the next, until the fault phase ends.
    pub fn chaos(&mut self) {
        if self.healed_at.is_some() {
            return;
        }
        let next = self.rng.between(200 * MS, 2500 * MS);
        self.after(next, Event::Chaos);
        if self.profile.faults.is_empty() {
            return;
        }
        let fault = self.rng.index(self.profile.faults.len());
        let node = self.rng.index(self.hosts.len());
        let span = self.long();
        match self.profile.faults[fault] {
            Fault::Stop => self.stop(node, span),
            Fault::Crash => self.crash(node),
            Fault::CutEtcd => {
                let cut = self.rng.pick(&[Cut::Refused, Cut::RequestsDropped, Cut::RepliesDropped]);
                self.hosts[node].etcd_cut = Some(cut);
                self.count("cuts from etcd");
                self.note(node, "cut from etcd", span / MS);
                self.after(span, Event::EtcdLink { node });
            }
            Fault::CutCluster => {
                self.hosts[node].cluster_cut = true;
                self.count("cuts from the cluster");
                self.after(span, Event::ClusterLink { node });
            }
            Fault::CutGossip => {
                self.gossip_cut = true;
                self.count("cuts between the machines");
                self.after(span, Event::GossipLink);
            }
            Fault::LeaderChange => {
                let away = self.rng.between(200 * MS, 2500 * MS);
                self.no_leader(away);
            }
            Fault::QuorumLoss => {
                let away = self.rng.between(2 * SECOND, 9 * SECOND);
                self.no_leader(away);
            }
            Fault::NoSpace => {
                self.etcd.space = Space::Short;
                self.count("disk full");
                self.after(span, Event::Space);
            }
            Fault::Storm => {
                self.storm = true;
                self.count("storms");
                self.after(span, Event::Calm);
            }
            Fault::WallJump => {
                self.hosts[node].wall_skew_ms = self.rng.between(0, 7_200_000) as i64 - 3_600_000;
                self.count("wall clock jumps");
            }
            Fault::Compaction => {
                self.count("compactions");
                for node in 0..self.hosts.len() {
                    self.gap(node);
                }
            }
            Fault::Restore => self.begin_restore(),
        }
    }

    fn no_leader(&mut self, away: Time) {
        self.etcd.no_leader_until = self.etcd.no_leader_until.max(self.now + away);
        self.count("etcd without a leader");
    }

    /// Takes a backup of etcd, and schedules its restore.
    fn begin_restore(&mut self) {
        if self.etcd.backup.is_none() {
            self.etcd.backup = Some(self.etcd.memory.clone());
            self.oracle.backup_taken();
            let span = self.rng.between(SECOND, 6 * SECOND);
            self.after(span, Event::Backup);
        }
    }

    /// Restores etcd from the pending backup. etcd is then unavailable for four slots.
    pub fn backup(&mut self) {
        let Some(backup) = self.etcd.backup.take() else { return };
        if self.healed_at.is_some() {
            return;
        }
        self.no_leader(4 * SLOT);
        let new_id = if self.rng.permille(700) { Some(5000 + self.rng.below(1000)) } else { None };
        self.etcd.restore(self.now, backup, new_id);
        self.oracle.restored(&self.etcd.memory);
        self.count("restores from a backup");
        self.note(0, "restored", self.etcd.memory.revision);
    }

    /// Ends the fault phase, and restores etcd, the network and the machines.
    pub fn heal(&mut self) {
        self.healed_at = Some(self.now);
        self.note(0, "healed", 0);
        self.etcd.no_leader_until = self.now;
        self.etcd.space = Space::Enough;
        (self.storm, self.gossip_cut) = (false, false);
        for node in 0..self.hosts.len() {
            let host = &mut self.hosts[node];
            (host.etcd_cut, host.cluster_cut, host.wall_skew_ms) = (None, false, 0);
            if host.stopped_until.is_some_and(|until| until < Time::MAX) {
                host.stopped_until = Some(self.now);
                self.resume_process(node);
            }
            if self.hosts[node].process.is_none() {
                self.after(SECOND, Event::Boot { node });
            }
            self.gap(node);
        }
        if self.fallback.is_none() {
            self.await_recovery();
        }
    }

    /// Stops any other voter with our keys, and starts the time within which the pair must vote again.
    pub fn await_recovery(&mut self) {
        self.twin = None;
        self.end_alpenglow_twin();
        self.votes_at_heal = self.oracle.released_votes();
        (self.rooted, self.sound_since) = ((self.rooted_slot(), self.now), self.now);
        if self.overlapping.is_none() {
            self.after(2 * SECOND, Event::Monitor);
        }
    }
}
