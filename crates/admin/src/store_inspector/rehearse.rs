//! `failover rehearse`: runs the real handover code against the real etcd, under a throwaway identity.
//! Each round has a planned handover and a forced takeover, after which the former owner tries to write.

use {
    super::{
        LIMITS, StoreInspector, failure,
        report::{Percentiles, RehearsalReport},
    },
    std::{
        collections::BTreeMap,
        time::{Duration, Instant},
    },
    tandem_coordination::intent::IntentRecord,
    tandem_env::{
        exit::{Failure, Status},
        random_instance_id, wall_clock,
    },
    tandem_fence::{
        error::RecordError,
        records::Preference,
        tower::{
            TowerSigner,
            decision::{Tower, TowerVoteDecision, TowerVoteKind},
        },
    },
    tandem_tower_storage::{ClaimError, ClaimRequest, SystemRetryClock, VoteStore, VoteStoreConfig},
    tandem_types::{Hash, Keypair, Pubkey, Signature, Signer, Slot, Term},
    tandem_wire::tower_file::SavedTower,
};

/// Runs practice handovers, and reports each phase's latency and whether etcd always refused the replaced machine.
pub fn rehearse(inspector: &StoreInspector, rounds: u32) -> Result<RehearsalReport, Failure> {
    let mut clock = PhaseTimings::default();
    let mut fenced_every_time = true;
    for _ in 0..rounds {
        // Each round has a new key, so the leftovers of an interrupted rehearsal do not interfere.
        let shadow = DummyIdentity(Keypair::new());
        let mut ours = open(inspector, &shadow)?;
        let fenced = round(&shadow, &mut ours, open(inspector, &shadow)?, &mut clock);
        let forgotten = ours.forget_rehearsal(LAST_TERM).map_err(failure);
        fenced_every_time &= fenced?;
        forgotten?;
    }
    let peers = inspector.view()?.machines.into_iter().filter(|machine| machine.host != inspector.host).collect();
    Ok(RehearsalReport { rounds, fenced_every_time, phases_ms: clock.percentiles(), peers })
}

fn open(inspector: &StoreInspector, shadow: &DummyIdentity) -> Result<VoteStore, Failure> {
    let opening = VoteStoreConfig {
        genesis_hash: inspector.genesis_hash,
        identity: inspector.identity()?,
        vote_account: None,
        instance: random_instance_id(),
        limits: LIMITS,
    };
    let store = VoteStore::open(Box::new(inspector.kv.clone()), Box::new(SystemRetryClock::start()), opening);
    Ok(store.rehearsal(shadow.0.pubkey()))
}

/// Rehearses a handover and a forced takeover. Returns whether etcd refused the replaced machine's next write.
fn round(
    shadow: &DummyIdentity,
    ours: &mut VoteStore,
    mut theirs: VoteStore,
    clock: &mut PhaseTimings,
) -> Result<bool, Failure> {
    claim(ours, "first", clock)?;
    let _nobody_to_send_it_to =
        clock.lap("record a vote", || ours.record(shadow.vote(&[(1, 1)]), shadow)).map_err(recorded)?;
    let _nothing_to_lead = clock.lap("claim a leader slot", || ours.claim_leader_slot(1)).map_err(recorded)?;
    let seen = clock.lap("read", || theirs.read()).map_err(failure)?;
    let intent = IntentRecord {
        from: "first".into(),
        to: "second".into(),
        instance: random_instance_id(),
        deadline_ms: 0,
        reason: "rehearsal".into(),
        term_seen: Term(1),
    };
    clock.lap("write the intent", || theirs.write_intent(seen.owner_revision, intent)).map_err(failure)?;
    clock.lap("release", || ours.release(wall_clock())).map_err(failure)?;
    claim(&mut theirs, "second", clock)?;
    let _nobody_to_send_it_to =
        clock.lap("record a vote", || theirs.record(shadow.vote(&[(1, 2), (2, 1)]), shadow)).map_err(recorded)?;
    claim(ours, "first again, by force", clock)?;
    let deposed = theirs.record(shadow.vote(&[(1, 3), (2, 2), (3, 1)]), shadow);
    Ok(matches!(deposed, Err(RecordError::Fenced { .. })))
}

fn claim(store: &mut VoteStore, host: &str, clock: &mut PhaseTimings) -> Result<(), Failure> {
    let seen = clock.lap("read", || store.read()).map_err(failure)?;
    let request = ClaimRequest {
        owner_revision: seen.owner_revision,
        term_seen: seen.owner.as_ref().map_or(Term(0), |owner| owner.term),
        previous_host: seen.owner.map(|owner| owner.host),
        host: host.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        standby_identity: String::new(),
        preference: Preference::Secondary,
        slot_at_claim: 0,
        reason: "rehearsal".into(),
        claimed_at: wall_clock(),
        require_tower: false,
        options: Default::default(),
    };
    clock.lap("claim", || store.claim(request)).map(drop).map_err(|error| match error {
        ClaimError::Unavailable { .. } | ClaimError::Unresolved { .. } => Failure::caused(Status::StoreLost, &error),
        ClaimError::Refused(_)
        | ClaimError::TowerMissing { .. }
        | ClaimError::Sealed
        | ClaimError::WithAgave
        | ClaimError::DirectivesUnreadable { .. }
        | ClaimError::Quarantined { .. } => Failure::caused(Status::Failed, &error),
    })
}

fn recorded(error: RecordError) -> Failure {
    let status = if matches!(error, RecordError::StoreLost { .. }) { Status::StoreLost } else { Status::Failed };
    Failure::caused(status, &error)
}

/// A throwaway validator identity for one `failover rehearse`.
struct DummyIdentity(Keypair);

impl DummyIdentity {
    fn vote(&self, votes: &[(Slot, u32)]) -> TowerVoteDecision {
        TowerVoteDecision {
            identity: self.0.pubkey(),
            vote_account: Pubkey::default(),
            kind: TowerVoteKind::Vote,
            slot: votes.last().map_or(0, |(slot, _)| *slot),
            hash: Hash::new_from_array([1; 32]),
            block_id: Hash::default(),
            tower: Tower { votes: votes.to_vec(), root: None },
            timestamp: None,
            recent_blockhash: Hash::default(),
            switch: false,
        }
    }
}

impl TowerSigner for DummyIdentity {
    fn identity(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign_tower(&self, tower: &SavedTower) -> Option<Signature> {
        Some(self.0.sign_message(&tower.signable_bytes()))
    }
}

#[derive(Default)]
struct PhaseTimings(BTreeMap<String, Vec<Duration>>);

impl PhaseTimings {
    fn lap<T>(&mut self, phase: &str, call: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let answer = call();
        self.0.entry(phase.to_owned()).or_default().push(started.elapsed());
        answer
    }

    fn percentiles(self) -> BTreeMap<String, Percentiles> {
        let of = |mut spans: Vec<Duration>| {
            spans.sort_unstable();
            let at = |percent: usize| {
                let rank = (spans.len() * percent).div_ceil(100).saturating_sub(1);
                spans.get(rank).map_or(0.0, |span| (span.as_secs_f64() * 1e6).round() / 1e3)
            };
            Percentiles { p50: at(50), p99: at(99), max: at(100) }
        };
        self.0.into_iter().map(|(phase, spans)| (phase, of(spans))).collect()
    }
}

/// The final value of the vote store's claim counter in a `failover rehearse` round, which claims the identity 3 times.
const LAST_TERM: Term = Term(3);
