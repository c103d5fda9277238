//! Tests what gets into the pool, and what becomes of it when a block is given up or its crank fails.

use {
    super::*,
    crate::{leading::LeadingState, topology::VerifiedBundle},
    solana_system_transaction::transfer,
    tandem_admin::problem::ProblemKind,
    tandem_tips::TipConfig,
    tandem_types::{Hash, Keypair},
};

const SOL: u64 = 1_000_000_000;

fn dropped(case: &Case) -> Vec<(&'static str, u64)> {
    case.world.shared.views.figures.scheduler.dropped.all().into_iter().filter(|(_, count)| *count > 0).collect()
}

fn send(case: &mut Case, transaction: Transaction) {
    case.world.writers.transactions.waits().send(case.world.verified(transaction)).expect("a reader");
    case.stage.settle(case.now);
}

/// Ends the block in production, and returns how many transactions it has.
pub(super) fn finish(case: &mut Case) -> usize {
    let before = case.made.len();
    for _ in 0..3 * case.slot_ms() {
        case.pass(0);
        case.told();
        if let Some((_, records)) = case.made.get(before) {
            return records.len();
        }
    }
    panic!("no block was finished in the time of three slots");
}

#[test]
fn offers_that_cannot_pay_or_have_expired_never_reach_the_queue() {
    let mut case = producing();
    let (blockhash, poor, to) = (case.world.root.last_blockhash(), Keypair::new(), Pubkey::new_from_array([9; 32]));
    let two_fees = case.world.root.minimum_balance(0) + 10_000;
    send(&mut case, transfer(&leader(), &poor.pubkey(), two_fees, blockhash));
    assert_eq!(finish(&mut case), 1);
    for lamports in 0..100 {
        send(&mut case, transfer(&Keypair::new(), &to, SOL, blockhash));
        send(&mut case, transfer(&poor, &poor.pubkey(), lamports, blockhash));
    }
    send(&mut case, transfer(&leader(), &to, SOL, Hash::new_from_array([1; 32])));
    send(&mut case, transfer(&leader(), &poor.pubkey(), two_fees, blockhash));
    assert_eq!(dropped(&case), [("duplicate", 1), ("expired", 1), ("fee_payer", 198)]);
    assert_eq!(finish(&mut case), 2);
}

#[test]
fn the_transactions_of_an_abandoned_block_go_into_the_next_one() {
    let mut case = producing();
    let transaction = transfer(&leader(), &Pubkey::new_from_array([9; 32]), SOL, case.world.root.last_blockhash());
    send(&mut case, transaction);
    case.ready(4, case.root());
    assert!(case.told().contains(&"abandoned 1".to_owned()));
    while case.claim(true).is_some_and(|slot| slot < 4) {}
    assert_eq!(finish(&mut case), 1);
}

#[test]
fn without_a_crank_a_block_has_no_bundles_and_no_stranger_calls_the_tip_program() {
    let mut case = new_case();
    let [payment_program, distribution_program, upload_authority] = [1, 2, 3].map(|n| Pubkey::new_from_array([n; 32]));
    let tips = Some(TipConfig { payment_program, distribution_program, upload_authority, commission_bps: 0 });
    case.restart_with(LeadingState::new(&crate::config::Leading { tips, ..Default::default() }, Default::default()));
    case.allow(Term(1));
    case.ready(1, case.root());
    assert_eq!(case.claim(true), Some(1));
    let (blockhash, to) = (case.world.root.last_blockhash(), Pubkey::new_from_array([9; 32]));
    let bundle = VerifiedBundle(vec![case.world.verified(transfer(&leader(), &to, SOL, blockhash))]);
    case.world.writers.bundles.waits().send(bundle).expect("a reader");
    send(&mut case, transfer(&leader(), &payment_program, SOL, blockhash));
    send(&mut case, transfer(&leader(), &to, 2 * SOL, blockhash));
    assert_eq!((finish(&mut case), dropped(&case)), (1, vec![("tip_program", 1)]));
    let problem = case.world.shared.views.figures.problems.get(ProblemKind::TipCrankFailed).expect("an alert");
    assert!(problem.what.contains("no configuration account"), "{}", problem.what);
}
