//! Simulates the commands `validator pair replace` and `validator pair rescue` while random faults occur.

use {
    crate::{
        event::{Event, Job, NodeEvent},
        fiber::{
            FiberOutput, {self},
        },
        messages::FiberInput,
        node::Membership,
        time::{MS, SECOND},
        tools::LocalKv,
        world::World,
    },
    tandem_failover::inputs::{RecoveryOverride, StoreCommand, VotingInput},
    tandem_fence::kv::{Op, Txn},
    tandem_tower_storage::{MemoryKv, StoreSnapshot, copy_for_rescue},
    tandem_types::{Slot, UnixMillis},
};

impl World {
    /// Schedules a `pair replace` or a `pair rescue` command during the simulation's fault phase.
    pub fn schedule_maintenance(&mut self) {
        self.hosts[SPARE].membership = Membership::Absent;
        let at = self.rng.between(4 * SECOND, self.profile.fault_span - 3 * SECOND);
        let job = if self.rng.permille(400) { Job::Join } else { Job::FallBehind };
        self.at(at, Event::Maintain(job));
    }

    /// Returns whether this machine has no access to etcd because of `pair replace` or `pair rescue`.
    pub fn is_shut_out(&self, node: usize) -> bool {
        self.is_quorum_lost || self.hosts[node].membership != Membership::Member
    }

    /// Performs one step of replacing a machine, or of rescuing a failover pair that has lost its etcd quorum.
    pub fn maintain(&mut self, job: Job) {
        let soon = self.rng.between(100 * MS, 2_500 * MS);
        match job {
            Job::Join => {
                self.hosts[SPARE].membership = Membership::Member;
                self.boot(SPARE);
                self.after(soon, Event::Maintain(Job::ShutOut));
            }
            Job::ShutOut => {
                let owns =
                    self.hosts[OLD].process.as_ref().is_some_and(|process| process.role.machine().term().is_some());
                self.count(if owns { "owners replaced" } else { "other machines replaced" });
                self.note(OLD, "shut out", 0);
                self.hosts[OLD].membership = Membership::ShutOut;
            }
            Job::FallBehind => {
                self.etcd.backup = Some(self.etcd.memory.clone());
                self.oracle.backup_taken();
                self.after(soon, Event::Maintain(Job::LoseOthers));
            }
            Job::LoseOthers => {
                self.note(OLD, "lost for good", 0);
                self.kill(OLD);
                (self.hosts[OLD].membership, self.is_quorum_lost) = (Membership::Absent, true);
                self.after(soon, Event::Maintain(Job::Rescue { first_tip: None }));
            }
            Job::Rescue { first_tip } => self.try_rescue(first_tip),
        }
    }

    /// Rebuilds the vote store as `pair rescue` does, once the surviving machine has watched the cluster for a while.
    fn try_rescue(&mut self, first_tip: Option<Slot>) {
        let survivor = &self.hosts[SURVIVOR];
        let role = survivor.process.as_ref().filter(|_| survivor.stopped_until.is_none()).map(|process| &process.role);
        let is_ready = role.is_some_and(|role| role.machine().is_caught_up() && role.machine().term().is_none());
        let tip = role.map(|role| role.chain_status().tip).filter(|_| is_ready);
        match first_tip.zip(tip).filter(|(first, tip)| *tip >= first + WATCHED_SLOTS) {
            Some((_, tip)) => self.rescue(tip),
            None => self.after(500 * MS, Event::Maintain(Job::Rescue { first_tip: first_tip.or(tip) })),
        }
    }

    fn rescue(&mut self, tip: Slot) {
        let Some(mut last_member) = self.etcd.backup.take() else { return };
        let all = Txn { then: vec![Op::GetPrefix { prefix: String::new(), limit: u32::MAX }], ..Txn::default() };
        let mut new = MemoryKv::new(9_000);
        copy_for_rescue(last_member.apply(&all).reads.concat()).iter().for_each(|txn| drop(new.apply(txn)));
        let new = LocalKv::new(new);
        if let Err(error) = new.open().rescue(tip, true, UnixMillis(0)) {
            return self.oracle.violate("rescue", error.to_string());
        }
        let lost = LocalKv::new(self.etcd.memory.clone());
        if let (Ok(before), Ok(after)) = (lost.open().read(), new.open().read()) {
            self.check_rescued(&before, &after);
        }
        self.etcd.restore(self.now, new.contents().0, None);
        self.oracle.restored(&self.etcd.memory);
        self.oracle.votes.iter_mut().for_each(|votes| votes.excuse_nothing());
        (self.is_quorum_lost, self.votes_at_heal) = (false, self.oracle.released_votes());
        self.count("rescues");
        self.note(SURVIVOR, "rescued", tip);
        let reply =
            Box::new(|done: Result<_, _>| fiber::send(FiberOutput::StoreRecovery { done: done.ok(), as_it_is: true }));
        let command = StoreCommand::RecoveryOverride { recovery_override: RecoveryOverride::Store, reply };
        self.post(SURVIVOR, NodeEvent::Voting(FiberInput::Order(VotingInput::Store(command))));
    }

    /// Checks that the rebuilt vote store forbids reusing any voted slot, leader slot or term of the lost store.
    fn check_rescued(&mut self, lost: &StoreSnapshot, new: &StoreSnapshot) {
        let term = |store: &StoreSnapshot| store.owner.as_ref().map(|owner| owner.term);
        let watermark = |store: &StoreSnapshot| store.window.map(|window| window.watermark);
        let closed = new.votes.map(|votes| votes.closed);
        if closed < lost.last_vote() {
            self.oracle
                .violate("I1", format!("a rescue has closed {closed:?}, after a vote for {:?}", lost.last_vote()));
        } else if watermark(new) < watermark(lost) {
            self.oracle.violate("I2", format!("a rescue has left {:?} of {:?}", watermark(new), watermark(lost)));
        } else if term(new) <= term(lost) {
            self.oracle.violate("I3", format!("a rescue has taken {:?} after {:?}", term(new), term(lost)));
        }
    }
}

const OLD: usize = 0;
const SURVIVOR: usize = 1;
const SPARE: usize = 2;
/// The slots for which the surviving machine watches the cluster in `pair rescue`. The real command waits longer.
const WATCHED_SLOTS: Slot = 4;
