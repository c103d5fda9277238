//! Tests the etcd client with round trips of 160 ms between members. The first member is on the client's own machine.

use {
    super::{KEY, World, cluster::State, get, play},
    std::time::Duration,
    tandem_fence::kv::{Op, Txn},
    tokio::time::{self, Instant},
};

const ROUND_TRIP: Duration = Duration::from_millis(160);

/// Simulates etcd members that are far from the client, except for member `local`. A commit takes the time `commit`.
async fn distant_world(local: usize, commit: Duration) -> World {
    let world = World::new().await;
    for (index, link) in world.links.iter().enumerate() {
        link.set_distance(if index == local { Duration::from_millis(1) } else { ROUND_TRIP / 2 }, commit);
    }
    world
}

/// Writes and reads in turn for `seconds`. Returns how many calls failed, and how many each member answered.
async fn work(world: &World, seconds: u64) -> (usize, Vec<u64>) {
    let members = world.client.members();
    let answered = || members.iter().map(|member| member.metrics().answers.read().count());
    let before: Vec<u64> = answered().collect();
    let (end, mut failed) = (Instant::now() + Duration::from_secs(seconds), 0);
    while Instant::now() < end {
        for op in [Op::Put { key: KEY.into(), value: b"1".to_vec() }, get()] {
            let txn = Txn { then: vec![op], ..Txn::default() };
            failed += usize::from(world.call(&txn, Duration::from_secs(1)).await.0.is_err());
        }
    }
    (failed, answered().zip(before).map(|(now, before)| now - before).collect())
}

#[test]
fn a_healthy_distant_store_gets_each_call_once_at_its_nearest_member() {
    for (local, commit) in [(0, ROUND_TRIP), (0, ROUND_TRIP * 2), (2, ROUND_TRIP)] {
        play(async {
            let world = distant_world(local, commit).await;
            work(&world, 10).await;
            let received = || world.links.iter().map(|link| link.transactions()).collect::<Vec<_>>();
            let before = received();
            let (failed, answered) = work(&world, 20).await;
            assert_eq!(failed, 0);
            assert_eq!(answered.iter().sum::<u64>(), answered[local], "{answered:?}");
            // The other members only get the measurement, once in two seconds.
            for (index, (now, before)) in received().into_iter().zip(before).enumerate() {
                assert!(index == local || now - before <= 11, "member {index} got {}", now - before);
            }
        });
    }
}

#[test]
fn the_nearest_member_is_left_when_it_fails_and_used_again_when_it_is_back() {
    for state in [State::Dead, State::Stopped, State::Unreachable, State::Isolated] {
        play(async {
            let world = distant_world(0, ROUND_TRIP).await;
            work(&world, 10).await;
            world.links[0].set(state);
            let (failed, _) = work(&world, 20).await;
            assert!(failed <= 1, "{state:?}: {failed} calls failed");
            world.links[0].set(State::Well);
            work(&world, 12).await;
            let (failed, answered) = work(&world, 5).await;
            assert_eq!((failed, &answered[1..]), (0, &[0, 0][..]), "{state:?}");
        });
    }
}

#[test]
fn a_lease_is_granted_although_that_takes_more_than_half_of_the_deadline() {
    play(async {
        let world = distant_world(0, ROUND_TRIP * 2).await;
        work(&world, 10).await;
        let mut written = Vec::new();
        for beat in 0..20 {
            written.push(world.beat(beat, Duration::from_millis(400)).await.unwrap().said.is_ok());
            time::sleep(Duration::from_millis(100)).await;
        }
        assert!(written[1..].iter().all(|written| *written), "{written:?}");
    });
}
