//! Tests of votes and certificates that the other machine of the pair forwards.

use {super::*, crate::topology::RelayedMessage};

impl Case {
    fn relays(&mut self, voter: Option<Pubkey>, message: &Message) {
        let bytes = message.write(self.world.shared.node_state.shred_version);
        self.world.writers.relayed.lossy().offer(RelayedMessage { voter, bytes });
        settle(&mut self.stage);
    }

    fn signature(&self, vote: Vote) -> [u8; 192] {
        let keypair = Keypair::derive_from_signer(&leader(), b"alpenglow").unwrap();
        Signature::from(keypair.sign(&vote.signed_bytes(self.world.shared.node_state.shred_version))).0
    }

    fn assert_no_twin(&self) {
        let mut emitted = std::iter::from_fn(|| self.role.pop());
        assert!(!emitted.any(|emitted| matches!(emitted, RoleInput::Event(RoleEvent::VoteElsewhere { .. }))));
        assert_eq!(self.world.shared.node_state.own_vote_seen.load(Relaxed), 0);
    }
}

#[test]
fn a_relayed_certificate_is_verified_and_proves_no_twin() {
    let mut case = Case::new();
    let proves = CertificateType::FinalizedFast { slot: 5, block: BLOCK };
    let (forged, genuine) = (case.signature(Vote::Skip { slot: 5 }), case.signature(proves.votes().0));
    let certificate = |signature| Message::Certificate(Certificate { proves, signature, signers: vec![0, 1, 0, 1] });
    case.relays(None, &certificate(forged));
    assert_eq!((case.refused(), case.finals()), (vec![("signature", 1)], vec![]));
    case.relays(None, &certificate(genuine));
    assert_eq!(case.finals(), [5]);
    assert!(case.world.shared.relay.was_exchanged(proves), "it is not sent back");
    case.assert_no_twin();
}

#[test]
fn a_standby_keeps_the_owners_relayed_vote_for_the_reward_certificate() {
    let mut case = Case::new();
    case.world.shared.node_state.identity.store(Arc::new(Pubkey::new_from_array([42; 32])));
    let vote = Vote::Notarize { slot: 5, block: BLOCK };
    let message = Message::Vote { vote, signature: case.signature(vote) };
    case.relays(None, &message);
    let forged = Message::Vote { vote: Vote::Skip { slot: 6 }, signature: case.signature(vote) };
    case.relays(Some(leader().pubkey()), &forged);
    assert_eq!(case.refused(), [("no_voter", 1), ("signature", 1)]);
    assert!(
        case.footer(5 + NUM_SLOTS_FOR_REWARD).notarized.is_none()
            && case.footer(6 + NUM_SLOTS_FOR_REWARD).skipped.is_none()
    );
    case.relays(Some(leader().pubkey()), &message);
    assert_eq!(
        case.footer(5 + NUM_SLOTS_FOR_REWARD).notarized.map(|(block, votes)| (block, votes.slot)),
        Some((BLOCK, 5))
    );
    case.assert_no_twin();
}
