//! Tests of shreds that the other machine of the pair forwards.

use super::*;

#[test]
fn relayed_shreds_are_verified_and_stored_but_only_turbine_copies_are_retransmitted() {
    let mut case = Case::new();
    case.follow();
    let world = &case.world;
    let forged = world.shred_as(&Keypair::new(), 1, 0, world.root_id(), &world.entries(&world.root, 1), true);
    let block = world.block(1);
    case.send(ShredInput::Relayed(forged.data[0].clone()));
    assert_eq!((case.world.count(Counter::ShredsBadSignature), case.world.count(Counter::ShredsKept)), (1, 0));
    block.data.iter().for_each(|shred| case.send(ShredInput::Relayed(shred.clone())));
    assert!(case.is_complete(1));
    assert_eq!(case.world.count(Counter::ShredsThroughTurbine), 0);
    case.turbine(&block.data);
    assert_eq!(case.world.count(Counter::ShredsThroughTurbine), block.data.len() as u64);
}
