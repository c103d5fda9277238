//! Simulates automatic failover: a pair meets one incident, such as a crash, after another, and only systemd's restarts
//! help it. `unattended/property.rs` checks throughout that the validator keeps voting.

mod property;

use {
    crate::{
        event::{Action, Event, NodeEvent, VoteLoss},
        fallback::Client,
        keys::identity,
        messages::RoleInput,
        time::{MS, SECOND, Time},
        world::World,
    },
    property::Property,
    std::rc::Rc,
    tandem_failover::inputs::FailoverInput,
    tandem_fence::records::{OwnerRecord, Record},
    tandem_role::event::Event as RoleEvent,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// The state of a simulation in which the failover pair must survive incidents without an operator.
pub struct UnattendedRun {
    incidents_left: u32,
    /// The end of the current incident. The next one begins after it, once the failover pair has recovered.
    incident_ends_at: Time,
    /// The other validators do nothing until this time.
    pub halted_until: Time,
    /// Whether an operator has stopped voting on purpose, by running `set-identity` with an unstaked key.
    wants_silence: bool,
    machines: Vec<MachineState>,
    property: Property,
}

#[derive(Clone, Copy, Default)]
struct MachineState {
    /// The time before which the simulated systemd cannot restart this machine's validator.
    down_until: Time,
    vote_loss: VoteLoss,
}

impl UnattendedRun {
    /// Returns the initial state of an unattended simulation with this many machines.
    pub fn new(machines: usize) -> Self {
        Self {
            incidents_left: INCIDENTS,
            incident_ends_at: 0,
            halted_until: 0,
            wants_silence: false,
            machines: vec![MachineState::default(); machines],
            property: Property::new(machines),
        }
    }

    /// Returns when the simulated systemd restarts a validator that has exited at `now`.
    pub fn restart_time(&self, node: usize, now: Time) -> Time {
        self.machines[node].down_until.max(now + RESTART_AFTER)
    }
}

impl World {
    /// Carries out one step of a simulated incident.
    pub fn act(&mut self, action: Action) {
        let now = self.now;
        if !matches!(action, Action::Check) {
            self.note(0, &format!("{action:?}"), 0);
        }
        let (owner, tip) = (self.stored_owner().map(|(owner, _)| owner), self.tip_slot());
        let Some(run) = &mut self.unattended else { return };
        match action {
            Action::Check => {
                self.after(CHECK_EVERY, Event::Act(Action::Check));
                self.check_property();
                self.begin_incident_if_due();
            }
            Action::Kill(node, span) => {
                run.machines[node].down_until = now + span;
                self.lose_link(node);
                self.crash(node);
            }
            Action::Terminate(node, span) => {
                run.machines[node].down_until = now + span;
                self.role_event(node, RoleEvent::GiveUp { reason: "asked to stop by SIGTERM".into() });
            }
            Action::Exit(node) => {
                owner.filter(|owner| *owner == node).into_iter().for_each(|owner| run.property.note_exit(owner, now));
                self.node_after(0, node, NodeEvent::Shutdown);
            }
            Action::TakeOver(node) | Action::Silence(node) => {
                run.wants_silence = matches!(action, Action::Silence(_));
                run.property.note_handover(tip);
                let contested = !run.wants_silence;
                self.node_after(0, node, NodeEvent::SetIdentity { contested, require_tower: false });
            }
            Action::LoseVotes(node, loss) => run.machines[node].vote_loss = loss,
            Action::CutOff(node, span) => {
                self.hosts[node].cluster_cut = true;
                self.after(span, Event::ClusterLink { node });
            }
            Action::LoseLink(node) => self.lose_link(node),
            Action::StoreOutage(span) => self.etcd.no_leader_until = now + span,
            Action::Halt(span) => run.halted_until = now + span,
            Action::CheckBlocks => self.check_blocks(),
        }
    }

    /// Retries a `set-identity` that was refused because the machine was briefly behind, as an operator would.
    pub fn repeat_set_identity(&mut self, node: usize) {
        if self.unattended.is_some() {
            self.after(SECOND, Event::Act(Action::TakeOver(node)));
        }
    }

    /// Notes that a machine sends a vote. Returns false if a firewall drops it.
    pub fn passes_firewall(&mut self, node: usize, slot: Slot) -> bool {
        self.note_voter(Client::Tandem);
        let Some(run) = &self.unattended else { return self.sends_vote(node, slot) };
        let loss = run.machines[node].vote_loss;
        self.note_vote(node);
        match loss {
            VoteLoss::None => true,
            VoteLoss::Most => (slot / NUM_CONSECUTIVE_LEADER_SLOTS).is_multiple_of(5),
            VoteLoss::All => false,
        }
    }

    /// Reports to the other machines that their direct connection to `node` is lost. Only Alpenglow uses one.
    pub fn lose_link(&mut self, node: usize) {
        let Some(peer) = self.process(node).map(|process| process.instance).filter(|_| self.alpenglow.is_some()) else {
            return;
        };
        for other in (0..self.hosts.len()).filter(|other| *other != node) {
            let lost = NodeEvent::Role(RoleInput::Failover(FailoverInput::Link { peer, is_up: false }));
            self.node_after(MS + self.profile.store_latency / 4, other, lost);
        }
    }

    /// Returns the machine that owns the identity according to the vote store, and the record that says so.
    pub fn stored_owner(&self) -> Option<(usize, Rc<OwnerRecord>)> {
        let (bytes, _) = self.etcd.memory.entries.get(&self.oracle.keys(&identity())?.owner())?;
        let record = self.owner_record.decode(bytes, || OwnerRecord::decode(bytes).ok())?;
        Some((self.hosts.iter().position(|host| host.spec.config.host == record.host)?, record))
    }

    fn begin_incident_if_due(&mut self) {
        let Some((owner, _)) = self.stored_owner().filter(|_| self.has_recovered()) else { return };
        let Some(run) = self.unattended.as_mut().filter(|run| self.now >= run.incident_ends_at) else { return };
        if run.incidents_left == 0 {
            self.count("runs without help that ended voting");
            self.done = true;
            return;
        }
        run.incidents_left -= 1;
        let standby = (owner + 1 + self.rng.index(self.hosts.len() - 1)) % self.hosts.len();
        let (name, steps) = self.draw_incident(owner, standby);
        self.count(name);
        let last_step = steps.iter().map(|(delay, _)| *delay).max().unwrap_or(0);
        self.unattended.iter_mut().for_each(|run| run.incident_ends_at = self.now + last_step + 3 * SECOND);
        steps.into_iter().for_each(|(delay, action)| self.after(delay, Event::Act(action)));
    }

    /// Returns the name of an incident, and its steps with their delays.
    fn draw_incident(&mut self, owner: usize, standby: usize) -> (&'static str, Vec<(Time, Action)>) {
        use Action::{CutOff, Exit, Halt, Kill, LoseLink, LoseVotes, Silence, StoreOutage, TakeOver, Terminate};
        let long = self.rng.between(25 * SECOND, 35 * SECOND);
        let down = self.rng.pick(&[0, long]);
        let either = self.rng.pick(&[owner, standby]);
        // A vote of Tower BFT also earns credits for the earlier slots in its tower, so a few votes still count.
        let loss =
            self.rng.pick(&[VoteLoss::All, if self.alpenglow.is_some() { VoteLoss::Most } else { VoteLoss::All }]);
        let restore = |node: usize| LoseVotes(node, VoteLoss::None);
        let pause = self.rng.between(300 * MS, 4 * SECOND);
        let within_handover = self.rng.below(40 * MS + 6 * self.profile.store_latency);
        // Only the model of Alpenglow has a link between the machines, and can halt.
        match self.rng.below(if self.alpenglow.is_some() { 19 } else { 14 }) {
            0 => ("owners killed", vec![(0, Kill(owner, down))]),
            1 => ("owners stopped by SIGTERM", vec![(0, Terminate(owner, down))]),
            2 => ("machines lost with etcd's leader", vec![(0, Kill(either, long)), (0, StoreOutage(1_200 * MS))]),
            3 => ("exits after a handover", vec![(0, TakeOver(standby)), (14 * SECOND, Exit(standby))]),
            4 => ("crashes after a handover", vec![(0, TakeOver(standby)), (SECOND, Kill(standby, long))]),
            5 | 6 => ("deaths in a handover", vec![(0, TakeOver(standby)), (within_handover, Kill(standby, long))]),
            7 => ("silences", vec![(0, Silence(owner)), (4 * SECOND, Kill(either, 0)), (long, TakeOver(either))]),
            8 => ("owners that lose votes", vec![(0, LoseVotes(owner, loss)), (long, restore(owner))]),
            9 => {
                let first = [(0, LoseVotes(owner, VoteLoss::All)), (long, restore(owner))];
                let second = [(long + 5 * SECOND, LoseVotes(standby, loss)), (2 * long + 5 * SECOND, restore(standby))];
                ("machines that lose votes in turn", [first, second].concat())
            }
            // If both machines lose their votes, a fallback is right to take over.
            10 | 12 if self.fallback.is_some() && (either == owner || self.alpenglow.is_none()) => {
                ("two minutes without etcd", vec![(0, StoreOutage(120 * SECOND))])
            }
            10 | 15 if self.fallback.is_some() => ("halts of two minutes", vec![(0, Halt(120 * SECOND))]),
            10 => {
                let both = [(0, LoseVotes(owner, loss)), (0, LoseVotes(standby, loss))];
                let restored = [(long, restore(either)), (3 * long, restore(owner)), (3 * long, restore(standby))];
                ("pairs that lose votes", [&both[..], &restored].concat())
            }
            11 => ("owners cut off from the cluster", vec![(0, CutOff(owner, long))]),
            12 => ("pauses of the store", vec![(0, StoreOutage(pause))]),
            13 => ("outages of the store", vec![(0, StoreOutage(6 * SECOND + pause))]),
            14 => ("broken links", vec![(0, LoseLink(owner)), (pause, LoseLink(owner))]),
            15 => ("halts", vec![(0, Halt(long))]),
            16 | 17 => {
                let at = self.rng.below(4 * SECOND);
                ("planned handovers", vec![(at, TakeOver(standby)), (12 * SECOND, Action::CheckBlocks)])
            }
            _ => ("cluster restarts", vec![(0, Halt(2 * long)), (pause, Kill(owner, 0)), (SECOND, Kill(standby, 0))]),
        }
    }
}

const INCIDENTS: u32 = 2;
const CHECK_EVERY: Time = 100 * MS;
/// The delay after which the packaged systemd unit restarts the validator.
const RESTART_AFTER: Time = 2 * SECOND;
