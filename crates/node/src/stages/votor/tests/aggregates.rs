//! Tests aggregate verification of votes: the resulting certificates are valid, and a bad vote discards no good one.

use {super::*, tandem_genesis::bls_pubkey, tandem_telemetry::Counter};

/// Returns a fixture with five equally staked voters, of which this node is voter 0.
fn five() -> Case {
    Case::with(|plan| {
        let ours = plan.validators[0].clone();
        plan.validators.extend((1..5).map(|n| ValidatorSpec {
            identity: voter(n).pubkey(),
            vote: [100 + n; 32].into(),
            stake: [110 + n; 32].into(),
            bls: bls_pubkey(&voter(n)).ok(),
            ..ours
        }));
    })
}

fn voter(n: u8) -> tandem_types::Keypair {
    tandem_types::Keypair::new_from_array([n; 32])
}

impl Case {
    /// Sends and verifies one batch of Notarize votes. Each pair in `sent` names the sender and the signer.
    fn notarize(&mut self, slot: Slot, sent: &[(u8, u8)]) {
        self.offer(Vote::Notarize { slot, block: BLOCK }, sent);
        self.verify();
    }

    fn offer(&self, vote: Vote, sent: &[(u8, u8)]) {
        let version = self.world.shared.node_state.shred_version;
        for (sender, signer) in sent {
            let pair = Keypair::derive_from_signer(&voter(*signer), b"alpenglow").unwrap();
            let signature = Signature::from(pair.sign(&vote.signed_bytes(version))).0;
            let bytes = Message::Vote { vote, signature }.write(version).into();
            self.world.writers.votor_packets.lossy().offer(PeerDatagram::new(voter(*sender).pubkey(), bytes));
        }
    }

    fn verify(&mut self) {
        settle(&mut self.stage);
        // A batch that reaches no threshold waits for a while.
        self.stage.step(MonoTime::from_millis(1_100)).expect("no failure");
        settle(&mut self.stage);
    }

    /// Returns the numbers of votes verified in aggregate and individually.
    fn checked(&self) -> [u64; 2] {
        [Counter::VotesCheckedTogether, Counter::VotesCheckedApart].map(|counter| self.world.count(counter))
    }

    /// Returns the first slot whose votes are rewarded in a block of ours (`we_pay`), or in another leader's block.
    fn slot(&self, we_pay: bool) -> Slot {
        let is_ours = |slot| self.world.root.leader_at(slot).unwrap().identity == leader().pubkey();
        (1..).find(|slot| is_ours(slot + NUM_SLOTS_FOR_REWARD) == we_pay).unwrap()
    }

    /// Verifies the footer that rewards `slot`. Returns whether it has a finalization, and how many voters it rewards.
    fn footer_after(&mut self, slot: Slot) -> (bool, u32) {
        let footer = self.footer(slot + NUM_SLOTS_FOR_REWARD);
        let bank = Bank::child(&self.world.root, slot + NUM_SLOTS_FOR_REWARD);
        let paid = footer.notarized.as_ref().map_or(0, |(_, paid)| paid.votes.signers[3].count_ones());
        let actual = (footer.finalized.is_some(), paid);
        let version = self.world.shared.node_state.shred_version;
        bank.apply_footer(&Footer { time_ns: bank.nearest_time(0), ..footer }, version).expect("true");
        actual
    }
}

#[test]
fn votes_that_come_together_count_as_one() {
    let mut case = five();
    let slot = case.slot(true);
    case.notarize(slot, &[(3, 3), (1, 2), (2, 1), (4, 4)]);
    assert_eq!((case.checked(), case.finals(), case.refused()), ([4, 0], vec![slot], vec![]));
    assert_eq!(case.footer_after(slot), (true, 4));
}

#[test]
fn a_twin_is_heard_among_others() {
    let mut case = five();
    assert_eq!(voter(31).pubkey(), leader().pubkey());
    case.notarize(5, &[(1, 1), (31, 31), (2, 2)]);
    assert_eq!((case.checked(), case.world.shared.node_state.own_vote_seen.load(Relaxed)), ([3, 0], 5));
    let is_reported = std::iter::from_fn(|| case.role.pop())
        .any(|emitted| matches!(emitted, RoleInput::Event(RoleEvent::VoteElsewhere { slot: 5, .. })));
    assert!(is_reported, "the role machine judges whose it was");
}

#[test]
fn a_false_one_costs_the_others_nothing() {
    let mut case = five();
    let slot = case.slot(true);
    case.notarize(slot, &[(1, 1), (2, 1), (3, 3), (4, 4)]);
    assert_eq!((case.checked(), case.refused()), ([0, 4], vec![("signature", 1)]));
    assert_eq!(case.footer_after(slot), (false, 3));
}

/// Checks a batch in which two voters swap signatures, and one of them has voted before. The pair is valid only in
/// aggregate, so the other vote must be refused: counting it alone would make the certificate invalid.
#[test]
fn a_signature_that_only_fits_with_a_repeated_vote_is_refused() {
    let mut case = five();
    let slot = case.slot(false);
    case.notarize(slot, &[(1, 1)]);
    case.notarize(slot, &[(1, 2), (2, 1), (3, 3), (4, 4)]);
    assert_eq!((case.finals(), case.refused()), (vec![], vec![("signature", 1)]));
    case.notarize(slot, &[(2, 2)]);
    assert_eq!(case.footer_after(slot), (true, 0), "and nothing is kept for blocks of others");
}

#[test]
fn who_is_twice_among_them_counts_once() {
    let mut case = five();
    let slot = case.slot(true);
    case.notarize(slot, &[(1, 1), (2, 2), (1, 1), (3, 3)]);
    assert_eq!((case.footer_after(slot), case.refused()), ((false, 3), vec![]));
}

/// Checks that votes for an already finalized slot are rewarded, even if they arrive together with a repeated vote.
#[test]
fn all_are_paid_who_come_late_with_one_that_is_paid_already() {
    let mut case = five();
    let slot = case.slot(true);
    case.notarize(slot, &[(1, 1)]);
    case.notarize(slot + 1, &[(1, 1), (2, 2), (3, 3), (4, 4)]);
    assert_eq!(case.finals(), [slot + 1]);
    case.notarize(slot, &[(1, 1), (2, 2), (3, 3)]);
    assert_eq!(case.footer_after(slot), (true, 3));
}

#[test]
fn repeated_and_conflicting_votes_stay_out_of_the_batch() {
    let mut case = five();
    case.notarize(5, &[(1, 1)]);
    case.offer(Vote::Skip { slot: 5 }, &[(2, 2)]);
    case.verify();
    case.notarize(5, &[(1, 1), (2, 2), (3, 3), (3, 3), (4, 4)]);
    assert_eq!((case.checked(), case.refused(), case.finals()), ([2, 2], vec![], vec![]));
    assert_eq!(case.world.count(Counter::ConflictingVotesReceived), 1);
}

#[test]
fn a_forger_spoils_one_batch_only_and_its_valid_votes_still_count() {
    let mut case = five();
    for slot in [5, 6] {
        case.notarize(slot, &[(1, 1), (2, 1), (3, 3), (4, 4)]);
    }
    assert_eq!((case.checked(), case.refused()), ([3, 5], vec![("signature", 2)]));
    case.notarize(7, &[(1, 1), (2, 2), (3, 3), (4, 4)]);
    assert_eq!((case.checked(), case.finals()), ([6, 6], vec![7]));
}

#[test]
fn a_voter_that_is_in_two_conflicting_batches_costs_the_others_no_reward() {
    let mut case = five();
    let slot = case.slot(true);
    case.offer(Vote::Skip { slot }, &[(1, 1), (2, 2)]);
    case.notarize(slot, &[(1, 1), (3, 3), (4, 4)]);
    let skipped = case.footer(slot + NUM_SLOTS_FOR_REWARD).skipped.unwrap().votes.signers[3].count_ones();
    assert_eq!((skipped + case.footer_after(slot).1, case.refused()), (4, vec![]));
}

#[test]
fn a_twin_is_heard_when_it_conflicts_with_a_counted_vote_of_our_account() {
    let mut case = five();
    case.notarize(5, &[(31, 31)]);
    case.world.shared.node_state.own_vote_seen.store(0, Relaxed);
    case.offer(Vote::Skip { slot: 5 }, &[(31, 31)]);
    case.verify();
    assert_eq!(case.world.shared.node_state.own_vote_seen.load(Relaxed), 5);
}

#[test]
fn only_the_first_of_a_burst_of_forged_certificates_is_verified() {
    let mut case = five();
    for slot in 1..=50 {
        let (proves, signers) = (CertificateType::Skipped { slot }, tandem_bls::bitmap(&[0, 1, 2, 3], &[]));
        let message = Message::Certificate(Certificate { proves, signature: [1; 192], signers });
        let bytes = message.write(case.world.shared.node_state.shred_version).into();
        case.world.writers.votor_packets.lossy().offer(PeerDatagram::new(voter(1).pubkey(), bytes));
    }
    case.verify();
    assert_eq!(case.refused(), [("signature", 1)]);
}
