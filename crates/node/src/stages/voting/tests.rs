//! Tests that a vote is recorded, signed and sent in that order, and never after losing the identity or vote store.

mod release;
mod votes;

use {
    super::*,
    crate::{
        stages::testing::{
            VOTE, World, leader, port, received, settle,
            store::{TestKv, TestLastSeen, VotePath},
            world,
        },
        topology::Readers,
    },
    std::{sync::Arc, time::Duration},
    tandem_audit::{RecordKind, read_log},
    tandem_env::exit::Status,
    tandem_failover::{
        Durability, LastSeenStorage, OpenStore, OwnerInfo, VoteRequestId,
        inputs::{RecoveryOverride, StoreCommand},
    },
    tandem_fence::{client::Limits, records::Preference},
    tandem_role::event::{ReadId, RefusalKind},
    tandem_tower_storage::{FileKv, SystemRetryClock, VoteStore, VoteStoreConfig},
    tandem_types::{Hash, InstanceId, Signer, Term},
    tandem_vote::{Decision, DecisionId, DecisionKind, TowerState},
    tandem_wire::contact_info::ContactInfo,
};

/// A fixture with the voting stage, its vote store, its output channels, and a socket that acts as the next leader.
struct Case {
    stage: VotePath,
    world: World,
    kv: TestKv,
    memory: TestLastSeen,
    leader_port: UdpPort,
    voter: Rx<VoterInput>,
    role: Rx<RoleInput>,
    producer: Rx<ProducerInput>,
    gossip: Rx<GossipCommand>,
    tower: TowerState,
    decided: u64,
}

const THIS: u8 = 1;
const OTHER: u8 = 2;

impl Case {
    /// Creates a fixture whose vote store is open, but which does not own the identity.
    fn new() -> Self {
        Self::over(|kv, memory| {
            Box::new(move |_, _| Ok((kv.open(THIS), Box::new(memory.clone()) as Box<dyn LastSeenStorage>)))
        })
    }

    fn over(open: impl FnOnce(TestKv, TestLastSeen) -> OpenStore) -> Self {
        let (world, readers, _ledger) = world();
        let node_state = &world.shared.node_state;
        world.keyring.hold_identity(leader());
        let leader_port = port();
        let mut contact = ContactInfo::clone(&node_state.contact.load());
        contact.set_socket(SocketTag::TpuVote, leader_port.local_addr()).expect("a socket");
        node_state.contact.store(Arc::new(contact));
        let kv = TestKv::new(&world);
        let memory = TestLastSeen::default();
        let open = open(kv.clone(), memory.clone());
        let owner = OwnerInfo {
            instance: InstanceId([THIS; 16]),
            host: "this".into(),
            version: "0".into(),
            preference: Preference::Primary,
            require_tower: false,
        };
        let Readers { voting, store, voter, role, producer, gossip, .. } = readers;
        let stage = VotePath::new(&world, (voting, store), open, owner);
        let tower = TowerState::default();
        Self { stage, world, kv, memory, leader_port, voter, role, producer, gossip, tower, decided: 0 }
    }

    /// Creates a fixture that owns the identity and may sign.
    fn active() -> Self {
        Self::new().claim()
    }

    fn claim(self) -> Self {
        let mut case = self;
        case.store(StoreCommand::Read { read: ReadId(1) });
        let RoleEvent::StoreRead { facts, .. } = case.role_event() else { panic!("the store was read") };
        assert_eq!(facts.owner, None);
        let claim = tandem_role::event::ClaimOrder {
            options: Default::default(),
            owner_revision: facts.owner_revision,
            term_seen: Term(0),
            previous_host: None,
            reason: "test".into(),
        };
        case.store(StoreCommand::Claim { claim, slot: 0 });
        let Some(RoleInput::Claimed(claim)) = case.role.pop() else { panic!("claimed") };
        let permit = case.world.keyring.unlock(claim.term);
        case.store(StoreCommand::Resume { permit });
        case
    }

    fn send(&mut self, input: VotingInput) {
        self.world.writers.voting.blocking().send(input).expect("a reader");
        settle(&mut self.stage);
    }

    fn store(&mut self, command: StoreCommand) {
        self.send(VotingInput::Store(command));
    }

    fn role_event(&self) -> RoleEvent {
        match self.role.pop() {
            Some(RoleInput::Event(event)) => event,
            Some(_) | None => panic!("the role stage hears nothing"),
        }
    }

    /// Returns a decision to vote for `slot` on top of the tower recorded so far.
    fn decision(&mut self, slot: Slot) -> Decision {
        self.decided += 1;
        Decision {
            id: DecisionId(self.decided),
            kind: DecisionKind::Vote,
            slot,
            hash: Hash::new_from_array([slot as u8; 32]),
            block_id: Hash::default(),
            tower: self.tower.after_vote(slot),
            timestamp: Some(1_700_000_000),
            recent_blockhash: self.world.root.last_blockhash(),
            switch: false,
        }
    }

    fn decide(&mut self, slot: Slot) {
        let decision = self.decision(slot);
        self.send(input(&decision));
    }

    /// Asserts that the voter got exactly one answer, and returns whether the vote was recorded.
    fn answer(&self) -> bool {
        let Some(VoterInput::Answered { id, recorded }) = self.voter.pop() else { panic!("a decision is answered") };
        assert_eq!(id, VoteRequestId(self.decided));
        assert!(self.voter.is_empty(), "answered once");
        recorded
    }

    /// Returns the slots of the votes sent since the last call, and checks that the leader and gossip both got them.
    fn released(&self) -> Vec<Slot> {
        let gossip: Vec<Slot> = std::iter::from_fn(|| self.gossip.pop())
            .map(|command| match command {
                GossipCommand::PublishVote { slot, .. } => slot,
                GossipCommand::SetIdentity(_) | GossipCommand::Publish(_) => panic!("a vote only"),
            })
            .collect();
        assert_eq!(received(&self.leader_port), gossip.len());
        gossip
    }

    fn logged(&self) -> usize {
        let log = read_log(&self.world.release_log()).expect("a log");
        log.iter().filter(|record| record.kind == RecordKind::Vote).count()
    }
}

fn input(decision: &Decision) -> VotingInput {
    VotingInput::TowerVote { decision: Box::new(decision.clone()), frozen_at: None }
}

#[test]
fn a_recorded_vote_is_released_once() {
    let mut case = Case::active();
    let first = case.decision(1);
    case.send(input(&first));
    assert!(case.answer());
    assert!(matches!(case.role_event(), RoleEvent::Recorded { slot: 1 }));
    assert_eq!((case.released(), case.logged()), (vec![1], 1));
    // Repeating the decision sends no second vote.
    case.send(input(&first));
    assert!(!case.answer());
    assert_eq!((case.released(), case.logged()), (vec![], 1));
    case.tower = first.tower;
    case.decide(2);
    assert!(case.answer());
    assert_eq!((case.released(), case.logged(), case.world.count(Counter::VotesReleased)), (vec![2], 2, 2));
    // Each entry has its position in the vote store, so that the logs of several machines can be ordered.
    let log = read_log(&case.world.release_log()).expect("a log");
    let positions: Vec<_> = log.iter().map(|record| record.position.expect("its place")).collect();
    let [first, second] = positions[..] else { panic!("two votes") };
    assert_eq!((first.term, first.store), (second.term, second.store));
    assert!(first.revision < second.revision && first.term > 0);
}

#[test]
fn of_two_decisions_that_contradict_each_other_the_later_is_refused() {
    let mut case = Case::active();
    let recorded = case.decision(1);
    // This tower lacks the previous vote, as if the voter had lost its state.
    let amnesiac = case.decision(2);
    let voting = case.world.writers.voting.blocking();
    voting.send(input(&recorded)).expect("a reader");
    voting.send(input(&amnesiac)).expect("a reader");
    settle(&mut case.stage);
    assert!(matches!(case.voter.pop(), Some(VoterInput::Answered { id: VoteRequestId(1), recorded: true })));
    assert!(matches!(case.voter.pop(), Some(VoterInput::Answered { id: VoteRequestId(2), recorded: false })));
    assert_eq!(case.released(), [1]);
}

#[test]
fn a_fenced_record_ends_signing_before_the_role_stage_has_heard_of_it() {
    let mut case = Case::active();
    let _other = case.kv.claimed_by(OTHER);
    case.decide(1);
    assert!(!case.answer());
    // Even before the role stage runs, further requests are refused without a call to the store.
    let writes = case.kv.writes();
    case.decide(2);
    assert!(!case.answer());
    case.send(VotingInput::ClaimSlot(3));
    assert!(matches!(case.producer.pop(), Some(ProducerInput::SlotRefused(3))));
    assert_eq!((case.kv.writes(), case.world.votes_missed()), (writes, vec![("fenced", 1), ("not_owner", 1)]));
    assert_eq!((case.released(), case.logged()), (vec![], 0));
    let RoleEvent::RecordFenced { by } = case.role_event() else { panic!("it must hear of it") };
    assert!(by.contains("machine 2"), "{by}");
    assert!(case.role.is_empty(), "once");
}

#[test]
fn a_fenced_slot_claim_ends_signing_as_well() {
    let mut case = Case::active();
    let _other = case.kv.claimed_by(OTHER);
    case.send(VotingInput::ClaimSlot(3));
    assert!(matches!(case.producer.pop(), Some(ProducerInput::SlotRefused(3))));
    let writes = case.kv.writes();
    case.decide(1);
    assert!(!case.answer());
    assert_eq!((case.kv.writes(), case.released(), case.logged()), (writes, vec![], 0));
    assert!(matches!(case.role_event(), RoleEvent::RecordFenced { .. }));
}

#[test]
fn a_look_that_finds_another_store_ends_signing() {
    let mut case = Case::active();
    case.kv.replace();
    case.store(StoreCommand::Read { read: ReadId(2) });
    let RoleEvent::StoreQuarantined { reason } = case.role_event() else { panic!("it must hear of it") };
    assert!(reason.contains("another store answers"), "{reason}");
    let writes = case.kv.writes();
    case.decide(1);
    assert!(!case.answer());
    assert_eq!((case.kv.writes(), case.released()), (writes, vec![]));
}

#[test]
fn a_quarantine_is_durable_before_anything_else_is_done_and_ends_by_a_persons_word() {
    let mut case = Case::active();
    let kept = |case: &Case| case.memory.kept().last().cloned().expect("something was kept");
    let (first, when) = case.memory.kept()[0].clone();
    assert!(when == Durability::Now && first.store_id == Some(77), "the first read of a store: {first:?}");
    case.kv.replace();
    case.store(StoreCommand::Read { read: ReadId(2) });
    assert!(matches!(case.role_event(), RoleEvent::StoreQuarantined { .. }));
    let (known, when) = kept(&case);
    assert!(when == Durability::Now && known.quarantine.is_some(), "{known:?}");

    // No override makes an empty store count as the old one. It may be used without the tower after the slot passes.
    let recovery_override = |case: &mut Case, recovery_override| {
        let (reply, answer) = std::sync::mpsc::channel();
        let reply = Box::new(move |done: Result<_, _>| reply.send(done.is_ok()).expect("the asker waits"));
        case.store(StoreCommand::RecoveryOverride { recovery_override, reply });
        answer.try_recv().expect("answered")
    };
    assert!(!recovery_override(&mut case, RecoveryOverride::Store));
    assert_eq!(kept(&case).0.quarantine, known.quarantine);
    assert!(recovery_override(&mut case, RecoveryOverride::NoTower { slot: 600, voted_since: None }));
    assert!(matches!(case.role_event(), RoleEvent::StoreRecovered { tower_forgotten: true }));
    let (known, when) = kept(&case);
    assert_eq!((when, known.quarantine, known.accepted), (Durability::Now, None, Some(600)));
}

#[test]
fn a_store_that_does_not_answer_releases_nothing_whether_the_write_happened_or_not() {
    for happened in [false, true] {
        let mut case = Case::active();
        case.kv.silent(Some(happened));
        case.decide(1);
        assert!(!case.answer(), "unresolved is not recorded");
        assert!(matches!(case.role_event(), RoleEvent::RecordTimeout { .. }));
        // The store comes back; the permit does not.
        case.kv.silent(None);
        let writes = case.kv.writes();
        case.decide(2);
        assert!(!case.answer());
        case.send(VotingInput::ClaimSlot(3));
        assert!(matches!(case.producer.pop(), Some(ProducerInput::SlotRefused(3))));
        assert_eq!((case.kv.writes(), case.released(), case.logged()), (writes, vec![], 0));
    }
}

#[test]
fn a_lost_reply_is_resolved_and_the_vote_released_once() {
    let mut case = Case::active();
    let kv = case.kv.clone();
    case.kv.silent(Some(true));
    // The write succeeds but its reply is lost. The read before the retry finds it.
    case.kv.before_next_write(move || {
        let kv = kv.clone();
        kv.clone().before_next_write(move || kv.silent(None));
    });
    case.decide(1);
    assert!(case.answer());
    assert_eq!((case.released(), case.logged()), (vec![1], 1));
}

#[test]
fn while_halted_decisions_and_slots_are_refused() {
    let mut case = Case::active();
    case.store(StoreCommand::HaltVotes);
    assert!(matches!(case.role_event(), RoleEvent::VotesSettled { .. }));
    let writes = case.kv.writes();
    case.decide(1);
    assert!(!case.answer());
    case.send(VotingInput::ClaimSlot(1));
    assert!(matches!(case.producer.pop(), Some(ProducerInput::SlotRefused(1))));
    assert_eq!((case.kv.writes(), case.released()), (writes, vec![]));
    // A node that was never allowed to sign is no different.
    let mut standby = Case::new();
    standby.decide(1);
    assert!(!standby.answer());
    assert_eq!((standby.kv.writes(), standby.released()), (0, vec![]));
}

#[test]
fn keys_locked_during_the_commit_release_nothing_though_it_is_recorded() {
    let mut case = Case::active();
    let keyring = case.world.keyring.clone();
    case.kv.before_next_write(move || keyring.lock());
    case.decide(1);
    assert!(case.answer(), "the tower has it, so the voter must count it");
    assert!(matches!(case.role_event(), RoleEvent::Recorded { slot: 1 }));
    assert_eq!((case.released(), case.logged()), (vec![], 0));
}

#[test]
fn a_slot_is_claimed_once_and_never_below_the_watermark() {
    let mut case = Case::active();
    case.send(VotingInput::ClaimSlot(5));
    let Some(ProducerInput::SlotClaimed(claim)) = case.producer.pop() else { panic!("ours") };
    assert_eq!((claim.slot(), claim.term()), (5, Term(1)));
    for slot in [5, 4] {
        case.send(VotingInput::ClaimSlot(slot));
        assert!(matches!(case.producer.pop(), Some(ProducerInput::SlotRefused(refused)) if refused == slot));
    }
    assert!(case.role.is_empty(), "a slot that is taken is no reason to stop");
}
