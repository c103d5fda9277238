//! Keeps the delegators' share of block fees in the leader's vote account until the epoch ends (SIMD-0123).

use {
    solana_account::{AccountSharedData, ReadableAccount, WritableAccount},
    solana_vote_interface::state::VoteStateV4,
};

/// Adds `lamports` to a vote account's balance and pending delegator rewards. Returns false and changes nothing if the
/// account is not V4 or a sum would overflow (fee_distribution.rs: `deposit_delegator_fees`).
pub fn credit_delegators(account: &mut AccountSharedData, lamports: u64) -> bool {
    let (Some(pending), Some(balance)) =
        (pending(account).and_then(|pending| pending.checked_add(lamports)), account.lamports().checked_add(lamports))
    else {
        return false;
    };
    set_pending(account, pending);
    account.set_lamports(balance);
    true
}

/// Withdraws a vote account's pending delegator rewards and returns their lamports, or `None` if none are pending. If
/// `closing_stake`, its effective stake in the ending epoch, is `Some(0)`, no delegator can be paid, so the lamports
/// stay as ordinary balance and 0 is returned (partitioned_epoch_rewards/calculation.rs: `sweep_vote_account`).
pub fn take_delegator_rewards(account: &mut AccountSharedData, closing_stake: Option<u64>) -> Option<u64> {
    let held = pending(account).filter(|pending| *pending > 0)?;
    set_pending(account, 0);
    if closing_stake == Some(0) {
        return Some(0);
    }
    // The vote program forbids withdrawing pending rewards, so only a genesis account can hold less.
    let taken = held.min(account.lamports());
    account.set_lamports(account.lamports() - taken);
    Some(taken)
}

fn pending(account: &AccountSharedData) -> Option<u64> {
    let data = account.data();
    let is_v4 = data.len() >= VoteStateV4::size_of() && data.starts_with(&V4_TAG);
    is_v4.then(|| u64::from_le_bytes(*data[PENDING_AT..].first_chunk().expect("invariant: the size was looked at")))
}

fn set_pending(account: &mut AccountSharedData, lamports: u64) {
    account.data_as_mut_slice()[PENDING_AT..PENDING_AT + 8].copy_from_slice(&lamports.to_le_bytes());
}

const V4_TAG: [u8; 4] = 3_u32.to_le_bytes();
/// The offset of `pending_delegator_rewards` in `VoteStateV4`, after the tag, four keys and two commissions.
const PENDING_AT: usize = 4 + 4 * 32 + 2 * 2;

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            VoteAccount,
            test_accounts::{v5_data, vote_data, vote_data_with_lamports},
        },
    };

    fn held(account: &AccountSharedData) -> u64 {
        VoteAccount::parse(account).unwrap().state().pending_delegator_rewards
    }

    #[test]
    fn delegators_get_what_was_put_by_for_them() {
        let mut account = vote_data_with_lamports(VoteStateV4::default(), 1_000);
        assert!(credit_delegators(&mut account, 30) && credit_delegators(&mut account, 12));
        assert_eq!((held(&account), account.lamports()), (42, 1_042));
        assert!(!credit_delegators(&mut account, u64::MAX), "neither sum may overflow");
        assert_eq!((held(&account), account.lamports()), (42, 1_042));
        let mut unstaked = account.clone();
        assert_eq!(take_delegator_rewards(&mut account, Some(5)), Some(42));
        assert_eq!((held(&account), account.lamports()), (0, 1_000));
        assert_eq!(take_delegator_rewards(&mut account, Some(5)), None);
        assert_eq!(take_delegator_rewards(&mut unstaked, Some(0)), Some(0));
        assert_eq!((held(&unstaked), unstaked.lamports()), (0, 1_042));
    }

    #[test]
    fn other_layouts_hold_nothing_for_delegators() {
        let mut old = vote_data(VoteStateV4::default());
        old.data_as_mut_slice()[0] = 2;
        let mut short = vote_data(VoteStateV4::default());
        short.set_data_from_slice(&vote_data(VoteStateV4::default()).data()[..3_000]);
        for mut account in [old, short, v5_data()] {
            assert!(!credit_delegators(&mut account, 1));
            assert_eq!(take_delegator_rewards(&mut account, None), None);
        }
    }
}
