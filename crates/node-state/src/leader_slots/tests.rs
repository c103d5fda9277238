use super::*;

const OWNER: Option<u64> = Some(1);

struct Chain {
    slots: LeaderSlots,
    problems: Problems,
    next: Slot,
}

impl Chain {
    /// Returns a test chain in which another leader's blocks in slots 0 to 3 are finalized.
    fn new(active_term: Option<u64>) -> Self {
        let mut chain = Self { slots: LeaderSlots::default(), problems: Problems::default(), next: 0 };
        chain.finalize(active_term, "BBBB");
        chain
    }

    /// Finalizes the next slots in one step, one per letter: `O` is our block, `x` our skipped slot, `B` another
    /// leader's block, and `.` another leader's skipped slot.
    fn finalize(&mut self, active_term: Option<u64>, letters: &str) -> Vec<LostWindow> {
        let slot = |(slot, letter)| FinalizedSlot {
            slot,
            is_own: matches!(letter, 'O' | 'x'),
            has_block: matches!(letter, 'O' | 'B'),
        };
        let slots: Vec<_> = (self.next..).zip(letters.chars().filter(|letter| *letter != ' ')).map(slot).collect();
        self.next += slots.len() as u64;
        self.slots.finalize(Machine { active_term, is_caught_up: true, tip: self.next - 1 }, &slots, &self.problems)
    }

    fn problem(&self) -> Option<String> {
        self.problems.get(ProblemKind::LeaderSlotsLost).map(|problem| problem.what)
    }
}

#[test]
fn each_lost_window_is_reported_once_with_its_cause() {
    let mut chain = Chain::new(OWNER);
    chain.slots.missed(4, "unclaimed");
    (4..8).for_each(|slot| chain.slots.missed(slot, "late"));
    (12..20).for_each(|slot| chain.slots.made(slot));
    assert_eq!(chain.finalize(OWNER, "xx"), []);
    let lost = chain.finalize(OWNER, "xx BBBB OOOO OOxx xxxx BBBB");
    let windows: Vec<_> = lost.iter().map(|window| (window.first_slot, window.slots_lost)).collect();
    assert_eq!(windows, [(4, 4), (16, 2), (20, 4)]);
    assert_eq!(
        lost[0].cause,
        "the store did not confirm the slot's claim in time (unclaimed); \
         the slot's time had passed before its block could be made (late)"
    );
    assert_eq!(lost[1].cause, "the block was made and sent, but the cluster skipped it");
    assert_eq!(lost[2].cause, "this machine did not begin the window before the cluster skipped it");
    assert_eq!(chain.finalize(OWNER, "BBBB"), []);
    assert!(chain.slots.lock().reports.is_empty());
}

#[test]
fn three_lost_windows_are_a_problem_until_an_own_block_is_finalized() {
    let mut chain = Chain::new(OWNER);
    chain.finalize(OWNER, "xxxx BBBB xxxx BBBB");
    assert_eq!(chain.problem(), None);
    chain.slots.missed(20, "refused");
    chain.finalize(OWNER, "xxxx BBBB");
    let problem = chain.problem().unwrap();
    assert!(problem.contains("last 3 leader windows") && problem.contains("(refused)"), "{problem}");
    chain.finalize(OWNER, "BBBB");
    assert!(chain.problem().is_some());
    chain.finalize(OWNER, "O");
    assert_eq!(chain.problem(), None);
    chain.finalize(OWNER, "xxx BBBB xxxx xxxx BBBB");
    assert_eq!(chain.problem(), None, "a window with one block does not count");
    chain.finalize(OWNER, "xxxx B");
    assert!(chain.problem().is_some(), "adjacent windows count");
}

#[test]
fn the_problem_ends_with_the_term() {
    for next_term in [None, Some(2)] {
        let mut chain = Chain::new(OWNER);
        chain.finalize(OWNER, "xxxx BBBB xxxx BBBB xxxx BBBB");
        assert!(chain.problem().is_some());
        chain.finalize(next_term, "BBBB");
        assert_eq!(chain.problem(), None);
    }
}

#[test]
fn a_halted_cluster_is_no_problem_of_the_owner() {
    for letters in ["xxxx .... xxxx .... xxxx .... xxxx BBBB", "xxxx xxxx xxxx xxxx BBBB"] {
        let mut chain = Chain::new(OWNER);
        assert_eq!(chain.finalize(OWNER, letters).len(), 4);
        assert_eq!(chain.problem(), None, "{letters}");
    }
}

#[test]
fn windows_before_a_takeover_do_not_count_against_the_new_owner() {
    for active_term in [None, OWNER] {
        let mut chain = Chain::new(None);
        let lost = chain.finalize(active_term, "xxxx BBBB xxxx BBBB xxxx BBBB");
        assert_eq!(lost.iter().filter(|window| window.cause == "this machine was standing by").count(), 3);
        assert_eq!(chain.problem(), None);
    }
}

#[test]
fn windows_before_the_start_are_not_reported() {
    let mut chain = Chain { slots: LeaderSlots::default(), problems: Problems::default(), next: 0 };
    assert_eq!(chain.finalize(OWNER, "BBBB xxxx BBBB xxxx BBBB xxxx BBBB"), []);
    assert_eq!(chain.problem(), None);
}

#[test]
fn reports_are_bounded_while_nothing_is_finalized() {
    let slots = LeaderSlots::default();
    (0..10_000).for_each(|slot| slots.missed(slot, "late"));
    (10_000..20_000).for_each(|slot| slots.made(slot));
    assert_eq!(slots.lock().reports.len(), REPORTS_MAX);
}
