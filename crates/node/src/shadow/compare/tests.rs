use super::*;

/// Returns a fake hash for one of a slot's duplicate blocks. The cluster agrees on the block with `version` 0.
fn hash(slot: Slot, version: u8) -> Hash {
    let mut bytes = [version; 32];
    bytes[..8].copy_from_slice(&slot.to_le_bytes());
    Hash::new_from_array(bytes)
}

fn frozen(slot: Slot, parent: Slot) -> LocalBlock {
    let (parent, block_id) = (BlockKey::new(parent, hash(parent, 0)), Some(BlockId(hash(slot, 0))));
    LocalBlock { slot, parent, block_id, bank_hash: Some(hash(slot, 0)), dead_reason: None }
}

fn dead(slot: Slot, parent: Slot) -> LocalBlock {
    LocalBlock { bank_hash: None, dead_reason: Some("a transaction failed".into()), ..frozen(slot, parent) }
}

fn finalized(slot: Slot) -> ClusterBlock {
    let (block_id, bank_hash) = (Some(BlockId(hash(slot, 0))), Some(hash(slot, 0)));
    ClusterBlock { slot, block_id, bank_hash, evidence: Evidence::Certificate { slot } }
}

/// Adds our blocks and the cluster's to `comparator`, and returns the matching slots and the first mismatch.
fn compare(comparator: &mut Comparator, local: &[LocalBlock], cluster: &[Slot]) -> (Vec<Slot>, Option<Slot>) {
    local.iter().for_each(|block| comparator.add_local(block.clone()));
    cluster.iter().for_each(|slot| comparator.add_cluster(finalized(*slot)));
    let mut matched = Vec::new();
    let different = comparator.advance(&mut matched);
    (matched, different.map(|block| block.slot))
}

#[test]
fn a_slot_counts_once_and_only_when_both_sides_have_a_result() {
    let comparator = &mut Comparator::new(10);
    assert_eq!(compare(comparator, &[frozen(11, 10)], &[]), (vec![], None));
    assert_eq!(compare(comparator, &[], &[11, 12]), (vec![11], None));
    assert_eq!(compare(comparator, &[frozen(11, 10), frozen(12, 11)], &[11]), (vec![12], None));
}

#[test]
fn an_equal_hash_covers_its_ancestors_and_no_other_fork() {
    let blocks = [frozen(11, 10), frozen(12, 11), frozen(13, 11), frozen(14, 13)];
    assert_eq!(compare(&mut Comparator::new(10), &blocks, &[14]), (vec![11, 13, 14], None));
}

#[test]
fn another_hash_for_the_same_block_is_a_difference() {
    let wrong = |slot| LocalBlock { bank_hash: Some(hash(slot, 1)), ..frozen(slot, slot - 1) };
    let blocks = [frozen(11, 10), wrong(12), wrong(13)];
    assert_eq!(compare(&mut Comparator::new(10), &blocks, &[11, 12, 13]), (vec![11], Some(12)));
}

#[test]
fn a_dead_block_is_a_difference_only_if_the_cluster_finalized_it() {
    let comparator = &mut Comparator::new(10);
    assert_eq!(compare(comparator, &[dead(11, 10), frozen(12, 10)], &[12]), (vec![12], None));
    assert_eq!(compare(comparator, &[dead(13, 12)], &[]), (vec![], None));
    assert_eq!(compare(comparator, &[], &[13]), (vec![], Some(13)));
}

#[test]
fn a_dead_block_with_the_clusters_hash_is_still_a_difference() {
    let block = LocalBlock { bank_hash: Some(hash(11, 0)), ..dead(11, 10) };
    assert_eq!(compare(&mut Comparator::new(10), &[block], &[11]), (vec![], Some(11)));
}

#[test]
fn another_version_of_a_duplicate_block_is_no_difference() {
    let comparator = &mut Comparator::new(10);
    let other = LocalBlock { block_id: Some(BlockId(hash(11, 1))), bank_hash: Some(hash(11, 1)), ..frozen(11, 10) };
    assert_eq!(compare(comparator, &[other], &[11]), (vec![], None));
    assert_eq!(compare(comparator, &[LocalBlock { block_id: None, ..dead(11, 10) }], &[]), (vec![], None));
    assert_eq!(compare(comparator, &[frozen(11, 10)], &[]), (vec![11], None));
}

#[test]
fn results_without_evidence_take_bounded_memory() {
    let mut comparator = Comparator::new(0);
    (1..3 * PENDING_SLOTS_MAX as Slot).for_each(|slot| comparator.add_local(frozen(slot, slot - 1)));
    assert_eq!(comparator.local.len(), PENDING_SLOTS_MAX);
}
