//! Tests identities that have more than one vote account.

use super::*;

#[test]
fn an_identity_that_left_for_another_account_is_not_fenced() {
    let kv = SharedKv::new();
    let other = Pubkey::new_from_array([6; 32]);
    owner(&kv, 1, A, &[1, 2]).release(UnixMillis(1)).unwrap();
    let mut left = open_for(&kv, 2, A, other);
    take(&mut left);
    let _ = record(&mut left, 3, A).unwrap();
    let mut new = open(&kv, 3, B);
    let seen = new.read().unwrap();
    assert_eq!(seen.owner, None, "there is nobody to ask");
    // All that A ever voted for the account is in the tower it has now.
    assert_eq!(last(&new.claim(request(&seen)).unwrap()), Some(3));
    assert!(record(&mut left, 4, A).is_ok() && record(&mut new, 4, B).is_ok());
}

#[test]
fn votes_for_another_account_are_not_written_over() {
    let kv = SharedKv::new();
    let other = Pubkey::new_from_array([6; 32]);
    owner(&kv, 1, A, &[1, 2]).release(UnixMillis(1)).unwrap();
    let mut busy = open_for(&kv, 2, B, other);
    take(&mut busy);
    let _ = record(&mut busy, 50, B).unwrap();
    busy.release(UnixMillis(1)).unwrap();
    let before = kv.memory();
    let mut new = open(&kv, 3, B);
    let seen = new.read().unwrap();
    let Err(ClaimError::Quarantined { reason, .. }) = new.claim(request(&seen)) else { panic!("it must be refused") };
    assert!(reason.contains(&other.to_string()) && reason.contains("identity of its own"), "{reason}");
    assert_eq!(kv.memory(), before);
    // Once the other account has gone to somebody else, the tower went with it.
    take(&mut open_for(&kv, 4, C, other));
    assert_eq!(last(&take(&mut open(&kv, 5, B))), Some(2));
}
