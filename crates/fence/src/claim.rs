//! Defines the one transaction that begins a term, and so fences every earlier owner.
//!
//! ```text
//!   compare   owner, account, directives == what was read
//!   write     owner (a higher term), claim/<instance>, account
//!   read      the tower, the vote history and the watermark, which no earlier owner can change any more
//! ```
//!
//! After `vote-update-validator` the old identity's lockouts still apply. The claim then also compares that identity's
//! owner and tower, copies the tower, and marks that owner as moved. The mark stops its leader slots, and also stops
//! Tandem's first version, which ignores `account`. An old identity that now votes for another vote account still has
//! all its votes for ours in its tower, so the claim copies the tower and leaves that owner alone.

use {
    crate::{
        agave_keys::{instance_value, true_owner},
        client::Client,
        error::Fault,
        fence::Extras,
        history::HistoryWindows,
        keys::Keys,
        kv::{Op, Txn},
        owned_term::OwnedTerm,
        records::{
            ACCOUNT_SHAPE, AccountRecord, ChainKey, ChainRecord, FORKED_ACCOUNT_SHAPE, OwnerRecord,
            REPEATED_FORK_ACCOUNT_SHAPE, Record, Seal,
        },
        view::{LatestTower, StoreView},
    },
    tandem_types::{Pubkey, Term},
};

/// The records that a claim writes.
pub struct NewTerm {
    /// The new owner record, whose nonce and vote account the claim fills in. A released one only fences.
    pub owner: OwnerRecord,
    /// The chains to list in the vote account's record, or `None` to keep the list.
    pub chains: Option<Vec<ChainRecord>>,
    /// The seal that the vote account's record has afterwards.
    pub seal: Option<Seal>,
    pub extras: Extras,
}

pub enum ClaimOutcome {
    /// The claim was written. The view shows the store after it.
    Claimed(StoreView, Box<OwnedTerm>),
    /// A compared key has changed since it was read.
    Refused(StoreView),
    /// The claim was not sent, because the stored tower is unusable or would be overwritten. The text says which.
    Forbidden(String),
}

/// Begins a new term, unless the store has changed since `view`.
pub fn claim(client: &mut Client, view: &StoreView, mut new: NewTerm) -> Result<ClaimOutcome, Fault> {
    assert!(new.owner.term >= view.term_after(Term(0)), "the term grows with every claim");
    assert_eq!(view.predecessor(), view.keys.before().map(Keys::identity), "the previous identity's keys were read");
    new.owner.nonce = client.retry_clock.nonce();
    new.owner.vote_account = view.keys.account().map(|(account, _)| *account);
    let txn = match transaction(view, &new) {
        Ok(txn) => new.extras.add_to(txn, &view.keys),
        Err(reason) => return Ok(ClaimOutcome::Forbidden(reason)),
    };
    let reply = client.send(&txn)?;
    // An earlier copy of a refused claim may have succeeded. The nonce rules out a clone of this process.
    if true_owner(&view.keys, &reply)?.as_ref() != Some(&new.owner) {
        return Ok(ClaimOutcome::Refused(StoreView::decode(view.keys.clone(), reply)?));
    }
    let after = StoreView::decode(view.keys.clone().after(None), reply)?;
    let term = Box::new(OwnedTerm::begin(&after, new.owner));
    Ok(ClaimOutcome::Claimed(after, term))
}

fn transaction(view: &StoreView, new: &NewTerm) -> Result<Txn, String> {
    let (keys, owner, latest) = (&view.keys, &new.owner, view.latest_tower.clone()?);
    let mut compared = vec![keys.owner()];
    compared.extend(keys.directives());
    let mut then = owner_writes(keys, owner);
    // An owner that crashed has left its claim key behind.
    let replaced = view.owner.as_ref().filter(|replaced| replaced.instance != owner.instance);
    then.extend(replaced.map(|replaced| Op::Delete { key: keys.claim(replaced.instance) }));
    if let Some((_, key)) = keys.account() {
        compared.push(key.clone());
        then.push(account_record(view, new, latest.as_ref()).put(key));
    }
    if let Some(inherited) = latest.filter(|latest| latest.stored_under != keys.identity()) {
        check_tower_is_replaceable(view, inherited.stored_under)?;
        compared.push(keys.tower());
        then.extend(keys.towers().map(|key| Op::Put { key, value: inherited.tower.bytes().to_vec() }));
    }
    if let Some(before) = view.replaced_identity() {
        compared.extend(before.owners_and_towers());
        let moved = OwnerRecord { released: true, moved_to: Some(keys.identity()), ..owner.clone() };
        then.extend(owner_writes(before, &moved));
    }
    // The reads come last, so that they return the copied tower.
    let reads = [StoreView::reads(keys), vec![HistoryWindows::read(keys)]].concat();
    let compares = compared.into_iter().map(|key| view.reply.unchanged(key)).collect();
    Ok(Txn { compares, then: [then, reads.clone()].concat(), otherwise: reads })
}

fn owner_writes(keys: &Keys, owner: &OwnerRecord) -> Vec<Op> {
    let (key, value) = (keys.claim(owner.instance), owner.term.to_string().into_bytes());
    let claim = if owner.released { Op::Delete { key } } else { Op::Put { key, value } };
    // From here on no agave node can store a tower, and without storing it it sends no vote.
    let lock =
        keys.agave().map(|agave| Op::Put { key: agave.instance.clone(), value: instance_value(&owner.instance) });
    [owner.put(keys.owner()), claim].into_iter().chain(lock).collect()
}

fn account_record(view: &StoreView, new: &NewTerm, latest: Option<&LatestTower>) -> AccountRecord {
    let (forks, chains) = match &new.chains {
        Some(chains) => (chains.iter().map(|chain| chain.fork).collect(), chains.clone()),
        None => view.account.clone().map(|account| (account.forks, account.chains)).unwrap_or_default(),
    };
    let is_repeated = (0..chains.len()).any(|index| ChainKey::of(&chains, index).shred_version.is_some());
    let shape = match (new.seal, forks.len()) {
        (Some(seal), _) => seal as u32,
        _ if is_repeated => REPEATED_FORK_ACCOUNT_SHAPE,
        (None, 0 | 1) => ACCOUNT_SHAPE,
        _ => FORKED_ACCOUNT_SHAPE,
    };
    let identity = view.keys.identity();
    let tower_of = latest.map(|latest| latest.signed_by).filter(|signer| *signer != identity);
    let OwnerRecord { term, instance, nonce, .. } = new.owner;
    AccountRecord { shape, identity, term, instance, nonce, tower_of, forks, chains }
}

/// Fails if our identity's tower holds the votes of another vote account, which a copied tower would overwrite.
fn check_tower_is_replaceable(view: &StoreView, predecessor: Pubkey) -> Result<(), String> {
    let (keys, identity) = (&view.keys, view.keys.identity());
    let voter = view.owner.as_ref().filter(|owner| view.reply.get(&keys.tower()).is_some() && owner.moved_to.is_none());
    match voter.and_then(|owner| owner.other_account(keys)).zip(keys.account()) {
        None => Ok(()),
        Some((other, (account, _))) => Err(format!(
            "the tower of {identity} holds the votes of vote account {other}, and those of {account}, made by identity \
             {predecessor}, would take its place; give {account} an identity of its own, or move {other} to another \
             one first"
        )),
    }
}
