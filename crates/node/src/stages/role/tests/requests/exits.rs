//! Tests how the role stage handles losing the identity or the vote store, a duplicate instance, and a shutdown.

use super::*;

#[test]
fn who_waits_is_answered_before_the_node_ends() {
    let mut case = Case::new(config(ConfiguredRole::Secondary, OnLoss::Exit));
    case.pass(50);
    let (reply, mut answer) = oneshot::channel();
    let request = case.stage.driver.next_request();
    case.stage.io.replies.insert(request, reply);
    let refused = RoleRefusal { kind: RefusalKind::TakenMeanwhile, reason: "too late".into(), remedy: "ask again" };
    case.stage.io.answer(request, Err(refused));
    case.stage.io.end(ExitStatus::Fenced, "taken".into());
    assert!(case.ended().is_none(), "the answer is still to go out");
    case.pass(0);
    assert_eq!(answer.try_recv().expect("answered").expect_err("refused").reason, "too late");
    assert_eq!(case.ended().expect("it ends").status, Status::Fenced);
}

#[test]
fn a_lost_fence_locks_and_ends_the_node_with_its_own_status() {
    let mut case = Case::active(OnLoss::Exit);
    case.producer_is_busy = true;
    let _other = case.kv.claimed_by(OTHER);
    // The next write discovers that the node is fenced.
    case.world.writers.voting.blocking().send(VotingInput::ClaimSlot(1)).expect("a reader");
    for _ in 0..20 {
        // Discard the voting stage's refusal to the producer, which is not a command of the role stage.
        let _ = case.voting.step(case.now).expect("no failure");
        while case.producer.pop().is_some() {}
        let _ = case.stage.step(case.now).expect("no failure");
    }
    assert!(!case.unlocked());
    case.pass(0);
    let reason = case.ended().expect("it ends");
    assert_eq!(reason.status, Status::Fenced);
    assert_eq!(reason.status as u8, 7);
    assert!(reason.what.contains("machine 2"), "{reason}");
    assert!(!case.kv.owner().expect("the other").released, "what is not ours is not given back");
}

#[test]
fn a_lost_fence_with_the_flag_leaves_a_standby_that_can_be_asked_again() {
    let mut case = Case::active(OnLoss::Standby);
    let mut other = case.kv.claimed_by(OTHER);
    case.deliver(RoleInput::Event(Event::RecordFenced { by: "machine 2".into() }));
    case.pass(100);
    assert!(case.ended().is_none());
    assert_eq!(case.outputs, ["drop the block", "do not vote", "be the standby"]);
    assert_eq!((case.role().as_str(), case.set_gossip_identity()), ("STANDBY", standby().pubkey()));
    assert!(!case.unlocked());
    // The node takes the identity back only on request.
    case.pass(3_000);
    assert_eq!(case.kv.owner().expect("an owner").term.0, 2);
    other.release(tandem_types::UnixMillis(1)).expect("the store answers");
    case.outputs.clear();
    let mut answer = case.ask(leader(), false);
    case.pass(200);
    assert_eq!(answer.try_recv().expect("answered").expect("taken over").term, Some(3));
    assert_eq!(case.outputs, ["look at the tower", "be the identity", "lead", "vote"]);
}

#[test]
fn a_twin_shows_in_the_status_for_ten_minutes() {
    let mut case = Case::active(OnLoss::Exit);
    let shown = |case: &Case| case.world.shared.node_state.status.load().twin.clone();
    assert!(shown(&case).is_none());
    case.stage.io.alarm(case.now, "a second process".into());
    case.pass(100);
    assert_eq!(shown(&case).map(|twin| twin.reason).as_deref(), Some("a second process"));
    case.now = case.now + Duration::from_secs(599);
    case.pass(100);
    assert_eq!(shown(&case).map(|twin| twin.seconds_ago), Some(599));
    case.now = case.now + Duration::from_secs(2);
    case.pass(100);
    assert!(shown(&case).is_none(), "whoever stopped it would never see it go");
}

#[test]
fn a_lost_store_ends_the_node_with_its_own_status() {
    let mut case = Case::active(OnLoss::Exit);
    case.deliver(RoleInput::Event(Event::RecordTimeout { reason: "no reply".into() }));
    case.pass(50);
    assert!(!case.unlocked());
    assert_eq!(case.ended().expect("it ends").status, Status::StoreLost);
}

#[test]
fn a_shutdown_gives_the_identity_back_before_it_ends() {
    let mut case = Case::active(OnLoss::Exit);
    case.producer_is_busy = true;
    let (reply, mut asked) = oneshot::channel();
    case.deliver(RoleInput::Request(RoleRequest::Exit { reply }));
    case.pass(400);
    assert_eq!(case.outputs, ["end the block"], "the block gets a quarter of the deadline");
    assert!(case.ended().is_none() && !case.kv.owner().expect("an owner").released);
    assert_eq!(asked.try_recv(), Err(TryRecvError::Empty));
    for _ in 0..1_000 {
        let released = case.kv.owner().expect("an owner").released;
        if let Some(reason) = case.ended() {
            assert!(released, "given back first");
            assert!(!case.unlocked());
            assert_eq!(reason.status, Status::Done);
            assert_eq!(case.outputs, ["end the block", "drop the block", "do not vote"]);
            assert_eq!(asked.try_recv(), Ok(true));
            return;
        }
        assert!(!(released && case.unlocked()), "locked first");
        if !case.step() {
            case.now = case.now + Duration::from_millis(1);
        }
    }
    panic!("it does not end: {:?} {}", case.outputs, case.role());
}

#[test]
fn a_standby_ends_at_once_when_asked() {
    let mut case = Case::new(config(ConfiguredRole::Secondary, OnLoss::Exit));
    case.pass(10);
    let (reply, mut asked) = oneshot::channel();
    case.deliver(RoleInput::Request(RoleRequest::Exit { reply }));
    case.pass(0);
    assert_eq!(case.ended().expect("it ends").status, Status::Done);
    assert_eq!(asked.try_recv(), Ok(true));
    let mut late = case.ask(leader(), false);
    case.pass(0);
    assert!(late.try_recv().expect("answered").expect_err("too late").reason.contains("stopping"));
}
