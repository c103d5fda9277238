//! Decodes one read of the vote store, and finds the tower that binds the next owner.

use {
    crate::{
        agave_keys::true_owner,
        keys::Keys,
        kv::{KeyValue, Op, Revision, TxnReply},
        records::{AccountRecord, BadRecord, OwnerRecord, WindowRecord},
        tower::StoredTower,
        votes::HistoryHead,
    },
    std::iter,
    tandem_types::{Pubkey, Term},
};

/// The records of an identity and its vote account, read in one transaction.
#[derive(Clone, Debug)]
pub struct StoreView {
    pub keys: Keys,
    /// The undecoded reply, which has the revisions that a claim compares, and any further reads of the caller.
    pub reply: TxnReply,
    pub owner: Option<OwnerRecord>,
    /// The owner of the vote account's previous identity, if `Keys::after` has named one.
    pub previous_owner: Option<OwnerRecord>,
    pub account: Option<AccountRecord>,
    pub window: Option<WindowRecord>,
    pub votes: Option<HistoryHead>,
    /// The vote account's latest tower under any identity, or the reason why it is unusable.
    pub latest_tower: Result<Option<LatestTower>, String>,
}

/// A verified tower and its origin.
#[derive(Clone, Debug)]
pub struct LatestTower {
    pub tower: StoredTower,
    pub signed_by: Pubkey,
    /// The identity under whose keys the tower is stored.
    pub stored_under: Pubkey,
}

impl StoreView {
    /// Returns the reads that [`Self::decode`] and a claim need.
    pub fn reads(keys: &Keys) -> Vec<Op> {
        let identities = iter::once(keys).chain(keys.before()).flat_map(Keys::owners_and_towers);
        let account = keys.account().map(|(_, key)| key).into_iter().chain(keys.directives());
        identities.chain([keys.window(), keys.votes()]).chain(account).map(Op::get).collect()
    }

    /// Decodes the reply to [`Self::reads`].
    pub fn decode(keys: Keys, reply: TxnReply) -> Result<Self, BadRecord> {
        let account = keys.account().map_or(Ok(None), |(_, key)| reply.record(&key))?;
        let tower_under = |keys| newest_tower(keys, &reply, account.as_ref()).transpose();
        let latest_tower = keys.before().into_iter().chain([&keys]).find_map(tower_under).transpose();
        Ok(Self {
            latest_tower,
            owner: true_owner(&keys, &reply)?,
            previous_owner: keys.before().map_or(Ok(None), |before| true_owner(before, &reply))?,
            window: reply.record(&keys.window())?,
            votes: reply.record(&keys.votes())?,
            account,
            keys,
            reply,
        })
    }

    /// Returns the revision of the `OwnerRecord`. A claim of the identity succeeds only while it is unchanged.
    pub fn owner_revision(&self) -> Revision {
        self.reply.revision_of(&self.keys.owner())
    }

    /// Returns the first term above `seen` and above all terms of the vote account and its identities.
    pub fn term_after(&self, seen: Term) -> Term {
        let owned = self.owner.iter().chain(&self.previous_owner).map(|owner| owner.term);
        let newest = owned.chain(self.account.as_ref().map(|account| account.term)).fold(seen, Term::max);
        newest.next()
    }

    /// Returns the tower that restricts the next vote. No tower was ever made in a chain that began with Alpenglow.
    pub fn tower(&self) -> Option<&StoredTower> {
        Some(&self.latest_tower.as_ref().ok()?.as_ref()?.tower).filter(|_| self.keys.chain().fork.is_none())
    }

    /// Returns the identity that last claimed the vote account, if it is not ours.
    pub fn predecessor(&self) -> Option<Pubkey> {
        self.account.as_ref().map(|account| account.identity).filter(|named| *named != self.keys.identity())
    }

    /// Returns the keys of the vote account's previous identity, unless that now votes for another vote account.
    pub fn replaced_identity(&self) -> Option<&Keys> {
        self.keys.before().filter(|_| self.previous_owner.iter().all(|owner| owner.other_account(&self.keys).is_none()))
    }
}

/// Returns the newer of an identity's towers under Tandem's and agave's keys. The newer one builds on the other,
/// because each takeover starts from the latest one.
fn newest_tower(keys: &Keys, reply: &TxnReply, account: Option<&AccountRecord>) -> Result<Option<LatestTower>, String> {
    let stored_under = keys.identity();
    // A copied tower has the previous identity's signature until the first vote.
    let inherited = account.filter(|account| account.identity == stored_under).and_then(|account| account.tower_of);
    let decode = |entry: &KeyValue| {
        let verify = |signed_by| {
            let tower = StoredTower::decode(entry.value.clone(), &signed_by).map_err(|error| error.to_string())?;
            Ok::<_, String>(LatestTower { tower, signed_by, stored_under })
        };
        verify(stored_under).or_else(|error| inherited.map_or(Err(error), verify))
    };
    let ours = reply.get(&keys.tower()).map(decode).transpose()?;
    let Some(agave) = keys.agave().and_then(|agave| reply.get(&agave.tower)) else { return Ok(ours) };
    let agave = decode(agave).map_err(|error| format!("agave's key {}: {error}", agave.key))?;
    Ok(Some(ours.filter(|ours| ours.tower.last_slot() >= agave.tower.last_slot()).unwrap_or(agave)))
}
