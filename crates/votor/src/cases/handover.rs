//! What a new owner votes for first.

use crate::harness::check;

/// A handover with a distant store takes several slots, and their votes are rewarded for eight.
#[test]
fn a_new_owner_votes_for_the_blocks_that_were_rooted_during_the_handover() {
    let rooted = "
        block 4a on 3r
        1 2 3 4 notarize 4a    => proof notarized 4a; proof fast 4a; final 4a; root 4a
        block 5a on 4a
        1 2 3 4 notarize 5a    => proof notarized 5a; proof fast 5a; final 5a; root 5a
        block 6a on 5a";
    for takeover in [
        "adopt notarize 4a => record notarize 5a; record notarize 6a",
        "adopt => record notarize 4a, notarize 5a; record notarize 6a",
        "adopt skip 4",
        "floor 5",
    ] {
        check(&format!("{rooted}\n{takeover}"));
    }
}
