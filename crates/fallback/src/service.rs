//! Runs the service's loop. Each step asks agave, reads the store, and does the next thing that the stored phase calls
//! for. Safety depends on nothing that it keeps only in memory, so it may die at any moment.

mod give_back;
mod hand_over;
mod watch;

use {
    crate::{AgaveStatus, FallbackIo, outage::OutageTimer},
    std::time::Duration,
    tandem_coordination::{
        activity::PairActivity,
        directives::Directives,
        fallback::{AgaveProcess, Direction, FallbackSeal, FallbackState, FallbackStatus, Phase},
    },
    tandem_tower_storage::{ClaimError, ClaimRequest, StoreSnapshot, VoteStore},
    tandem_types::{MonoTime, Slot},
};

#[derive(Clone, Debug)]
pub struct Settings {
    /// The machine's name in the verdict and the audit log.
    pub host: String,
    /// An id of the machine and agave's ledger folder that survives restarts.
    pub machine: String,
    /// How long the cluster must go on without the identity's votes before agave takes over.
    pub takeover_after: Duration,
    /// How long `validator exit` forbids a takeover, or `None` if it does until a validator has claimed again.
    pub after_exit: Option<Duration>,
}

/// The fallback service. Only one may run beside each agave.
pub struct Service {
    settings: Settings,
    store: VoteStore,
    status: FallbackStatus,
    /// The store's seal at the last successful read.
    seal: Option<FallbackSeal>,
    /// The Tandem machines' state, which is read whenever the status is published.
    pair: PairActivity,
    published_at: Option<MonoTime>,
    /// The shred version of the last Tandem machine that had caught up.
    pair_shred_version: Option<u16>,
    outage: OutageTimer,
    /// Each of these is a value with the time since which it has not changed.
    tip: Since<Slot>,
    block_height: Since<u64>,
    heartbeat: Since<u64>,
    exit: Since<Option<u64>>,
    request: Since<Option<Direction>>,
    /// A restarted agave, and its tip when it had first caught up.
    restarted: Option<(AgaveProcess, Slot)>,
    /// The agave process that has answered this return's request to step down.
    stepped_down: Option<AgaveProcess>,
    stop: Option<give_back::Stop>,
    /// The agave process that was seen to lose the identity, in case it ends before the store can record that.
    silenced: Option<AgaveProcess>,
}

/// The inputs of one step. agave was asked before the store was read.
struct View {
    now: MonoTime,
    agave: Result<AgaveStatus, String>,
    snapshot: StoreSnapshot,
    directives: Directives,
}

/// The result of a step that has met no obstacle: what the service is doing, and when it goes on.
struct Progress(String, Duration);

/// The result of a step. An error is an objection for the operator.
type Outcome = Result<Progress, String>;

impl Service {
    /// Creates the service. `store` must have been opened with the vote account.
    pub fn new(settings: Settings, store: VoteStore) -> Self {
        let (host, version) = (settings.host.clone(), env!("CARGO_PKG_VERSION").to_owned());
        Self {
            status: FallbackStatus { host, version, is_running: true, ..FallbackStatus::default() },
            settings,
            store,
            seal: None,
            pair: PairActivity::default(),
            published_at: None,
            pair_shred_version: None,
            outage: OutageTimer::default(),
            tip: Since(None),
            block_height: Since(None),
            heartbeat: Since(None),
            exit: Since(None),
            request: Since(None),
            restarted: None,
            stepped_down: None,
            stop: None,
            silenced: None,
        }
    }

    /// Returns the status after the last step, and the seal that the store had then.
    pub fn status(&self) -> (&FallbackStatus, Option<&FallbackSeal>) {
        (&self.status, self.seal.as_ref())
    }

    /// Takes one step, and returns the pause before the next.
    pub fn step(&mut self, io: &mut impl FallbackIo) -> Duration {
        let outcome = self.look(io).and_then(|view| self.act(io, &view));
        let objection = outcome.as_ref().err().cloned();
        let Progress(activity, pause) = outcome.unwrap_or_else(|_| Progress("it cannot act".into(), SLOW));
        let cause = |text: &Option<String>| text.as_ref().map(|it| it.replace(|it: char| it.is_ascii_digit(), ""));
        match &objection {
            Some(text) if cause(&objection) != cause(&self.status.objection) => tracing::warn!("{text}"),
            None if activity != self.status.activity => tracing::info!("{activity}"),
            _ => {}
        }
        (self.status.activity, self.status.objection, self.status.at) = (activity, objection, io.wall_clock());
        // In the middle of a move, a write of the status would lengthen the pause.
        let interval = if pause < SLOW { 3 * PUBLISH_EVERY } else { PUBLISH_EVERY };
        if self.published_at.is_none_or(|at| io.now().since(at) >= interval) {
            let pair = self.store.publish_fallback(&self.status);
            (self.published_at, self.pair) = (pair.is_ok().then(|| io.now()), pair.unwrap_or_default());
            let announced = self.pair.machines.iter().filter(|it| it.caught_up).find_map(|it| it.shred_version);
            self.pair_shred_version = announced.or(self.pair_shred_version);
        }
        pause
    }

    fn look(&mut self, io: &mut impl FallbackIo) -> Result<View, String> {
        let agave = self.ask_agave(io);
        let snapshot = self.store.read().map_err(|error| match self.store.quarantine() {
            Some(reason) => {
                format!("the vote store is not trusted ({reason}); restart this service once the pair votes")
            }
            None => error.to_string(),
        })?;
        let directives = snapshot.directives.clone()?;
        self.seal.clone_from(&directives.fallback.seal);
        Ok(View { now: io.now(), agave, snapshot, directives })
    }

    fn ask_agave(&mut self, io: &mut impl FallbackIo) -> Result<AgaveStatus, String> {
        let agave = io.agave().map(|agave| {
            self.tip.lasted(agave.tip, io.now());
            if self.seal.as_ref().is_some_and(|seal| seal.process == Some(agave.process)) {
                self.silenced = (!agave.has_identity).then_some(agave.process);
            }
            AgaveStatus { slots_behind: agave.slots_behind.max(self.pair_tip().saturating_sub(agave.tip)), ..agave }
        });
        let (status, seen) = (&mut self.status, agave.as_ref().ok());
        (status.tip, status.slots_behind) = seen.map(|agave| (agave.tip, agave.slots_behind)).unzip();
        status.agave_version = seen.map(|agave| agave.version.clone());
        status.has_identity = seen.is_some_and(|agave| agave.has_identity);
        status.are_votes_landing = seen.is_some_and(AgaveStatus::are_votes_landing);
        agave
    }

    fn act(&mut self, io: &mut impl FallbackIo, view: &View) -> Outcome {
        let FallbackState { request, seal } = &view.directives.fallback;
        let direction = request.as_ref().map(|request| request.direction);
        if seal.as_ref().is_none_or(|seal| seal.phase != Phase::Returning) {
            (self.stepped_down, self.stop) = (None, None);
        }
        let has_expired = self.request.lasted(direction, view.now) >= crate::operator::REQUEST_TIME_MAX;
        match seal {
            _ if self.status.activity.is_empty() => waiting("starting", Duration::ZERO),
            _ if self.published_at.is_none() => Err("the vote store accepts no writes; check etcd".into()),
            Some(seal) if seal.machine != self.settings.machine => Err(FOREIGN_SEAL.into()),
            // The command may have been interrupted, and nobody expects its effect any more.
            _ if direction.is_some() && has_expired => self.store_seal(view, seal.clone(), "a request has expired"),
            None => self.watch(io, view),
            Some(seal) if seal.phase == Phase::Returning => self.give_back(io, view, seal),
            Some(seal) if direction == Some(Direction::Return) => self.begin_return(io, view, seal),
            Some(seal) => self.hand_over(io, view, seal),
        }
    }

    /// Stores the next phase, and so ends any request.
    fn store_seal(&mut self, view: &View, seal: Option<FallbackSeal>, activity: &str) -> Outcome {
        written(self.store.update_fallback(&view.snapshot, FallbackState { request: None, seal }), activity)
    }

    fn claim_request(&self, io: &mut impl FallbackIo, view: &View, reason: String) -> ClaimRequest {
        let (host, tip) = (format!("agave on {}", self.settings.host), self.status.tip.unwrap_or(self.pair_tip()));
        let request = ClaimRequest::of_fallback(&view.snapshot, &host, tip, reason, io.wall_clock());
        ClaimRequest { version: self.status.agave_version.clone().unwrap_or_default(), ..request }
    }

    /// Returns the newest slot that a Tandem machine has published, or 0 if none has caught up.
    fn pair_tip(&self) -> Slot {
        self.pair.machines.iter().filter(|machine| machine.caught_up).map(|machine| machine.tip).max().unwrap_or(0)
    }

    /// Returns true if agave's identity may change now. It asks again, because a call to the store can take seconds.
    fn may_switch_now(&mut self, io: &mut impl FallbackIo) -> Result<bool, String> {
        let agave = self.ask_agave(io)?;
        Ok(self.is_between_windows(&agave, SWITCH_GAP_SLOTS, io.now()))
    }

    /// Returns true if the identity's next leader window is more than `slots` away. agave 4.4.0 notices a new identity
    /// up to a second late in its block creation loop, and panics if a window begins meanwhile.
    fn is_between_windows(&mut self, agave: &AgaveStatus, slots: u64, now: MonoTime) -> bool {
        // While other leaders are skipped, the cluster is further than the tip shows. In a halt it is not.
        let age = self.tip.lasted(agave.tip, now);
        agave.is_idle_for(slots) && !(TIP_AGE_MAX..HALTED_AFTER).contains(&age)
    }
}

/// Turns the result of a write into a step's outcome. A write that has lost a race is decided again.
fn written(result: Result<(), ClaimError>, activity: &str) -> Outcome {
    match result {
        Ok(()) => Ok(Progress(activity.into(), Duration::ZERO)),
        Err(ClaimError::Refused(_)) => Ok(Progress("the vote store has changed meanwhile".into(), FAST)),
        Err(error) => Err(error.to_string()),
    }
}

fn waiting(activity: &str, pause: Duration) -> Outcome {
    Ok(Progress(activity.into(), pause))
}

struct Since<T>(Option<(T, MonoTime)>);

impl<T: PartialEq> Since<T> {
    /// Notes the current value, and returns for how long it has been the same.
    fn lasted(&mut self, value: T, now: MonoTime) -> Duration {
        self.0.take_if(|(known, _)| *known != value);
        now.since(self.0.get_or_insert((value, now)).1)
    }
}

const AWAITS_GAP: &str = "waiting for a gap between the identity's leader windows";
/// The objection of a service that cannot return the identity, because the seal is not its own.
pub const FOREIGN_SEAL: &str = "the vote store is sealed for another agave, or the seal's details are lost; stop every \
    agave that may have the identity, and run `validator pair return --agave-stays-off`";

/// The pauses between steps while nothing happens, and during a move.
const SLOW: Duration = Duration::from_millis(200);
const FAST: Duration = Duration::from_millis(30);
const PUBLISH_EVERY: Duration = Duration::from_secs(1);
const TIP_AGE_MAX: Duration = Duration::from_millis(500);
const HALTED_AFTER: Duration = Duration::from_secs(5);
/// agave's identity changes only this many slots before a leader window, which is 1.5 s and the age of the tip.
const SWITCH_GAP_SLOTS: u64 = 10;
/// A planned move begins only this many slots before a leader window, so that the other client is ready to lead it.
const PLANNED_GAP_SLOTS: u64 = 20;
