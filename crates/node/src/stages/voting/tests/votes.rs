use {
    super::*, tandem_bls::Vote, tandem_failover::inputs::VoteRequest, tandem_fence::history::ProposedVote,
    tandem_tower_storage::StoredHistory, tandem_types::BlockId,
};

#[test]
fn a_vote_is_recorded_then_logged_then_counted() {
    let mut case = Case::active();
    case.send(VotingInput::OpenHistory { term: Term(2), floor: 9, lacks_votes: false });
    assert!(case.voter.pop().is_none(), "an order for another claim");
    case.send(VotingInput::OpenHistory { term: Term(1), floor: 3, lacks_votes: false });
    let Some(VoterInput::HistoryOpened { term: Term(1), recorded }) = case.voter.pop() else { panic!("the record") };
    assert_eq!(recorded, StoredHistory { closed: 3, newest: None, votes: vec![] });

    let order = |id, vote| {
        let votes = vec![ProposedVote { vote, parent: None }];
        VotingInput::Votes(VoteRequest { id: Some(VoteRequestId(id)), votes, root: 3, frozen_at: None })
    };
    let notarize = Vote::Notarize { slot: 4, block: BlockId(Hash::new_from_array([7; 32])) };
    case.send(order(1, notarize));
    let Some(VoterInput::Signed(signed)) = case.voter.pop() else { panic!("a signature") };
    let (vote, signature) = signed.votes()[0];
    assert_eq!(vote, notarize);
    assert!(matches!(case.voter.pop(), Some(VoterInput::Answered { id: VoteRequestId(1), recorded: true })));
    case.send(order(2, Vote::Skip { slot: 4 }));
    assert!(matches!(case.voter.pop(), Some(VoterInput::Answered { id: VoteRequestId(2), recorded: false })));
    assert!(case.voter.pop().is_none());
    let log = read_log(&case.world.release_log()).expect("a log");
    let sent = Message::Vote { vote, signature }.write(case.world.shared.node_state.shred_version);
    assert_eq!(
        log.iter().map(|record| (record.kind, &record.bytes)).collect::<Vec<_>>(),
        [(RecordKind::AlpenglowVote, &sent)]
    );
}

#[test]
fn a_stored_history_is_closed_up_to_the_floor_only_if_it_lacks_votes() {
    let mut case = Case::active();
    for (floor, lacks_votes, closed) in [(3, false, 3), (50, false, 3), (50, true, 50), (20, true, 50)] {
        case.send(VotingInput::OpenHistory { term: Term(1), floor, lacks_votes });
        let Some(VoterInput::HistoryOpened { recorded, .. }) = case.voter.pop() else { panic!("the history") };
        assert_eq!(recorded, StoredHistory { closed, newest: None, votes: vec![] });
    }
}
