//! Tests the longest lockout that a validator can build while it votes alone on a fork. A validator that has lost its
//! tower must wait at least that long before it votes again.

use {crate::tests::harness::play, proptest::prelude::*, tandem_types::Slot};

/// The most votes that a validator can stack alone on a fork, as a ninth fails agave's `VOTE_THRESHOLD_DEPTH` check.
const STACK_MAX: usize = 8;
/// The longest lockout, in slots, of a validator that votes alone on a fork: 2^8, for the oldest of its eight votes.
const LOCKED_MAX: Slot = 256;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn no_stack_of_a_voter_alone_binds_longer_than_the_deepest_of_eight(
        // A gap above two expires the newest vote, so a deep tower needs long runs of small gaps.
        gaps in prop::collection::vec(prop_oneof![12 => 1u64..3, 1 => 1u64..70, 1 => 1u64..400], 1..24),
        stake in 1u64..34,
    ) {
        let slots: Vec<u64> = gaps.iter().scan(0, |slot, gap| { *slot += gap; Some(*slot) }).collect();
        let names = |between: &str| slots.iter().map(u64::to_string).collect::<Vec<_>>().join(between);
        let others = 100 - stake;
        let world = play(&format!(
            "voters me={stake} others={others}\n forks {}\n adopt\n freeze {}", names("-"), names(" ")
        ));
        prop_assert!(!world.decisions.is_empty());
        let mut unseen = Vec::new();
        for decision in &world.decisions {
            unseen.push(decision.slot);
            let stack = decision.tower.votes.iter().filter(|vote| unseen.contains(&vote.slot()));
            let (mut votes, mut until) = (0, 0);
            for vote in stack {
                votes += 1;
                until = until.max(vote.last_locked_out_slot());
            }
            prop_assert!(votes <= STACK_MAX, "{votes} votes at {}", decision.slot);
            prop_assert!(until <= decision.slot + LOCKED_MAX, "locked until {until} at {}", decision.slot);
        }
    }
}
