//! Tests the replay of blocks with an UpdateParent marker.

use super::check;

const ONE_AND_TWO_FROZEN: &str = "
    seen 1<0 2<1
    ready 1:1. 2:1.
    executed 1:1
    frozen 1
    executed 2:1
    frozen 2
";

fn check_after_two_blocks(case: &str) {
    check(&format!("{ONE_AND_TWO_FROZEN}{case}"));
}

#[test]
fn a_marker_discards_the_bank_and_the_slot_starts_again_on_the_new_parent() {
    check_after_two_blocks(
        "
        seen 4<2
        ready 4:3     => begin 4<2, execute 4 0..3
        updated 4<1   => drop 4, restart 4<1
        ready 4:1     => nothing
        executed 4:3  => begin 4<1, execute 4 0..1
        updated 4<1   => nothing
        executed 4:1  => nothing
        ready 4:3.    => execute 4 1..3.
        executed 4:3  => finish 4
        frozen 4
        root 4        => drop 2
        ",
    );
}

#[test]
fn a_marker_may_name_another_version_of_the_same_parent_slot() {
    check_after_two_blocks(
        "
        seen 4<2
        ready 4:2
        executed 4:2
        updated 4<2   => drop 4, restart 4<2
        ready 4:1     => begin 4<2, execute 4 0..1
        ",
    );
}

#[test]
fn the_old_parent_need_not_exist_and_a_missing_new_parent_is_repaired() {
    check(
        "
        seen 4<3      => missing 3 for 4
        ready 4:2     => nothing
        updated 4<0   => restart 4<0
        ready 4:1     => begin 4<0, execute 4 0..1
        updated 8<6   => restart 8<6, missing 6 for 8
        ",
    );
}

#[test]
fn a_slot_dropped_with_its_old_parent_comes_back_with_its_marker() {
    check_after_two_blocks(
        "
        seen 3<1 8<2
        ready 3:1.
        executed 3:1
        frozen 3
        root 3        => drop 8, drop 2
        updated 8<3   => restart 8<3
        ready 8:1     => begin 8<3, execute 8 0..1
        ",
    );
}

#[test]
fn a_marker_does_not_revive_a_dead_block() {
    check_after_two_blocks(
        "
        seen 4<2
        condemned 4   => dead 4
        updated 4<1
        ready 4:3.    => nothing
        ",
    );
}

#[test]
fn our_own_block_moves_to_its_new_parent_whoever_reports_it_first() {
    for reports in
        ["own 4<1\n updated 4<1\n frozen 4", "updated 4<1\n own 4<1\n frozen 4", "own 4<1\n frozen 4\n updated 4<1"]
    {
        check_after_two_blocks(&format!("own 4<2\n {reports}\n ready 4:3. => nothing\n root 4 => drop 2"));
    }
}

#[test]
fn our_own_block_goes_on_after_its_first_parent_was_replaced() {
    check_after_two_blocks(
        "
        own 4<2
        superseded 2  => drop 4, drop 2, replace 2
        own 4<1       => nothing
        frozen 4      => nothing
        root 4        => nothing
        ",
    );
}

/// A new root prunes our block's parent, and the block switches parents. Replay must still leave it to the producer.
#[test]
fn our_own_block_goes_on_after_a_root_dropped_the_fork_of_its_first_parent() {
    check(
        "
        seen 1<0 2<0
        ready 1:1. 2:1.
        executed 1:1 2:1
        frozen 1 2
        own 4<2
        root 1        => drop 4, drop 2
        seen 4<2
        own 4<1       => nothing
        updated 4<1   => restart 4<1
        ready 4:1     => nothing
        frozen 4      => nothing
        ",
    );
}
