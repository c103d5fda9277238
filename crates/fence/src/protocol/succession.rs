//! Moves a vote account to a new validator identity. After `vote-update-validator` the old identity's lockouts still
//! apply, so one vote store transaction stops the old identity and copies its tower:
//!
//! ```text
//!   compare   owner, account == what was read;  of the old identity: owner, tower == what was read
//!   write     owner, account, log;  tower := the old tower;  of the old identity: owner(moved to us), log
//! ```
//!
//! Overwriting the old identity's owner record notifies its machine at once and stops it from reserving leader slots.
//! It also stops Tandem's first version, which ignores the `account` key. The copy ensures that the vote account's
//! latest tower is always stored under its current identity.
//!
//! If the old identity has moved to another vote account, its tower still has all its votes for ours. The claim then
//! copies the tower and leaves that owner alone.

use {
    super::{Fault, Reads, StoreView, get, raw, record, revision_of, unchanged},
    crate::{
        agave_keys::{AgaveView, instance_value, true_owner},
        keys::Keys,
        kv::{Compare, Op, Revision, Versioned},
        records::{
            ACCOUNT_SHAPE, AccountRecord, ChainKey, ChainRecord, FORKED_ACCOUNT_SHAPE, LogRecord, OwnerRecord,
            REPEATED_FORK_ACCOUNT_SHAPE, Record, SEALED_ACCOUNT_SHAPE,
        },
    },
    tandem_types::{Pubkey, Slot, Term},
};

/// The owner, tower and heartbeat that the vote store has for the vote account's previous validator identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Predecessor {
    pub identity: Pubkey,
    pub owner: Option<Versioned<OwnerRecord>>,
    pub tower: Option<Versioned<Vec<u8>>>,
    pub agave: Option<AgaveView>,
    /// Whether the vote account's previous identity now votes for another vote account.
    pub elsewhere: bool,
    /// The revision of the newest heartbeat of the vote account's previous identity, or 0 if there is none.
    pub beat: Revision,
}

/// Returns the operations that read the keys of a vote account's previous identity, for [`Predecessor::read`].
pub(super) fn reads(before: &Keys) -> Vec<Op> {
    let mut reads = vec![get(before.owner()), get(before.tower()), get(before.alive())];
    if let Some(agave) = before.agave() {
        reads.extend([get(agave.instance.clone()), get(agave.tower.clone())]);
    }
    reads
}

impl Predecessor {
    pub(super) fn read(
        identity: Pubkey,
        account: Pubkey,
        mirrored: bool,
        reads: &mut Reads<'_>,
    ) -> Result<Self, Fault> {
        let (owner, tower) = (record::<OwnerRecord>(reads.next()?)?, raw(reads.next()?)?);
        let beat = revision_of(raw(reads.next()?)?.as_ref());
        let agave = if mirrored { Some(reads.agave()?) } else { None };
        let owner = true_owner(owner, agave.as_ref());
        let elsewhere = owner.as_ref().and_then(|owner| owner.value.vote_account).is_some_and(|other| other != account);
        Ok(Self { identity, owner, tower, agave, elsewhere, beat })
    }

    /// Returns the owner of the vote account's previous identity, unless that identity now uses another vote account.
    pub fn predecessor(&self) -> Option<&OwnerRecord> {
        self.owner.as_ref().map(|owner| &owner.value).filter(|_| !self.elsewhere)
    }

    /// Returns the tower that an agave node may have written under the previous identity.
    pub fn agave_tower(&self) -> Option<&Versioned<Vec<u8>>> {
        self.agave.as_ref()?.tower.as_ref()
    }

    fn compares(&self, keys: &Keys) -> Vec<Compare> {
        if self.elsewhere {
            return Vec::new();
        }
        let mut compares = vec![
            unchanged(keys.owner(), revision_of(self.owner.as_ref())),
            unchanged(keys.tower(), revision_of(self.tower.as_ref())),
        ];
        if let (Some(agave), Some(view)) = (keys.agave(), &self.agave) {
            compares.push(unchanged(agave.instance.clone(), revision_of(view.instance.as_ref())));
            compares.push(unchanged(agave.tower.clone(), revision_of(view.tower.as_ref())));
        }
        compares
    }

    fn writes(&self, keys: &Keys, identity: Pubkey, owner: &OwnerRecord, log: &LogRecord) -> Vec<Op> {
        if self.elsewhere {
            return Vec::new();
        }
        let moved = OwnerRecord { released: true, lease: None, moved_to: Some(identity), ..owner.clone() };
        let before = log.ended.as_ref().map_or(String::new(), |why| format!("{why}; "));
        let ended = Some(format!("{before}the vote account's identity is {identity} now"));
        let log = LogRecord { ended, ..log.clone() };
        let mut writes = vec![
            Op::Put { key: keys.owner(), value: moved.encode() },
            Op::Put { key: keys.log(owner.term), value: log.encode() },
            Op::Delete { key: keys.claim(owner.instance) },
        ];
        if let Some(agave) = keys.agave() {
            writes.push(Op::Put { key: agave.instance.clone(), value: instance_value(&owner.instance) });
        }
        writes
    }
}

/// The part of a takeover's vote store transaction that assigns the vote account and its tower to our identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Succession {
    pub identity: Pubkey,
    account: Revision,
    /// The highest term (takeover number) stored for the vote account or its identities. The new term must exceed it.
    pub(super) term_seen: Term,
    tower: TowerOrigin,
    before: Option<Predecessor>,
    /// The hard fork slots for which the vote account has a vote history, to be stored in [`AccountRecord::forks`].
    forks: Vec<Option<Slot>>,
    chains: Vec<ChainRecord>,
    seals: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum TowerOrigin {
    /// The takeover keeps the tower that is stored under our identity. An earlier identity may have signed it.
    Own { signed_by: Option<Pubkey> },
    /// The takeover copies the tower of the vote account's previous identity over the one stored under our identity.
    Other { tower: Vec<u8>, signed_by: Pubkey, replaces: Revision },
}

impl Succession {
    /// Assigns the vote account to `identity` and keeps its stored tower, which an earlier identity may have signed.
    pub fn own(view: &StoreView, identity: Pubkey, signed_by: Option<Pubkey>) -> Self {
        Self::new(view, identity, TowerOrigin::Own { signed_by })
    }

    /// Assigns the vote account to `identity`, and copies the `tower` of the account's previous identity to it.
    pub fn inherits(view: &StoreView, identity: Pubkey, tower: Vec<u8>, signed_by: Pubkey) -> Self {
        let replaces = revision_of(view.tower.as_ref());
        Self::new(view, identity, TowerOrigin::Other { tower, signed_by, replaces })
    }

    fn new(view: &StoreView, identity: Pubkey, tower: TowerOrigin) -> Self {
        let voted_term = view.account.as_ref().map_or(Term(0), |account| account.value.term);
        let owned =
            view.before.as_ref().and_then(|before| before.owner.as_ref()).map_or(Term(0), |owner| owner.value.term);
        let term_seen = view.term().max(voted_term).max(owned);
        let forks = view.account.as_ref().map_or_else(Vec::new, |account| account.value.forks.clone());
        let chains = view.account.as_ref().map_or_else(Vec::new, |account| account.value.chains.clone());
        let account = revision_of(view.account.as_ref());
        Self { identity, account, term_seen, tower, before: view.before.clone(), forks, chains, seals: false }
    }

    /// Makes this transaction seal the vote store, which forbids voting from it because its votes were exported to
    /// another validator. A later claim of the identity without this call lifts the seal.
    pub fn sealing(self) -> Self {
        Self { seals: true, ..self }
    }

    /// Sets the hard forks for which the vote account's record lists a vote history.
    pub fn with_chains(self, chains: Vec<ChainRecord>) -> Self {
        Self { forks: chains.iter().map(|chain| chain.fork).collect(), chains, ..self }
    }

    pub(super) fn compares(&self, keys: &Keys) -> Vec<Compare> {
        let Some((_, account)) = keys.account() else { return Vec::new() };
        let mut compares = vec![unchanged(account, self.account)];
        if let TowerOrigin::Other { replaces, .. } = &self.tower {
            compares.push(unchanged(keys.tower(), *replaces));
        }
        if let (Some(before), Some((_, keys))) = (&self.before, keys.before()) {
            compares.extend(before.compares(keys));
        }
        compares
    }

    /// Returns the writes that assign the vote account and its tower to the new identity. They must come before the
    /// transaction's read of the tower, so that this read returns the copied tower.
    pub(super) fn writes(&self, keys: &Keys, owner: &OwnerRecord, log: &LogRecord) -> Vec<Op> {
        let Some((_, account)) = keys.account() else { return Vec::new() };
        let mut writes = vec![Op::Put { key: account, value: self.record(owner).encode() }];
        if let TowerOrigin::Other { tower, .. } = &self.tower {
            writes.push(Op::Put { key: keys.tower(), value: tower.clone() });
            if let Some(agave) = keys.agave() {
                writes.push(Op::Put { key: agave.tower.clone(), value: tower.clone() });
            }
        }
        if let (Some(before), Some((_, keys))) = (&self.before, keys.before()) {
            writes.extend(before.writes(keys, self.identity, owner, log));
        }
        writes
    }

    pub(super) fn record(&self, owner: &OwnerRecord) -> AccountRecord {
        let tower_of = match &self.tower {
            TowerOrigin::Own { signed_by } => *signed_by,
            TowerOrigin::Other { signed_by, .. } => Some(*signed_by),
        };
        let tower_of = tower_of.filter(|signer| *signer != self.identity);
        let (identity, term, instance, nonce) = (self.identity, owner.term, owner.instance, owner.nonce);
        let (forks, chains) = (self.forks.clone(), self.chains.clone());
        let is_repeated = (0..chains.len()).any(|index| ChainKey::of(&chains, index).shred_version.is_some());
        let shape = match forks.len() {
            _ if self.seals => SEALED_ACCOUNT_SHAPE,
            _ if is_repeated => REPEATED_FORK_ACCOUNT_SHAPE,
            0 | 1 => ACCOUNT_SHAPE,
            _ => FORKED_ACCOUNT_SHAPE,
        };
        AccountRecord { shape, identity, term, instance, nonce, tower_of, forks, chains }
    }
}
