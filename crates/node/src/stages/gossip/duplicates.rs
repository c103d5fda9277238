//! Verifies the proofs of duplicate blocks that arrive in gossip.

use {
    tandem_shred::Shred,
    tandem_types::{Pubkey, Slot},
    tandem_wire::duplicate_shred::DuplicateProof,
};

/// Returns whether two shreds prove a duplicate block (solana-gossip-4.4.0/src/duplicate_shred.rs: into_shreds,
/// check_shreds). With `want_full_proofs`, shreds that SIMD-0317 rejects anyway prove nothing.
pub fn proves_duplicate(
    proof: &DuplicateProof,
    slot: Slot,
    version: u16,
    leader: &Pubkey,
    want_full_proofs: bool,
) -> bool {
    let (Ok(one), Ok(two)) = (Shred::parse_slice(&proof.shred1), Shred::parse_slice(&proof.shred2)) else {
        return false;
    };
    let genuine = |shred: &Shred| {
        let is_taken = shred.header().has_full_proof() || !want_full_proofs;
        shred.slot() == slot && shred.version() == version && is_taken && shred.verify(leader)
    };
    if !genuine(&one) || !genuine(&two) {
        return false;
    }
    if one.fec_set_index() == two.fec_set_index() && one.merkle_root() != two.merkle_root() {
        return true;
    }
    if one.kind() != two.kind() {
        return false;
    }
    if one.index() == two.index() {
        return one.conflicts_with(&two);
    }
    let past_end = |last: &Shred, other: &Shred| last.last_in_slot() && other.index() > last.index();
    one.is_data() && (past_end(&one, &two) || past_end(&two, &one))
}

/// Returns false for what proves no duplicate block under SIMD-0504: a coding shred whose position does not match its
/// index, and two copies of one shred that differ only in the leader's signature.
pub fn is_usable_under_strict_rules(proof: &DuplicateProof) -> bool {
    let (Ok(one), Ok(two)) = (Shred::parse_slice(&proof.shred1), Shred::parse_slice(&proof.shred2)) else {
        return false;
    };
    let is_same_shred = one.id() == two.id() && one.merkle_root() == two.merkle_root();
    one.header().position_matches_index() && two.header().position_matches_index() && !is_same_shred
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::stages::testing::{leader, world},
        tandem_types::{Keypair, Signer},
    };

    #[test]
    fn strict_rules_take_no_misplaced_coding_shred_and_no_second_signature_as_proof() {
        let block = world().0.block(1);
        let faulty =
            tandem_shred::faults::Fault::CodeIndex(40).apply(&block, |root| leader().sign_message(root.as_ref()));
        let shred1 = block.code[9].payload().to_vec();
        let is_usable = |shred2| is_usable_under_strict_rules(&DuplicateProof { shred1: shred1.clone(), shred2 });
        assert!(is_usable(faulty[41].payload().to_vec()));
        assert!(!is_usable(faulty[40].payload().to_vec()));
        assert!(!is_usable([&[7; 64], &shred1[64..]].concat()));
    }

    #[test]
    fn only_two_versions_signed_by_the_leader_prove_anything() {
        let (world, _, _) = world();
        let block = world.block(1);
        let entries = world.entries(&world.root, 1);
        let other = world.shred(1, 0, world.root_id(), &entries[..2], true);
        let longer = world.shred(1, 0, world.root_id(), &vec![entries.clone(); 200].concat(), true);
        let version = world.genesis.shred_version;
        let proof = |one: &Shred, two: &Shred| DuplicateProof {
            shred1: one.payload().to_vec(),
            shred2: two.payload().to_vec(),
        };
        let holds = |one: &Shred, two: &Shred| proves_duplicate(&proof(one, two), 1, version, &leader().pubkey(), true);
        let (first, last) = (&block.data[0], &block.data[31]);
        assert!(holds(first, &other.data[0]), "two roots of a set");
        assert!(holds(first, &other.code[5]));
        assert!(longer.data.len() > 32, "the next check is about a second set");
        assert!(holds(last, &longer.data[40]) && holds(&longer.data[40], last), "a shred behind the last");
        assert!(!holds(first, first));
        assert!(!holds(first, &block.data[1]) && !holds(first, &block.code[0]), "one version");
        assert!(!holds(&longer.data[0], &longer.data[40]));
        let honest = proof(first, &other.data[0]);
        assert!(!proves_duplicate(&honest, 2, version, &leader().pubkey(), true), "of another slot");
        assert!(!proves_duplicate(&honest, 1, version + 1, &leader().pubkey(), true), "of another cluster");
        assert!(
            !proves_duplicate(&honest, 1, version, &Keypair::new_from_array([1; 32]).pubkey(), true),
            "of another leader"
        );
        let junk = DuplicateProof { shred1: vec![1; 1203], ..honest };
        assert!(!proves_duplicate(&junk, 1, version, &leader().pubkey(), true));
    }
}
