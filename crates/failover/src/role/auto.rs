//! Runs automatic failover: sends the owner's heartbeat, publishes this machine's presence record, and promotes a
//! standby when `tandem_role::auto` says so.

use {
    super::{RolePort, RoleShell},
    crate::{errand::Errand, orders::FailoverInput},
    std::time::Duration,
    tandem_env::exit::Failure,
    tandem_fence::{
        hints::{HoldRecord, PresenceRecord, ReleaseCause},
        protocol::Pulse,
    },
    tandem_role::{
        auto::{AutoConfig, Heart, Standing, StoreLatency, Verdict, Watchdog},
        event::{Candidate, Event, OwnerSign, RoleState},
    },
    tandem_tower_storage::SignOfLife,
    tandem_types::{Slot, Tick, UnixMillis},
};

/// What it takes. Nothing with a store that no other machine shares, or without an identity to be owner of.
pub struct AutoSetup {
    /// Name of this machine in the store.
    pub host: String,
    pub version: String,
    /// `--failover auto`.
    pub config: Option<AutoConfig>,
}

/// What a standby thinks of promoting itself.
pub struct Outlook {
    /// "would promote …" or "would not promote: …".
    pub explained: String,
    /// Of the hour's budget.
    pub promotions_left: usize,
    /// For how long the owner has been silent, as of the last look at the store.
    pub owner_silent_for: Option<Duration>,
}

/// This machine's problems, as the other machines get to see them.
#[derive(Default)]
pub struct Fitness {
    /// Each entry is "what; remedy".
    pub problems: Vec<String>,
    /// Is true if this machine would lose votes or blocks as the owner.
    pub is_unfit: bool,
    /// Is true if it is the owner and does lose them.
    pub asks_for_handover: bool,
    /// Describes the tip flags, which both machines should share.
    pub tip_flags: String,
    /// Names the kind of each entry of `problems`.
    pub problem_kinds: Vec<String>,
    /// Says why this standby would refuse to take over, as "what; remedy".
    pub objection: Option<String>,
    /// Identify the binary and the process.
    pub commit: Option<String>,
    pub started_at: UnixMillis,
}

#[derive(Default)]
pub(super) struct Auto {
    setup: Option<AutoSetup>,
    watchdog: Option<Watchdog>,
    hold: Option<HoldRecord>,
    /// When `hold` was known to be current. A read that was sent earlier must not replace it.
    hold_at: Tick,
    /// The latest read of the owner and the presence records, and when it was sent.
    pulse: Option<(Tick, Pulse)>,
    fitness: Fitness,
    own_latency: StoreLatency,
    /// The largest latency that another machine reports.
    others_latency: Duration,
    /// The larger of this machine's latency and the others'.
    latency: Duration,
    /// The newest beat that the watch has seen, and when.
    beat: Option<(Tick, OwnerSign)>,
    heart: Option<Heart>,
    presence_at: Tick,
    presence_as: Option<RoleState>,
}

/// How often a machine says that it is there; its lease outlives two of these.
const PRESENCE_EVERY: Duration = Duration::from_secs(1);
/// With a slow store the interval grows up to this, so that calls do not queue up and distort the measured latency.
const PRESENCE_EVERY_MAX: Duration = Duration::from_millis(2_500);
/// How long the content of a heartbeat is believed, with a store that has no latency.
const BEAT_FRESH: Duration = Duration::from_secs(2);

impl Auto {
    pub(super) fn new(setup: Option<AutoSetup>) -> Self {
        Self { setup, ..Self::default() }
    }

    /// Notes that this node releases the identity with this text for the audit log.
    pub(super) fn note_release(&mut self, reason: &str) {
        if let Some(dog) = self.watchdog.as_mut().filter(|_| ReleaseCause::parse(reason) != ReleaseCause::Failure) {
            dog.handed_back();
        }
    }

    fn note_pulse(&mut self, asked: Tick, pulse: &Pulse) {
        if asked >= self.hold_at {
            (self.hold, self.hold_at) = (pulse.hold.as_ref().map(|hold| hold.value.clone()), asked);
        }
        let host = self.setup.as_ref().map(|setup| &setup.host);
        let others = pulse.machines.iter().filter(|machine| Some(&machine.host) != host);
        let slowest = others.map(|machine| machine.store_latency_ms).max().unwrap_or(0);
        self.others_latency = Duration::from_millis(slowest).min(StoreLatency::MAX);
        if self.pulse.as_ref().is_none_or(|(newest, _)| asked >= *newest) {
            self.pulse = Some((asked, pulse.clone()));
        }
    }
}

impl RoleShell {
    /// What an owner said of itself just now.
    pub fn owner_sign(&self, now: Tick) -> Option<OwnerSign> {
        let fresh_for = BEAT_FRESH + 2 * self.auto.latency;
        self.auto.beat.filter(|(at, _)| now.since(*at) < fresh_for).map(|(_, sign)| sign)
    }

    /// Sets the problems that go into this machine's presence record.
    pub fn set_fitness(&mut self, fitness: Fitness) {
        self.auto.fitness = fitness;
    }

    /// Returns the latest read of the owner and the presence records, and when it was sent.
    pub fn pulse(&self) -> Option<(Tick, &Pulse)> {
        self.auto.pulse.as_ref().map(|(asked, pulse)| (*asked, pulse))
    }

    /// Returns the hold on automatic failover, if one is in force.
    pub fn hold(&self, now: UnixMillis) -> Option<&HoldRecord> {
        self.auto.hold.as_ref().filter(|hold| hold.holds(now))
    }

    /// Returns true if the hourly budget keeps this standby from replacing the owner.
    pub fn is_held_back_by_budget(&self, now: Tick) -> bool {
        let verdict = self.auto.watchdog.as_ref().map(|dog| dog.verdict(now, &self.assumed_standing()));
        verdict == Some(Verdict::BudgetSpent)
    }

    /// From the store's watch, or from an errand.
    pub fn hint(&mut self, now: Tick, input: FailoverInput, port: &mut impl RolePort) -> Result<(), Failure> {
        match input {
            FailoverInput::Sign(revision) => {
                if let Some(dog) = &mut self.auto.watchdog {
                    dog.sign(now, revision);
                }
            }
            FailoverInput::Beat(sign) => self.auto.beat = Some((now, sign)),
            FailoverInput::Owner { term, released, revision } => {
                if let Some(dog) = &mut self.auto.watchdog {
                    dog.owner_is(now, term, released, revision);
                }
            }
            FailoverInput::Released { term, cause } => {
                if let Some(dog) = &mut self.auto.watchdog {
                    dog.released_because(term, cause);
                }
            }
            FailoverInput::Hold(hold) => (self.auto.hold, self.auto.hold_at) = (Some(*hold), now),
            FailoverInput::Written { asked } => self.auto.own_latency.note(now.since(asked)),
            FailoverInput::Looked { asked, pulse } => {
                self.auto.note_pulse(asked, &pulse);
                if let Some(dog) = &mut self.auto.watchdog {
                    dog.saw(now, &pulse);
                }
            }
            FailoverInput::Probed { asked, pulse: Some(pulse) } => {
                self.auto.note_pulse(asked, &pulse);
                if let Some(dog) = &mut self.auto.watchdog {
                    dog.probed(asked, now, &pulse);
                }
            }
            FailoverInput::Probed { pulse: None, .. } => self.probe_failed(now),
            // A beat of an earlier term of ours proves nothing about this one.
            FailoverInput::BeatFenced { term, by } if self.machine.term() == Some(term) => {
                return self.event(now, Event::RecordFenced { by }, port);
            }
            FailoverInput::BeatFenced { .. } => {}
        }
        Ok(())
    }

    fn probe_failed(&mut self, now: Tick) {
        if let Some(dog) = &mut self.auto.watchdog {
            dog.probe_failed(now);
        }
    }

    /// Sends the heartbeat, presence record or probe that is due, and promotes this node if it is time to. It must be
    /// called often, and at `next_deadline`.
    pub fn keep_watch(&mut self, now: Tick, port: &mut impl RolePort) -> Result<(), Failure> {
        let Some(setup) = &self.auto.setup else { return Ok(()) };
        let config = setup.config.clone();
        let status = self.chain;
        self.auto.latency = self.auto.own_latency.usual().max(self.auto.others_latency);
        self.machine.set_store_latency(self.auto.latency);
        self.beat(now, status.tip, port);
        self.announce_presence(now, port);
        let Some(config) = config else { return Ok(()) };
        let held = self.hold(port.wall_clock()).is_some();
        let dog = self.auto.watchdog.get_or_insert_with(|| Watchdog::new(config, now));
        dog.hold(held);
        dog.set_latency(self.auto.latency);
        let newest_vote = status.own_vote_on_chain.max(status.own_vote_in_gossip);
        dog.chain(now, status.tip, newest_vote, status.root_needs_us || status.is_indispensable);
        if let Some(term) = self.machine.term() {
            dog.owns(now, term);
        }
        if !self.machine.is_standing_by() {
            return Ok(());
        }
        if let Some(term) = dog.probe_due(now) {
            let (deadline, presence) = (self.auto.own_latency.call_deadline(), Box::new(self.presence(now, port)));
            if !port.errand(Errand::Probe { asked: now, deadline, presence, term }) {
                self.probe_failed(now);
            }
        }
        self.promote_if_due(now, port)
    }

    fn announce_presence(&mut self, now: Tick, port: &mut impl RolePort) {
        let role = self.machine.role();
        let is_due = now >= self.auto.presence_at;
        if is_due || self.auto.presence_as != Some(role) {
            let presence = Box::new(self.presence(now, port));
            port.errand(Errand::Announce { asked: now, presence });
            self.auto.presence_as = Some(role);
        }
        if is_due {
            port.errand(Errand::Look { asked: now });
            self.auto.presence_at = now + PRESENCE_EVERY.max(3 * self.auto.own_latency.usual()).min(PRESENCE_EVERY_MAX);
        }
    }

    fn promote_if_due(&mut self, now: Tick, port: &mut impl RolePort) -> Result<(), Failure> {
        let verdict = self.auto.watchdog.as_ref().map(|dog| dog.verdict(now, &self.assumed_standing()));
        if !matches!(verdict, Some(Verdict::Promote(..))) {
            return Ok(());
        }
        let (standing, candidate) = self.standing(port);
        let Some(dog) = &mut self.auto.watchdog else { return Ok(()) };
        let Some((term, trigger)) = dog.decide(now, &standing) else { return Ok(()) };
        tracing::warn!("automatic failover: the owner of term {term} {}: taking over", dog.evidence(now, trigger));
        port.count("automatic_promotions");
        // The key may have been added after this node learned the identity.
        if let Some(identity) = self.machine.identity() {
            self.vault.take_up_identity(&identity);
        }
        self.event(now, Event::Promote { term, trigger, candidate }, port)
    }

    /// From the claim on: an owner that waits for its hold to pass must not look dead.
    fn beat(&mut self, now: Tick, tip: Slot, port: &mut impl RolePort) {
        let Some(claim) = self.claim.as_ref().filter(|claim| self.machine.term() == Some(claim.term)) else {
            self.auto.heart = None;
            return;
        };
        let heart = self.auto.heart.get_or_insert_with(|| Heart::new(now));
        if let Some(beat) = heart.beat(now, tip) {
            let beater = claim.beater.clone();
            let may_vote = self.machine.may_vote(now);
            let finalizes = self.chain.root_advancing;
            let sign = SignOfLife { beat, tip, may_vote, finalizes };
            port.errand(Errand::Beat { asked: now, deadline: self.auto.own_latency.call_deadline(), beater, sign });
        }
    }

    /// Leaves out the objections, which take longer to find.
    fn assumed_standing(&self) -> Standing {
        Standing { standing_by: self.machine.is_standing_by(), objection: None, is_unfit: self.auto.fitness.is_unfit }
    }

    fn standing(&self, port: &impl RolePort) -> (Standing, Candidate) {
        let candidate = port.candidate(None);
        let objection = self.machine.objection_to_itself(&candidate).or_else(|| self.lacks_key());
        (Standing { objection, ..self.assumed_standing() }, candidate)
    }

    /// Returns why this standby could not take over. `by_hand` describes it with the key that `set-identity` brings,
    /// which does not help a standby that is meant to take over by itself.
    pub fn takeover_objection(&self, by_hand: &Candidate, port: &impl RolePort) -> Option<String> {
        if self.machine.term().is_some() {
            None
        } else if self.auto.watchdog.is_some() {
            self.standing(port).0.objection
        } else {
            self.machine.objection_to_itself(by_hand)
        }
    }

    /// Nobody brings the identity's key with an automatic failover.
    fn lacks_key(&self) -> Option<String> {
        let identity = self.machine.identity()?;
        let said =
            || format!("the keypair of identity {identity} is not on this machine; add it with `authorized-voter add`");
        (!self.vault.knows_identity(&identity)).then(said)
    }

    /// Nothing without `--failover auto`.
    pub fn outlook(&self, now: Tick, port: &impl RolePort) -> Option<Outlook> {
        let dog = self.auto.watchdog.as_ref()?;
        let (standing, _) = self.standing(port);
        Some(Outlook {
            explained: dog.explain(now, &standing),
            promotions_left: dog.promotions_left(now),
            owner_silent_for: dog.silent_for(),
        })
    }

    /// Returns the presence record that this machine would write now.
    pub fn presence(&self, now: Tick, port: &impl RolePort) -> PresenceRecord {
        let (host, version) =
            self.auto.setup.as_ref().map(|setup| (setup.host.clone(), setup.version.clone())).unwrap_or_default();
        PresenceRecord {
            host,
            version,
            role: self.machine.role().to_string(),
            identity: self.vault.node().pubkey().to_string(),
            tip: self.chain.tip,
            caught_up: self.is_caught_up(),
            auto: self.outlook(now, port).map(|outlook| outlook.explained),
            at: port.wall_clock(),
            problems: self.auto.fitness.problems.clone(),
            is_unfit: self.auto.fitness.is_unfit,
            asks_for_handover: self.auto.fitness.asks_for_handover,
            tip_flags: self.auto.fitness.tip_flags.clone(),
            problem_kinds: self.auto.fitness.problem_kinds.clone(),
            objection: self.auto.fitness.objection.clone(),
            commit: self.auto.fitness.commit.clone(),
            started_at: self.auto.fitness.started_at,
            store_latency_ms: u64::try_from(self.auto.own_latency.usual().as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// Replay is at the cluster's tip, and the cluster goes on (or cannot without us).
    pub fn is_caught_up(&self) -> bool {
        let status = &self.chain;
        status.slots_behind <= self.machine.caught_up_slots_max() && (status.root_advancing || status.root_needs_us)
    }

    pub(super) fn auto_deadline(&self, now: Tick) -> Option<Tick> {
        self.auto.setup.as_ref()?;
        let heart = self.auto.heart.as_ref().map(Heart::next_deadline);
        let standing_by = self.machine.is_standing_by();
        let dog = self.auto.watchdog.as_ref().filter(|_| standing_by).map(|dog| dog.next_deadline(now));
        [heart, dog, Some(self.auto.presence_at)].into_iter().flatten().min()
    }
}
