//! Tests when gossip carries duplicate-block proofs.

use super::*;

#[test]
fn a_full_alpenglow_epoch_ends_publishing_and_accepting_proofs() {
    let mut net = Net::new(3);
    net.run(4_000);
    net.handle(2, Event::FullAlpenglowEpoch);
    for (node, slot) in [(1, 9), (2, 10)] {
        let proof = DuplicateProof { shred1: vec![1; 1203], shred2: vec![2; 1203] };
        net.handle(node, Event::Publish(Publication::DuplicateShred { slot, proof }));
    }
    net.run(4_000);
    let slot_of = |effect: &Effect| if let Effect::DuplicateProof { slot, .. } = effect { Some(*slot) } else { None };
    let received = [0, 1, 2].map(|node| Vec::from_iter(net.nodes[node].seen.iter().filter_map(slot_of)));
    assert_eq!(received, [vec![9], vec![], vec![]]);
}
