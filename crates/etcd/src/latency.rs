//! Measures each etcd member's latency, so that the client prefers the fastest one and scales its timeouts to match.
//!
//! It times a linearizable read. Like a write, that needs etcd's leader and a quorum, so a member that is paused or cut
//! off cannot answer it. Measuring also keeps a connection open to every member, which saves the five round trips of
//! connecting when the client has to switch members.

use {
    crate::{kv::Core, member::Member, restore_detector::PROBE_KEY},
    etcd_client::{Txn, TxnOp},
    std::{
        sync::{Arc, Mutex, PoisonError},
        time::Duration,
    },
    tokio::{
        task::JoinSet,
        time::{self, Instant},
    },
};

/// The time of the next latency measurement of etcd's members.
pub(crate) struct Schedule(Mutex<Instant>);

impl Schedule {
    /// Schedules the first latency measurement after a delay, so that a short-lived CLI command never makes one.
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Instant::now() + FIRST_AFTER))
    }

    fn take_turn(&self) -> bool {
        let (mut next, now) = (self.0.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        let is_due = now >= *next;
        if is_due {
            *next = now + MEASURE_EVERY;
        }
        is_due
    }
}

impl Core {
    /// Starts measuring the latency of all etcd members in the background, if a measurement is due.
    pub(crate) fn measure_if_due(self: &Arc<Self>) {
        if self.members().len() > 1 && self.schedule.take_turn() {
            tokio::spawn(self.clone().measure_all());
        }
    }

    /// Returns how long a healthy etcd may take: 1.5 times the fastest member's latency, or zero if none is measured.
    pub(crate) fn expected_latency(&self) -> Duration {
        let fastest = self.members().iter().filter_map(|member| member.round_trips.usual()).min();
        fastest.unwrap_or_default() * 3 / 2
    }

    /// Returns true if a write took so long at `member` that another member would clearly have been faster.
    pub(crate) fn was_slow(&self, member: &Arc<Member>, took: Duration) -> bool {
        let members = self.members();
        let others = members.iter().filter(|other| !Arc::ptr_eq(other, member));
        let fastest = others.filter_map(|other| other.round_trips.usual()).min();
        took > self.options.hedge_after && fastest.is_some_and(|fastest| took > fastest * 2)
    }

    /// Measures every etcd member's latency, and prefers the first one that is about as fast as the fastest.
    async fn measure_all(self: Arc<Self>) {
        let mut measurements = JoinSet::new();
        let members = self.members();
        for member in members.iter() {
            let (core, member) = (self.clone(), member.clone());
            measurements.spawn(async move {
                let measured = time::timeout(MEASUREMENT_TIMEOUT, core.measure(&member)).await.ok().flatten();
                member.round_trips.record(measured);
                if measured.is_none() {
                    member.failed();
                }
            });
        }
        measurements.join_all().await;
        let healthy = members.iter().filter(|member| !member.is_suspect() && !member.is_slow());
        let measured: Vec<_> = healthy.filter_map(|member| Some((member, member.round_trips.usual()?))).collect();
        let Some(fastest) = measured.iter().map(|(_, took)| *took).min() else { return };
        if let Some((member, _)) = measured.iter().find(|(_, took)| *took <= fastest + fastest / 4 + NOISE) {
            self.prefer(member);
        }
    }

    async fn measure(&self, member: &Member) -> Option<Duration> {
        let session = member.session().await;
        session.ask_origin(&self.restore_detector).await.ok()?;
        let asked = Instant::now();
        session.client.clone().txn(Txn::new().and_then([TxnOp::get(PROBE_KEY, None)])).await.ok()?;
        Some(asked.elapsed())
    }
}

const FIRST_AFTER: Duration = Duration::from_millis(500);
const MEASURE_EVERY: Duration = Duration::from_secs(2);
/// The time limit of a latency measurement. The first one also connects, which takes seven round trips in all.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// The difference in latency below which two etcd members count as equally fast.
const NOISE: Duration = Duration::from_millis(10);
