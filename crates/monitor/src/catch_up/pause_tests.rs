//! Time in which the process was paused proves nothing about the cluster.

use super::*;

const PAUSE_MS: u64 = 60_000;

/// Runs a node for `before_ms`, pauses it for a minute, and returns how many milliseconds after the pause `holds`
/// first becomes true. The node sees the same all the time.
fn first_after_pause(
    cluster: Cluster,
    sample: ClusterSample,
    before_ms: u64,
    holds: fn(CatchUpStatus) -> bool,
) -> Option<u64> {
    let mut catch_up = CatchUp::new(Start { cluster, replay_until: 0, near_slots_max: 8 });
    for ms in (0..before_ms).step_by(20) {
        catch_up.poll(MonoTime::from_millis(ms), &sample);
    }
    (0..30_000).step_by(20).find(|ms| holds(catch_up.poll(MonoTime::from_millis(before_ms + PAUSE_MS + ms), &sample)))
}

fn asked() -> ClusterSample {
    ClusterSample { has_peers: true, others_asked: true, under_alpenglow: true, ..ClusterSample::default() }
}

#[test]
fn a_pause_is_not_taken_for_a_cluster_that_has_not_begun() {
    let begins = |status: CatchUpStatus| status.begins;
    assert_eq!(first_after_pause(Cluster::Joined, asked(), 100, begins), Some(3_000));
    assert_eq!(first_after_pause(Cluster::Unspecified, ClusterSample::default(), 100, begins), Some(6_000));
    assert_eq!(
        first_after_pause(Cluster::Unspecified, ClusterSample::default(), 0, begins),
        Some(6_000),
        "before the first poll"
    );
}

#[test]
fn a_cluster_that_had_not_begun_may_have_begun_during_the_pause() {
    for cluster in [Cluster::Begun, Cluster::Unspecified] {
        assert_eq!(first_after_pause(cluster, asked(), 10_000, |status| status.begins), Some(1_500));
    }
}

#[test]
fn a_pause_is_not_taken_for_silence() {
    assert_eq!(first_after_pause(Cluster::Joined, asked(), 100, |status| status.is_silent), Some(3_000));
}

#[test]
fn a_pause_is_not_taken_for_a_halted_cluster() {
    let near = ClusterSample { tip: 50, cluster_tip: 50, others_heard: true, holds_third: true, ..asked() };
    assert_eq!(first_after_pause(Cluster::Joined, near, 3_000, |status| status.stands_still), Some(15_000));
    assert_eq!(first_after_pause(Cluster::Joined, near, 3_000, |status| status.root_needs_us), Some(2_000));
    let far = ClusterSample { cluster_tip: 500, ..near };
    assert_eq!(first_after_pause(Cluster::Joined, far, 3_000, |status| status.root_needs_us), Some(20_000));
}
