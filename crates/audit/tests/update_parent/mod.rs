//! Tests that the auditor does not take a block with one UpdateParent marker for a duplicate, and checks its block id.

use {
    super::{
        judged,
        made::{Folder, block_of_components, payloads},
    },
    tandem_audit::{Auditor, RecordKind},
    tandem_entry::{Header, UpdateParent},
    tandem_shred::{DATA_SHREDS_PER_SET, SET_DATA_BYTES, Shred, alpenglow_block_id},
    tandem_types::{BlockId, Hash},
};

const SLOT: u64 = 8;

fn id(slot: u64) -> BlockId {
    BlockId(Hash::new_from_array([slot as u8; 32]))
}

fn marker(parent: u64) -> Vec<u8> {
    UpdateParent { parent, parent_id: id(parent) }.to_component()
}

/// Returns the shreds of a block with the markers or entry batches in `middle` between its header and last entries.
fn block(middle: &[Vec<u8>]) -> Vec<Shred> {
    let header = Header { parent: SLOT - 1, parent_id: id(SLOT - 1) }.to_component();
    block_of_components(SLOT, &[&[header][..], middle, &[vec![5; 100]]].concat())
}

fn notarize(shreds: &[Shred], parent: u64) -> Vec<u8> {
    let roots: Vec<Hash> = shreds.chunks(DATA_SHREDS_PER_SET).map(|set| set[0].merkle_root()).collect();
    let block = alpenglow_block_id(&roots, parent, id(parent));
    [&[1, 1][..], &SLOT.to_le_bytes(), &block.0.to_bytes(), &[0; 192], &1u16.to_le_bytes()].concat()
}

/// Audits the shreds and the vote both in order and reversed, and returns the violations' reasons, which must agree.
fn reasons(shreds: &[Shred], vote: Option<Vec<u8>>) -> Vec<String> {
    let mut records: Vec<_> = payloads(shreds).into_iter().map(|shred| (RecordKind::Shred, shred)).collect();
    records.extend(vote.map(|vote| (RecordKind::AlpenglowVote, vote)));
    let judge = |records: &[(RecordKind, Vec<u8>)]| -> Vec<String> {
        let folder = Folder::new();
        let verdict = judged(Auditor::default(), &[&folder.release_log("log", 1, true, records)]);
        assert_eq!((verdict.unreadable, verdict.violations()), (0, verdict.duplicate_blocks));
        verdict.findings.into_iter().map(|finding| finding.reason).collect()
    };
    let forwards = judge(&records);
    records.reverse();
    assert_eq!(judge(&records), forwards);
    forwards
}

#[test]
fn a_block_with_one_marker_is_one_block_whose_id_names_the_new_parent() {
    for prefix in 0..3 {
        let shreds = block(&[vec![vec![3; 200]; prefix], vec![marker(6)]].concat());
        assert_eq!(reasons(&shreds, Some(notarize(&shreds, 6))), [""; 0]);
        let found = reasons(&shreds, Some(notarize(&shreds, 7)));
        assert!(matches!(&found[..], [reason] if reason.contains("a vote names another id")), "{found:?}");
        // Without all sets the id is not known.
        assert_eq!(reasons(&shreds[DATA_SHREDS_PER_SET..], Some(notarize(&shreds, 7))), [""; 0]);
    }
}

#[test]
fn two_markers_are_a_violation() {
    let found = reasons(&block(&[marker(6), vec![3; 200], marker(5)]), None);
    assert!(matches!(&found[..], [reason] if reason.ends_with("two UpdateParent markers")), "{found:?}");
}

#[test]
fn a_marker_that_replaces_a_signed_set_is_a_violation() {
    let before = &block(&[vec![3; 200]])[..2 * DATA_SHREDS_PER_SET];
    let found = reasons(&[before, &block(&[marker(6)])[..2 * DATA_SHREDS_PER_SET]].concat(), None);
    assert!(matches!(&found[..], [reason] if reason.ends_with("two merkle roots for one set")), "{found:?}");
}

#[test]
fn transaction_bytes_that_look_like_a_marker_are_none() {
    let batch = [vec![3; SET_DATA_BYTES], marker(5)].concat();
    let shreds = block(&[batch, marker(6)]);
    assert_eq!(reasons(&shreds, Some(notarize(&shreds, 6))), [""; 0]);
}
