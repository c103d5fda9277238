//! Tests the dumping and replacement of duplicate blocks.

use super::check;

#[test]
fn a_version_the_cluster_did_not_agree_on_is_dumped() {
    check(
        "
        seen 1<0 2<1 3<2 4<2
        ready 1:1. 2:1. 3:1. 4:1
        executed 1:1
        frozen 1
        executed 2:1
        frozen 2      => begin 3<2, execute 3 0..1., begin 4<2, execute 4 0..1
        executed 3:1
        frozen 3
        agreed 2'     => drop 4, drop 3, drop 2, dump for 2'
        seen 2<1      => nothing
        ready 2:2.    => begin 2<1, execute 2 0..2.
        executed 2:2  => finish 2
        frozen 2'     => begin 3<2, execute 3 0..1.
        executed 4:1  => begin 4<2, execute 4 0..1
        agreed 2'     => nothing
        ",
    );
    // The confirmation comes before replay, and also covers a block that we find dead.
    check(
        "
        agreed 1' 2
        seen 1<0 2<1
        ready 1:1.
        executed 1:1
        frozen 1     => drop 1, dump for 1'
        seen 1<0
        ready 1:1. 2:1.
        executed 1:1
        frozen 1'    => begin 2<1, execute 2 0..1.
        failed 2     => dead 2, drop 2, dump for 2
        ",
    );
}

#[test]
fn a_version_that_is_at_hand_takes_the_place_of_ours() {
    check(
        "
        seen 1<0 2<1
        ready 1:1. 2:1.
        executed 1:1
        frozen 1       => begin 2<1, execute 2 0..1.
        failed 2       => dead 2
        superseded 1   => drop 2, drop 1, replace 1
        seen 1<0
        ready 1:2.     => begin 1<0, execute 1 0..2.
        superseded 1   => drop 1, replace 1
        seen 1<0
        ready 1:2.     => nothing
        executed 1:2   => begin 1<0, execute 1 0..2.
        executed 1:2   => finish 1
        frozen 1'      => begin 2<1, execute 2 0..1.
        superseded 3   => replace 3
        superseded 0   => ignored 0 Rooted
        ",
    );
}

#[test]
fn a_block_of_ours_on_a_version_that_goes_is_not_begun_while_it_is_made() {
    check(
        "
        seen 1<0
        ready 1:1.
        executed 1:1
        frozen 1
        own 2<1
        ready 2:1.
        superseded 1   => drop 2, drop 1, replace 1
        seen 1<0
        ready 1:2.
        executed 1:2
        frozen 1'      => nothing
        frozen 2       => begin 2<1, execute 2 0..1.
        ",
    );
}

#[test]
fn dumping_ends_after_ten_times() {
    let again = "
        seen 1<0
        ready 1:1.
        executed 1:1
        frozen 1     => drop 1, dump for 1'"
        .repeat(10);
    let last = again.lines().take(4).collect::<Vec<_>>().join("\n");
    check(&format!("agreed 1'{again}{last}\nfrozen 1 => gave up 1'\nagreed 1' => nothing"));
}
