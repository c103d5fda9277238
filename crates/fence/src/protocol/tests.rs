//! Tests of the vote store protocol.

use super::*;

fn reply(store_id: u64, revision: Revision) -> TxnReply {
    TxnReply { succeeded: true, revision, store_id, reads: vec![] }
}

#[test]
fn the_seen_revision_only_grows() {
    let mut seen_revision = SeenRevision::default();
    assert_eq!(seen_revision.observe(&reply(1, 10)), Ok(()));
    assert_eq!(seen_revision.observe(&reply(1, 10)), Ok(()), "reading twice is no regression");
    assert_eq!(seen_revision.observe(&reply(1, 9)), Err(Quarantine::WentBack { known: 10, found: 9 }));
    assert_eq!(seen_revision.observe(&reply(2, 99)), Err(Quarantine::OtherStore { known: 1, found: 2 }));
    assert_eq!(seen_revision, SeenRevision { store_id: Some(1), revision: 10 }, "a bad reply teaches nothing");
}
mod cases;
