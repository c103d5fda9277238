//! Moves a vote account between identities. After `vote-update-validator` the recorded votes still bind the account, so
//! a claim under the new identity takes over from the old one in a single transaction:
//!
//! ```text
//!   compare   owner, account == what was read;  of the old identity: owner, tower == what was read
//!   write     owner, account, log;  tower := the old tower;  of the old identity: owner(moved to us), log
//! ```
//!
//! Writing the old owner record fences that identity's leader slots and its machines of the first version, which ignore
//! the account's record, and notifies its watch at once. Comparing and copying the tower keeps the account's latest
//! tower under the key of its current identity at all times.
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

/// The records of the other identity that last claimed the vote account.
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

/// Returns the reads of the vote account's previous identity, which [`Predecessor::read`] decodes.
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

    /// Returns the previous identity's owner record, unless it now votes for another account.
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

/// The part of a claim that assigns the vote account and its tower to the claiming identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Succession {
    pub identity: Pubkey,
    account: Revision,
    /// The highest term of ownership in any record that was read. The identity is claimed for a higher one.
    pub(super) term_seen: Term,
    tower: TowerOrigin,
    before: Option<Predecessor>,
    /// The new value of [`AccountRecord::forks`].
    forks: Vec<Option<Slot>>,
    chains: Vec<ChainRecord>,
    seals: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum TowerOrigin {
    /// The tower stored for the claiming identity stays, whoever signed it.
    Own { signed_by: Option<Pubkey> },
    /// Another identity's tower replaces the one stored for the claiming identity.
    Other { tower: Vec<u8>, signed_by: Pubkey, replaces: Revision },
}

impl Succession {
    /// Creates a succession that keeps the tower stored for `identity`. Its signer may be an earlier identity.
    pub fn own(view: &StoreView, identity: Pubkey, signed_by: Option<Pubkey>) -> Self {
        Self::new(view, identity, TowerOrigin::Own { signed_by })
    }

    /// Creates a succession in which `identity` inherits the vote account's `tower` from another identity.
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

    /// Makes this claim mark the vote account's votes as exported for good. Any other claim clears that mark.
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

    /// Returns the writes that assign the vote account. They must precede the claim's read of an inherited tower.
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
