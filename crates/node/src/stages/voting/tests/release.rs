//! Tests how the voting stage gives up one identity and opens the vote store of another.

use super::*;

#[test]
fn nothing_is_recorded_after_a_release() {
    let mut case = Case::active();
    case.store(StoreCommand::Release { cause: tandem_fence::records::ReleaseCause::Operator, reason: "test".into() });
    assert!(matches!(case.role_event(), RoleEvent::Released));
    assert!(case.kv.owner().expect("an owner record").released);
    case.decide(1);
    assert!(!case.answer());
    assert!(case.released().is_empty());
}

/// Returns a fixture with a real file vote store, which refuses to open for the identity `stranger`.
fn folder_for_all_but(stranger: Pubkey) -> Case {
    Case::over(move |_, memory| {
        let folder = tempfile::tempdir().expect("a folder");
        Box::new(move |identity, _| {
            let kv = FileKv::open(folder.path()).map_err(|error| Failure::caused(Status::Failed, &error))?;
            if *identity == stranger {
                return Err(Failure::refused("the store is another's").remedy("give it its own"));
            }
            let limits = Limits { call_deadline: Duration::from_secs(1), write_timeout: Duration::from_secs(1) };
            let opening = VoteStoreConfig {
                genesis_hash: Hash::default(),
                identity: *identity,
                vote_account: Some(VOTE),
                instance: InstanceId([THIS; 16]),
                limits,
            };
            let store = VoteStore::open(Box::new(kv), Box::new(SystemRetryClock::start()), opening);
            Ok((store, Box::new(memory.clone()) as Box<dyn LastSeenStorage>))
        })
    })
}

#[test]
fn a_store_is_let_go_and_given_back_before_another_is_opened() {
    let (other, stranger) = (Pubkey::new_from_array([5; 32]), Pubkey::new_from_array([6; 32]));
    let mut case = folder_for_all_but(stranger).claim();
    let opened = |case: &Case| match case.role_event() {
        RoleEvent::StoreOpened { identity } => identity,
        event => panic!("{event:?}"),
    };
    // The folder has one lock, which the first identity's store must give up.
    case.store(StoreCommand::Open { identity: other });
    assert_eq!(opened(&case), other);
    case.store(StoreCommand::Read { read: ReadId(2) });
    let RoleEvent::StoreRead { facts, .. } = case.role_event() else { panic!("the store was read") };
    // The store reports the vote account's last owner, under any identity.
    assert!(facts.owner.is_some_and(|owner| owner.released), "whoever comes next need not ask a process that left");
    case.decide(1);
    assert!(!case.answer(), "nothing is signed under what was left");

    // A refusal does not stop the stage, and the previous store can be opened again.
    case.store(StoreCommand::Open { identity: stranger });
    let RoleEvent::StoreNotOpened { identity, kind, reason } = case.role_event() else { panic!("it is refused") };
    assert_eq!((identity, kind), (stranger, RefusalKind::WrongStore));
    assert!(reason.contains("another's") && reason.contains("its own"), "{reason}");
    case.store(StoreCommand::Read { read: ReadId(3) });
    assert!(matches!(case.role_event(), RoleEvent::StoreUnavailable { .. }));
    case.store(StoreCommand::Open { identity: leader().pubkey() });
    assert_eq!(opened(&case), leader().pubkey());
    case.store(StoreCommand::Read { read: ReadId(4) });
    let RoleEvent::StoreRead { facts, .. } = case.role_event() else { panic!("the store was read") };
    assert!(facts.owner.is_some(), "the claim of before");
}
