//! Runs the watchdog against a model of an owner, a store and a chain with slots of 200 ms, in steps of 10 ms.

use {
    super::*,
    std::ops::Range,
    tandem_fence::{
        protocol::Versioned,
        records::{OwnerRecord, Record},
    },
};

const SLOT_MS: u64 = 200;
/// The hold-down is over by then.
const START: u64 = 20_000;
const NEVER: u64 = u64::MAX;

fn at(ms: u64) -> Tick {
    Tick::from_millis(ms)
}

struct Model {
    dog: Watchdog,
    standing: Standing,
    now: u64,
    call_ms: u64,
    /// How many slots after a block its vote shows up.
    vote_lag: Slot,
    /// The store answers nobody during this time.
    outage: Range<u64>,
    /// The owner writes no heartbeat during this time.
    silent: Range<u64>,
    stops_voting_at: u64,
    halts_at: u64,
    is_needed: bool,
    is_present: bool,
    is_unhealthy: bool,
    term: u64,
    release: Option<ReleaseCause>,
    sign: Revision,
    probe_sent_at: Option<u64>,
}

impl Model {
    /// Returns a model whose owner has been healthy until `START`.
    fn new(call_ms: u64, vote_lag: Slot) -> Self {
        let mut model = Self {
            dog: Watchdog::new(AutoConfig::of_priority(PRIORITY_MAX), at(0)),
            standing: Standing { standing_by: true, objection: None, is_unfit: false },
            now: 0,
            call_ms,
            vote_lag,
            outage: 0..0,
            silent: 0..0,
            stops_voting_at: NEVER,
            halts_at: NEVER,
            is_needed: false,
            is_present: true,
            is_unhealthy: false,
            term: 1,
            release: None,
            sign: 1,
            probe_sent_at: None,
        };
        model.dog.set_latency(Duration::from_millis(call_ms));
        assert_eq!(model.run(START), None);
        model
    }

    fn pulse(&self, is_probe: bool) -> Pulse {
        let (term, released, instance) = (self.term, self.release.is_some(), "01".repeat(16));
        let json = format!(
            r#"{{"term":{term},"instance":"{instance}","host":"alpha","version":"","standby_identity":"",
                "slot_at_claim":0,"released":{released},"preference":"primary"}}"#
        );
        let owner = OwnerRecord::decode(json.as_bytes()).unwrap();
        let (host, role) = ("alpha".into(), "ACTIVE".into());
        let presence = PresenceRecord { host, role, asks_for_handover: self.is_unhealthy, ..Default::default() };
        Pulse {
            owner: Some(Versioned { value: owner, mod_revision: 1 }),
            machines: self.is_present.then_some(presence).into_iter().collect(),
            newest_sign: self.sign,
            vote_revision: if is_probe { self.voted_until() / SLOT_MS * SLOT_MS } else { 0 },
            release_cause: self.release.filter(|_| is_probe),
            ..Pulse::default()
        }
    }

    fn voted_until(&self) -> u64 {
        self.now.min(self.stops_voting_at).min(self.halts_at)
    }

    /// Runs for at most `span` ms. Returns after how many the standby promoted itself, and why.
    fn run(&mut self, span: u64) -> Option<(u64, Trigger)> {
        let began = self.now;
        while self.now < began + span {
            self.now += 10;
            self.step();
            assert!(self.dog.next_deadline(at(self.now)) > at(self.now), "a deadline in the past would spin");
            if let Some((_, trigger)) = self.dog.decide(at(self.now), &self.standing) {
                return Some((self.now - began, trigger));
            }
        }
        None
    }

    fn step(&mut self) {
        let (ms, now) = (self.now, at(self.now));
        let is_up = !self.outage.contains(&ms);
        if is_up && ms.is_multiple_of(150) && !self.silent.contains(&ms) && self.release.is_none() {
            self.sign = ms;
            self.dog.sign(now, ms);
        }
        if is_up && ms.is_multiple_of(1_000) {
            self.dog.saw(now, &self.pulse(false));
        }
        let tip = ms.min(self.halts_at) / SLOT_MS;
        let vote = (self.voted_until() / SLOT_MS).min(tip.saturating_sub(self.vote_lag));
        self.dog.chain(now, tip, Some(vote), self.is_needed);
        let served_from = if ms >= self.outage.start { self.outage.end } else { 0 };
        match self.probe_sent_at {
            Some(sent) if ms >= sent.max(served_from) + self.call_ms => {
                self.dog.probed(at(sent), now, &self.pulse(true))
            }
            Some(sent) if ms >= sent + 200 + 2 * self.call_ms => self.dog.probe_failed(now),
            Some(_) => return,
            None => {}
        }
        self.probe_sent_at = self.dog.probe_due(now).map(|_| ms);
    }

    fn kill(&mut self) {
        (self.silent, self.stops_voting_at) = (self.now..NEVER, self.now);
    }

    /// Lets a healthy owner claim the next term, and waits out the hold-down.
    fn next_owner(&mut self) {
        (self.silent, self.stops_voting_at, self.release, self.is_unhealthy) = (0..0, NEVER, None, false);
        self.term += 1;
        self.dog.saw(at(self.now), &self.pulse(false));
        assert_eq!(self.run(START), None);
    }

    fn give_up(&mut self, cause: ReleaseCause) {
        self.release = Some(cause);
        self.dog.owner_is(at(self.now), Term(self.term), true, 1);
    }

    fn verdict(&self) -> Verdict {
        self.dog.verdict(at(self.now), &self.standing)
    }

    fn evidence(&self) -> String {
        self.dog.evidence(at(self.now), Trigger::Silent)
    }
}

#[test]
fn a_dead_owner_is_found_in_time_at_any_distance_however_late_its_votes_show() {
    for (call_ms, limit) in [(10, 800), (160, 1_200), (320, 1_850)] {
        for vote_lag in [0, 1, 8] {
            for phase in (0..600).step_by(50) {
                let mut model = Model::new(call_ms, vote_lag);
                model.run(phase);
                model.kill();
                let found = model.run(limit).map(|(_, trigger)| trigger);
                assert_eq!(found, Some(Trigger::Silent), "calls of {call_ms} ms, lag {vote_lag}, phase {phase}");
            }
        }
    }
}

#[test]
fn a_pause_of_the_store_is_not_the_owners_silence() {
    for call_ms in [10, 160, 320] {
        for pause in (500..=4_000).step_by(70) {
            let mut model = Model::new(call_ms, 8);
            model.outage = START..START + pause;
            // The owner loses one more call after the store is back, and casts no vote until then.
            let back_at = START + pause + 200 + 3 * call_ms;
            (model.silent, model.stops_voting_at) = (START..back_at, START);
            assert_eq!(model.run(pause + 10_000), None, "calls of {call_ms} ms, a pause of {pause} ms");
        }
    }
}

#[test]
fn an_owner_that_dies_during_a_pause_is_replaced_after_it() {
    let mut model = Model::new(10, 8);
    model.outage = START..START + 3_000;
    model.kill();
    assert_eq!((model.run(2_990), model.verdict()), (None, Verdict::StoreSilent));
    assert_eq!(model.run(1_000), None);
    assert!(model.run(300).is_some());
}

#[test]
fn an_owner_has_time_to_turn_from_a_dead_etcd_member_to_the_next() {
    for call_ms in [10, 160, 320] {
        let mut model = Model::new(call_ms, 8);
        (model.silent, model.stops_voting_at) = (START..START + 200 + 3 * call_ms, START);
        assert_eq!(model.run(10_000), None, "calls of {call_ms} ms");
    }
}

#[test]
fn votes_that_arrive_as_late_as_always_are_not_missing() {
    for vote_lag in [0, 1, 8] {
        let mut model = Model::new(10, vote_lag);
        model.silent = START..NEVER;
        assert_eq!((model.run(30_000), model.verdict()), (None, Verdict::VotesLand), "lag {vote_lag}");
        let mut model = Model::new(10, vote_lag);
        model.stops_voting_at = START;
        assert_eq!((model.run(30_000), model.verdict()), (None, Verdict::OwnerSpeaks), "lag {vote_lag}");
    }
}

#[test]
fn the_log_line_names_the_evidence_that_was_seen() {
    for (vote_lag, halts_at, evidence) in [
        (0, NEVER, "its vote for slot 101 has not shown up for"),
        (8, NEVER, "it has recorded no vote while the chain went from slot"),
        (8, START, "the chain has stood at slot 100 for"),
    ] {
        let mut model = Model::new(10, vote_lag);
        model.halts_at = halts_at;
        model.kill();
        assert!(model.run(1_000).is_some());
        assert!(model.evidence().contains(evidence), "{}", model.evidence());
    }
}

#[test]
fn in_a_halted_cluster_a_standby_takes_over_only_if_that_can_help() {
    for (is_needed, is_present, promotes) in [(false, true, false), (true, true, true), (false, false, true)] {
        let mut model = Model::new(10, 8);
        (model.halts_at, model.silent) = (START, START + 4_000..NEVER);
        (model.is_needed, model.is_present) = (is_needed, is_present);
        assert_eq!(model.run(30_000).is_some(), promotes, "needed: {is_needed}, present: {is_present}");
    }
}

#[test]
fn promotions_that_were_handed_back_do_not_use_up_the_budget() {
    let mut model = Model::new(10, 8);
    for _ in 0..5 {
        model.kill();
        assert!(model.run(1_000).is_some());
        model.dog.handed_back();
        model.next_owner();
    }
}

#[test]
fn the_budget_protects_only_an_owner_that_still_runs() {
    let mut model = Model::new(10, 8);
    for left in [2, 1, 0] {
        model.kill();
        assert!(model.run(1_000).is_some());
        assert_eq!(model.run(2_000), Some((2_000, Trigger::Silent)), "a failed attempt is repeated");
        assert_eq!(model.dog.promotions_left(at(model.now)), left);
        model.next_owner();
    }
    model.kill();
    assert_eq!((model.run(3_000), model.verdict()), (None, Verdict::BudgetSpent));
    assert_eq!(model.dog.promotions_left(at(model.now + 3_600_000)), 3);
    model.is_present = false;
    assert!(model.run(200).is_some());
}

#[test]
fn only_an_operators_release_holds_the_standby_back() {
    let after = |cause| {
        let mut model = Model::new(10, 8);
        model.give_up(cause);
        model.run(60_000).map(|(ms, trigger)| (ms / 1_000, trigger))
    };
    assert_eq!(after(ReleaseCause::Failure), Some((0, Trigger::Released)));
    assert_eq!(after(ReleaseCause::Failback), Some((3, Trigger::Released)));
    assert_eq!(after(ReleaseCause::Operator), None);
}

#[test]
fn the_hold_down_delays_a_node_that_gave_up_itself_and_not_its_successor() {
    let mut model = Model::new(10, 8);
    model.dog.owns(at(START), Term(1));
    model.give_up(ReleaseCause::Failure);
    assert_eq!(model.run(60_000), Some((10_000, Trigger::Released)));
    (model.term, model.release) = (2, None);
    assert_eq!((model.run(2_000), model.verdict()), (None, Verdict::HoldDown));
    model.give_up(ReleaseCause::Failure);
    assert!(model.run(200).is_some());
}

#[test]
fn an_unhealthy_owner_is_relieved_only_by_a_fit_standby_and_not_for_an_outage() {
    let mut model = Model::new(10, 8);
    (model.is_unhealthy, model.standing.is_unfit) = (true, true);
    assert_eq!((model.run(30_000), model.verdict()), (None, Verdict::BothUnfit));
    model.standing.is_unfit = false;
    assert_eq!(model.run(10), Some((10, Trigger::Unhealthy)));
    model.next_owner();
    (model.outage, model.is_unhealthy) = (model.now..model.now + 4_000, true);
    assert_eq!((model.run(20_000), model.verdict()), (None, Verdict::OwnerMayRecover));
    model.standing.is_unfit = true;
    model.kill();
    assert_eq!(model.run(1_000).map(|(_, trigger)| trigger), Some(Trigger::Silent), "unfit is better than dead");
}

#[test]
fn a_hold_or_an_objection_forbids_every_promotion() {
    let mut model = Model::new(10, 8);
    model.dog.hold(true);
    model.kill();
    assert_eq!((model.run(5_000), model.verdict()), (None, Verdict::Held));
    assert!(model.dog.silent_for() > Some(Duration::from_secs(4)));
    model.give_up(ReleaseCause::Failure);
    assert_eq!(model.run(5_000), None);
    model.dog.hold(false);
    model.standing.objection = Some("this node has not caught up".into());
    assert_eq!(model.dog.explain(at(model.now), &model.standing), "would not promote: this node has not caught up");
    model.standing = Standing { standing_by: false, objection: None, is_unfit: false };
    assert_eq!(model.verdict(), Verdict::NotStandingBy);
}

#[test]
fn a_lower_priority_waits_longer() {
    let [first, second] = [10, 9].map(|priority| AutoConfig::of_priority(priority).silence);
    assert_eq!((first, second), (Duration::from_millis(500), Duration::from_secs(1)));
}
