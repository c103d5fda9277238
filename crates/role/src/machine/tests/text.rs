//! Cases as text: one event a line, and after `=>` exactly the effects it must have.

mod effects;
mod node;
mod words;

use {
    crate::{
        event::{Effect, Event, NodeIdentity, ReadId, RefusalKind, RequestId, SetIdentity, StoreCall},
        machine::Machine,
        policy::Reason,
    },
    effects::{report_text, slot, text},
    node::machine,
    std::{collections::BTreeSet, time::Duration},
    tandem_coordination::intent::IntentRecord,
    tandem_fence::records::ReleaseCause,
    tandem_monitor::{
        chain::{Candidate, ChainStatus, LeaderSchedule, OwnerHeartbeat},
        observation::{Condition, Observation},
    },
    tandem_types::{InstanceId, MonoTime, Pubkey, Term},
    words::Words,
};

const ME: InstanceId = InstanceId([1; 16]);

fn identity() -> Pubkey {
    Pubkey::new_from_array([7; 32])
}

fn standby() -> Pubkey {
    Pubkey::new_from_array([8; 32])
}

fn other_key() -> Pubkey {
    Pubkey::new_from_array([9; 32])
}

/// Runs a case. Lines: `event words key=value … => effect; effect`. No `=>` means no effects.
pub fn check(case: &str) {
    let mut harness = Harness::default();
    for (number, line) in case.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (event, expected) = line.split_once("=>").unwrap_or((line, ""));
        let effects = harness.step(event.trim());
        assert_eq!(effects, expected.trim(), "line {number}: `{line}`\nmachine: {:#?}", harness.machine);
    }
}

#[derive(Default)]
struct Harness {
    machine: Option<Machine>,
    now: MonoTime,
    read: ReadId,
    requests: u64,
    opens_by_hand: bool,
    oracle: Oracle,
}

/// The checker of the invariants that must hold after any sequence of events.
#[derive(Default)]
struct Oracle {
    unlocked: bool,
    /// Claimed, and not locked since.
    claimed: Option<Term>,
    claim_asked: bool,
    answered: BTreeSet<RequestId>,
    ended: bool,
    cause: Option<ReleaseCause>,
}

impl Oracle {
    fn judge(&mut self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::Unlock { term, .. } => {
                    assert!(!self.unlocked && !self.ended, "ORACLE unlocked twice");
                    assert_eq!(self.claimed, Some(*term), "ORACLE unlocked without a claim");
                    self.unlocked = true;
                }
                Effect::Lock => (self.unlocked, self.claimed) = (false, None),
                Effect::Release { reason, .. } => {
                    assert!(!self.unlocked, "ORACLE given back before it was locked");
                    self.cause = Some(legacy::parse_label(reason).0);
                }
                Effect::Claim { .. } => {
                    assert!(!self.unlocked, "ORACLE claimed while active");
                    self.claim_asked = true;
                }
                Effect::SwitchNodeIdentity(NodeIdentity::Active(_)) => {}
                Effect::SwitchNodeIdentity(NodeIdentity::Standby | NodeIdentity::StandbyAs(_)) => {
                    assert!(!self.unlocked, "ORACLE another key speaks while this one signs");
                }
                Effect::Exit { .. } => {
                    assert!(!self.unlocked && !self.ended, "ORACLE exit while unlocked, or twice");
                    self.ended = true;
                }
                Effect::Reply { request, outcome } => {
                    let message = outcome.as_ref().err().map(|refused| refused.reason.as_str()).unwrap_or_default();
                    assert!(
                        !message.contains(&u64::MAX.to_string()),
                        "ORACLE a number that means `unknown` is told: {message}"
                    );
                    assert!(self.answered.insert(*request), "ORACLE answered twice");
                }
                Effect::OpenStore { .. } => assert_eq!(self.claimed, None, "ORACLE a store is left while it is owned"),
                Effect::ReadStore { .. }
                | Effect::WriteIntent { .. }
                | Effect::Adopt { .. }
                | Effect::HaltLead { .. }
                | Effect::HaltVote
                | Effect::Reannounce
                | Effect::Alarm { .. }
                | Effect::Log(_) => {}
            }
        }
    }
}

/// Runs lines without expectations, under the oracle alone. Returns whether the node was ever active.
pub fn run(lines: &[&str]) -> bool {
    let mut harness = Harness::default();
    let mut active = false;
    for line in lines {
        // A time is a step here, so that lines can come in any order.
        let stepped = line.strip_prefix("after ").map(|ms| {
            let ms: u64 = ms.parse().expect("milliseconds");
            format!("at {}", harness.now.as_millis() + ms)
        });
        harness.step(stepped.as_deref().unwrap_or(line));
        active |= harness.oracle.unlocked;
    }
    active
}

impl Harness {
    fn step(&mut self, line: &str) -> String {
        let (name, words) = Words::of(line);
        if name == "node" {
            self.machine = Some(machine(&words));
            self.opens_by_hand = words.has("opens-by-hand");
            return String::new();
        }
        if let (Some(machine), "latency") = (&mut self.machine, name) {
            machine.set_store_latency(Duration::from_millis(words.number("ms").expect("milliseconds")));
            return String::new();
        }
        if name == "report" {
            let machine = self.machine.as_ref().expect("the first line makes the node");
            return machine.last_takeover().map_or("none".into(), report_text);
        }
        if let Some(seen) = self.inspect(name, &words) {
            return seen;
        }
        let event = self.event(name, &words);
        let mut effects = self.handle(event);
        // Which store is open matters to few cases; in the others it opens by itself.
        while let Some(at) = effects.iter().position(|effect| matches!(effect, Effect::OpenStore { .. })) {
            let Effect::OpenStore { identity } = effects[at] else { break };
            if self.opens_by_hand {
                break;
            }
            self.oracle.judge(&effects[at..=at]);
            effects.remove(at);
            effects.extend(self.handle(Event::StoreOpened { identity }));
        }
        if let Some(Effect::ReadStore { read }) =
            effects.iter().rfind(|effect| matches!(effect, Effect::ReadStore { .. }))
        {
            self.read = *read;
        }
        self.oracle.judge(&effects);
        let seems_dead = self.oracle.unlocked && self.machine.as_ref().is_some_and(|it| !it.may_vote(self.now));
        assert!(!seems_dead, "ORACLE an owner that can still sign tells the standby that it cannot");
        effects.iter().map(text).collect::<Vec<_>>().join("; ")
    }

    /// Questions that change nothing.
    fn inspect(&self, name: &str, words: &Words) -> Option<String> {
        let machine = self.machine.as_ref().expect("the first line makes the node");
        match name {
            "cause" => Some(format!("{:?}", self.oracle.cause.expect("the identity was released"))),
            "plan" => {
                let known_vote = words.number("known-before").or(machine.recovery().newest_vote());
                let plan = machine.plan(&identity(), &candidate(words), &words.facts(), known_vote);
                let refused = plan.refused.iter().map(|(kind, _, _)| format!(", refused {kind:?}"));
                Some(format!("{} steps{}", plan.steps.len(), refused.collect::<String>()))
            }
            "recover" => {
                let known = machine.recovery();
                let [seen, chain, gossip, safe] =
                    [known.seen_in_store, known.chain, known.gossip, known.safe_from].map(slot);
                if let Some(slot) = words.number("accept") {
                    let given_up = |until| format!("accepted, and all up to {until} given up");
                    return Some(known.accepts(slot).map_or_else(|_| "not accepted".into(), given_up));
                }
                if let Some(slot) = words.number("last") {
                    return Some(
                        known.check_last_vote(slot).map_or_else(|_| "not believed".into(), |()| "believed".into()),
                    );
                }
                let since = known.voted_since.map_or(String::new(), |slot| format!(", voted since {slot}"));
                Some(format!("seen {seen}, chain {chain}, gossip {gossip}, safe from {safe}{since}"))
            }
            _ => None,
        }
    }

    fn handle(&mut self, event: Event) -> Vec<Effect> {
        let machine = self.machine.as_mut().expect("the first line makes the node");
        let mut effects = Vec::new();
        machine.handle(self.now, event, &mut effects);
        let deadline = machine.next_deadline();
        assert!(deadline.is_none_or(|at| at > self.now), "a deadline that has passed would spin: {machine:#?}");
        effects
    }

    fn event(&mut self, name: &str, words: &Words) -> Event {
        if name == "claimed" && std::mem::take(&mut self.oracle.claim_asked) {
            self.oracle.claimed = words.number("term").map(Term);
        }
        match name {
            "at" => {
                let ms: u64 = words.flags[0].parse().expect("milliseconds");
                let at = MonoTime::from_millis(ms);
                assert!(at >= self.now, "time goes on");
                self.now = at;
                Event::Timer
            }
            "chain" => Event::Chain(ChainStatus {
                schedule: LeaderSchedule { own_slots: 0, slot_time: Duration::from_millis(200) },
                tip: words.number("tip").unwrap_or(0),
                slots_behind: if words.has("silent") { u64::MAX } else { words.number("behind").unwrap_or(0) },
                is_silent: words.has("silent"),
                is_deaf: false,
                begins: words.has("begins"),
                under_alpenglow: words.has("alpenglow"),
                arrives: words.has("arrives"),
                is_indispensable: words.has("indispensable"),
                root_advancing: !words.has("stuck") && !words.has("needs-us"),
                stands_still: (words.has("stuck") || words.has("needs-us")) && !words.has("arrives"),
                is_halted: words.has("halted"),
                root_needs_us: words.has("needs-us"),
                own_vote_on_chain: words.number("vote"),
                own_vote_in_gossip: words.number("gossip"),
                own_block: words.number("own-block"),
                awaits_others: words.has("awaits-others"),
                last_vote_replayed: words.has("replayed"),
                candidate: candidate(words),
                owner: words.number("owner-at").map(|tip| OwnerHeartbeat {
                    term: Term(words.number("term").unwrap_or(1)),
                    tip,
                    finalizes: words.has("finalizes"),
                }),
            }),
            "store" => Event::StoreRead { read: self.read, facts: Box::new(words.facts()) },
            "stale-store" => Event::StoreRead { read: ReadId(0), facts: Box::new(words.facts()) },
            "unavailable" => Event::StoreUnavailable { call: StoreCall::Read(self.read), reason: "refused".into() },
            "intent-unavailable" => Event::StoreUnavailable { call: StoreCall::Intent, reason: "refused".into() },
            "claim-unavailable" => Event::StoreUnavailable { call: StoreCall::Claim, reason: "refused".into() },
            "store-quarantined" => Event::StoreQuarantined { reason: "went back in time".into() },
            "override" => Event::StoreRecovered { tower_forgotten: words.has("tower-forgotten") },
            "opened" => Event::StoreOpened { identity: if words.has("another") { other_key() } else { identity() } },
            "not-opened" => Event::StoreNotOpened {
                identity: if words.has("another") { other_key() } else { identity() },
                kind: RefusalKind::WrongStore,
                reason: "of another identity".into(),
            },
            "owner-changed" => Event::OwnerChanged(words.owner().map(Box::new)),
            "intent" => {
                let (deadline_ms, term) = (words.number("deadline").unwrap_or(2000), words.number("term").unwrap_or(1));
                let reason = match (words.has("unhealthy"), words.has("failback")) {
                    (true, _) => Reason::OwnerUnhealthy.text(),
                    (false, true) => "restart",
                    (false, false) => "set-identity",
                };
                let intent = intent(words.has("mine"), deadline_ms, term);
                Event::IntentSeen(Box::new(IntentRecord { reason: reason.into(), ..intent }))
            }
            "intent-written" => Event::IntentWritten,
            "set-identity" => {
                self.requests += 1;
                let key = if words.has("junk") {
                    other_key()
                } else if words.has("own-standby") {
                    standby()
                } else {
                    identity()
                };
                Event::SetIdentity(SetIdentity {
                    request: RequestId(self.requests),
                    identity: key,
                    require_tower: words.has("require-tower"),
                    may_adopt: words.has("may-adopt"),
                    candidate: candidate(words),
                })
            }
            "promote" => {
                let term = Term(words.number("term").expect("a term"));
                let condition = if words.has("unhealthy") { Condition::LosesVotes } else { Condition::Dead };
                let observed =
                    Observation { last_heartbeat: words.number("beat"), ..Observation::example(term, condition) };
                let reason = if words.has("unhealthy") { Reason::OwnerUnhealthy } else { Reason::OwnerSilent };
                Event::Promote { reason, observed, candidate: candidate(words) }
            }
            "claimed" => Event::ClaimDone(Box::new(ClaimFacts {
                term: Term(words.number("term").expect("a term")),
                has_record: words.facts().has_record,
                last_vote: words.facts().last_vote,
                watermark: words.number("w"),
            })),
            "claim-refused" => Event::ClaimRefused(Box::new(words.facts())),
            "claim-unresolved" => Event::ClaimUnresolved { reason: "timed out".into() },
            "adopted" => Event::TowerAdopted {
                last_vote: words.number("vote"),
                last_vote_replayed: words.has("replayed"),
                free_from: words.number("free").unwrap_or(0),
            },
            "tower-bad" => Event::TowerQuarantined { reason: "older".into(), safe_from: Some(99) },
            "speaking" => Event::NodeIdentitySwitched(match words.flags[0] {
                "identity" => NodeIdentity::Active(identity()),
                "junk" => NodeIdentity::StandbyAs(other_key()),
                _ => NodeIdentity::Standby,
            }),
            "recorded" => Event::Recorded { slot: words.number("slot").expect("a slot") },
            "vote-out" => Event::VoteReleased,
            "vote-not-out" => Event::VoteUnreleased { reason: "no key".into() },
            "fenced" => Event::RecordFenced { by: "term 9 belongs to beta".into() },
            "record-timeout" => Event::RecordTimeout { reason: "5 s".into() },
            "leader-slot-done" => Event::LeaderSlotDone,
            "votes-settled" => Event::VotesSettled { last_claimed: words.number("claimed") },
            "released" => Event::Released,
            "release-failed" => Event::ReleaseFailed { reason: "refused".into() },
            "seen-elsewhere" => Event::SeenElsewhere { alive: words.has("alive") },
            "vote-elsewhere" => Event::VoteElsewhere {
                slot: words.number("slot").expect("a slot"),
                voter_stopped: words.has("voter-stopped"),
            },
            "shutdown" => Event::Shutdown,
            "give-up" => Event::GiveUp { reason: "SIGPWR".into() },
            "cannot-follow" => Event::CannotFollow { reason: "Alpenglow".into() },
            other => panic!("unknown event `{other}`"),
        }
    }
}

fn intent(mine: bool, deadline_ms: u64, term: u64) -> IntentRecord {
    IntentRecord {
        from: "alpha".into(),
        to: "beta".into(),
        instance: if mine { ME } else { InstanceId([3; 16]) },
        deadline_ms,
        reason: "set-identity".into(),
        term_seen: Term(term),
    }
}

fn candidate(words: &Words) -> Candidate {
    Candidate {
        vote_account: Some(Pubkey::new_from_array([6; 32])),
        root: words.number("root").unwrap_or(0),
        vote_account_node: match words.values.get("account-of") {
            Some(&"another") => Some(other_key()),
            Some(_) | None => (!words.has("no-vote-account")).then(identity),
        },
        node_at_tip: match words.values.get("tip-of") {
            Some(&"another") => Some(other_key()),
            Some(&"standby") => Some(standby()),
            Some(_) | None => Some(identity()),
        },
        authorized_voter_held: !words.has("no-voter"),
        voter_held_until: words.number("voter-until"),
    }
}
