//! Tests the resending of transactions whose answer is overdue.

use {
    super::{
        KEY, World,
        cluster::{State, truth},
        get, play,
    },
    std::time::Duration,
    tandem_fence::kv::{Compare, KvError, Op, Txn},
    tokio::time::{self, Instant},
};

/// Returns a simulated etcd with a client connected to all members, and a write that creates a key if it is absent.
async fn connected() -> (World, Txn) {
    let world = World::new().await;
    for _ in 0..10 {
        world.call(&Txn { then: vec![get()], ..Txn::default() }, Duration::from_secs(1)).await.0.unwrap();
        time::sleep(Duration::from_millis(100)).await;
    }
    let compares = vec![Compare { key: KEY.into(), mod_revision: 0 }];
    (world, Txn { compares, then: vec![Op::Put { key: KEY.into(), value: b"1".to_vec() }], otherwise: vec![get()] })
}

#[test]
fn a_write_that_one_member_does_not_answer_is_not_waited_for() {
    play(async {
        let (world, write) = connected().await;
        world.links[0].set(State::Stopped);
        let began = Instant::now();
        world.client.clone().repeated_txn(None, &write, began + Duration::from_secs(1)).await.unwrap();
        assert!(began.elapsed() < Duration::from_millis(150), "{:?}", began.elapsed());
        world.links[0].set(State::Well);
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(truth(&world.cluster).written[b"1".as_slice()].len(), 1);
    });
}

#[test]
fn a_write_with_a_copy_under_way_is_never_reported_as_not_done() {
    play(async {
        let (world, write) = connected().await;
        // The connections are idle for so long that the first attempt only probes the members, and sends nothing.
        time::sleep(Duration::from_secs(3)).await;
        world.links.iter().for_each(|link| link.set(State::Stopped));
        let answer = world.client.clone().repeated_txn(None, &write, Instant::now() + Duration::from_secs(1)).await;
        assert!(matches!(answer, Err(KvError::Unknown { .. })), "{answer:?}");
    });
}
