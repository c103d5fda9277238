//! Finds the tower to continue and the process to replace in a takeover, even if the vote account changed identity.

use {
    super::{ClaimRequest, StoreError, StoreView, VoteStore, claim_error, seal::Purpose},
    crate::{error::ClaimError, tower::StoredTower},
    tandem_fence::{
        keys::Keys,
        kv::{Revision, Versioned},
        protocol::{self, Predecessor, ReadAll, Succession, WriteIntent},
        records::{IntentRecord, OwnerRecord, SEALED_ACCOUNT_SHAPE},
    },
    tandem_types::{InstanceId, Pubkey, Term},
};

/// One read of the vote store, with the owner that claiming the identity would replace and the tower to inherit.
#[derive(Clone)]
pub(super) struct ClaimBasis {
    view: StoreView,
    /// The process that loses the right to vote if we claim the identity.
    pub owner: Option<OwnerRecord>,
    /// Whether the process to take over from runs under the vote account's previous identity.
    asks_predecessor: bool,
    /// The vote account's latest tower, under any identity.
    pub tower: Option<StoredTower>,
    pub signed_by: Option<Pubkey>,
    /// Whether `tower` is stored under the previous identity's key.
    is_inherited: bool,
}

impl ClaimBasis {
    /// Returns the validator identity that last had the right to vote for the vote account, if it is not ours.
    pub fn predecessor(&self) -> Option<Pubkey> {
        self.view.before.as_ref().map(|before| before.identity)
    }

    /// Returns whether `vote-history export --seal` has forbidden further voting from this vote store.
    pub fn is_sealed(&self) -> bool {
        self.view.account.as_ref().is_some_and(|account| account.value.shape == SEALED_ACCOUNT_SHAPE)
    }

    /// Returns the process that last claimed our identity, ignoring the vote account's other identities.
    pub fn previous(&self) -> Option<InstanceId> {
        self.view.owner.as_ref().map(|owner| owner.value.instance)
    }

    /// Returns whether the only change since the read `earlier` is a new vote by the vote account's previous identity.
    pub fn only_tower_changed(&self, earlier: &Self) -> bool {
        let owners = |seen: &Self| {
            let before = seen.view.before.as_ref();
            let account = seen.view.account.as_ref().map(|account| account.mod_revision);
            (seen.view.owner_revision(), account, before.map(|before| (before.identity, owner_revision(before))))
        };
        let towers = |seen: &Self| {
            let revision = |tower: &Option<Versioned<Vec<u8>>>| tower.as_ref().map(|tower| tower.mod_revision);
            let before = seen.view.before.as_ref();
            let agave = before.and_then(|before| before.agave.as_ref()).map(|agave| revision(&agave.tower));
            (revision(&seen.view.tower), before.map(|before| revision(&before.tower)), agave)
        };
        self.view.before.is_some() && owners(self) == owners(earlier) && towers(self) != towers(earlier)
    }

    /// Returns the writes that assign the vote account and its latest tower to `identity` in a takeover. Fails if they
    /// would overwrite a tower that `identity` has stored for another vote account.
    pub fn succession(&self, keys: &Keys, identity: Pubkey) -> Result<Option<Succession>, String> {
        let Some((account, _)) = keys.account() else { return Ok(None) };
        let view = &self.view;
        let Some((tower, signed_by)) = self.tower.as_ref().zip(self.signed_by).filter(|_| self.is_inherited) else {
            return Ok(Some(Succession::own(view, identity, self.signed_by)));
        };
        let recorded = view.owner.as_ref().filter(|owner| view.tower.is_some() && owner.value.moved_to.is_none());
        if let Some(other) = recorded.and_then(|owner| owner.value.vote_account).filter(|other| other != account) {
            return Err(format!(
                "the tower of {identity} holds the votes of vote account {other}, and those of {account}, made by identity {}, would \
                 take its place; give {account} an identity of its own, or move {other} to another one first",
                self.predecessor().unwrap_or_default()
            ));
        }
        Ok(Some(Succession::inherits(view, identity, tower.bytes().to_vec(), signed_by)))
    }
}

fn owner_revision(before: &Predecessor) -> Revision {
    before.owner.as_ref().map_or(0, |owner| owner.mod_revision)
}

impl VoteStore {
    /// Reads everything that the vote store has for our identity, and for the vote account's previous identity.
    pub(super) fn read_all(&mut self) -> Result<StoreView, StoreError> {
        loop {
            let view = self.drive(ReadAll::new(&self.keys)).map_err(|ended| self.store_error(ended))?;
            let account = view.owner.as_ref().and_then(|owner| owner.value.vote_account);
            if let Some(account) = account.filter(|_| std::mem::take(&mut self.finds_account)) {
                self.vote_account = account;
                self.keys = self.keys.clone().for_account(&account);
                continue;
            }
            self.prepare_choice(&view)?;
            if self.follow(&view) {
                return self.check_imports().map(|()| view);
            }
        }
    }

    /// Returns whether `view` was read with the right keys for our hard fork and the vote account's previous identity.
    /// If not, it corrects the keys, and the caller must read again.
    pub(super) fn follow(&mut self, view: &StoreView) -> bool {
        let is_of_chain = self.is_of_chain(view);
        let named = view.account.as_ref().map(|account| account.value.identity).filter(|named| *named != self.identity);
        let examined = view.before.as_ref().map(|before| before.identity);
        self.keys = self.keys.clone().after(named);
        is_of_chain && named == examined
    }

    /// Returns the latest vote store read, or `None` if another identity took the vote account after `request`.
    pub(super) fn basis_for(&mut self, request: &ClaimRequest) -> Result<Option<ClaimBasis>, ClaimError> {
        if self.seen.is_none() {
            self.read().map_err(claim_error)?;
        }
        let term = |seen: &ClaimBasis| seen.owner.as_ref().map_or(Term(0), |owner| owner.term);
        // The transaction itself detects a new owner of our own identity.
        Ok(self.seen.clone().filter(|seen| seen.predecessor().is_none() || term(seen) == request.term_seen))
    }

    /// Builds the transaction that claims the identity, provided that the records that were read are unchanged.
    pub(super) fn protocol_request(
        &mut self,
        request: &ClaimRequest,
        seen: &ClaimBasis,
        purpose: Purpose,
    ) -> Result<protocol::ClaimRequest, ClaimError> {
        // The claim compares the account's record, so a seal that comes after this read makes it fail too.
        if seen.is_sealed() && purpose == Purpose::Use {
            return Err(ClaimError::Sealed);
        }
        let quarantined = |reason| ClaimError::Quarantined { store: self.kv.describe(), reason };
        let succession = seen.succession(&self.keys, self.identity).map_err(quarantined)?;
        let succession = succession.map(|taken| match purpose {
            Purpose::Use => taken.with_chains(self.chains_to_claim()),
            Purpose::Seal => taken.sealing(),
            Purpose::Unseal => taken,
        });
        let ClaimRequest { previous_host, host, version, standby_identity, reason, options, .. } = request.clone();
        Ok(protocol::ClaimRequest {
            owner_revision: request.owner_revision,
            term_seen: request.term_seen,
            previous_host,
            previous: seen.previous(),
            instance: self.instance,
            host,
            version,
            standby_identity,
            slot_at_claim: request.slot_at_claim,
            preference: request.preference,
            reason,
            claimed_at: request.claimed_at,
            lease: None,
            nonce: self.retry_clock.nonce(),
            succession,
            options,
        })
    }

    pub(super) fn requested(&self, owner_revision: Revision, intent: IntentRecord) -> WriteIntent {
        let predecessor =
            self.seen.as_ref().filter(|seen| seen.asks_predecessor).and_then(|seen| seen.view.before.as_ref());
        match predecessor {
            Some(before) => {
                let reason = format!("{}, as {}, which the vote account names now", intent.reason, self.identity);
                let intent = IntentRecord { reason, ..intent };
                WriteIntent::to_predecessor(&self.keys, owner_revision, self::owner_revision(before), intent)
            }
            None => WriteIntent::new(&self.keys, owner_revision, intent),
        }
    }

    /// Finds in `view` the process that a takeover would replace, and the tower that it must continue.
    pub(super) fn basis_from(&self, view: &StoreView) -> Result<ClaimBasis, String> {
        let account = view.account.as_ref().map(|account| &account.value);
        let signers = |identity: Pubkey| {
            let inherited = account.filter(|account| account.identity == identity).and_then(|account| account.tower_of);
            (identity, inherited)
        };
        let agave = view.agave.as_ref().and_then(|agave| agave.tower.as_ref());
        let mut bound = match &view.before {
            Some(before) => newest(before.tower.as_ref(), before.agave_tower(), signers(before.identity))?,
            None => None,
        };
        let is_inherited = bound.is_some();
        if bound.is_none() {
            bound = newest(view.tower.as_ref(), agave, signers(self.identity))?;
        }
        let (tower, signed_by) = bound.unzip();
        let (owner, asks_predecessor) = asked(view);
        Ok(ClaimBasis { view: view.clone(), owner, asks_predecessor, tower, signed_by, is_inherited })
    }
}

/// Returns the process that a takeover replaces, and whether it runs under the vote account's previous identity.
fn asked(view: &StoreView) -> (Option<OwnerRecord>, bool) {
    let own = view.owner.as_ref().map(|owner| &owner.value);
    let predecessor = view.before.as_ref().and_then(|before| Some((before.identity, before.predecessor()?)));
    match (own.filter(|own| !own.released), predecessor) {
        (None, Some((identity, predecessor))) => {
            (Some(OwnerRecord { moved_to: Some(identity), ..predecessor.clone() }), true)
        }
        (Some(_), _) | (None, None) => (own.cloned(), false),
    }
}

/// Returns the newer of the towers under Tandem's and agave's etcd keys, with its signer.
fn newest(
    tower: Option<&Versioned<Vec<u8>>>,
    agave: Option<&Versioned<Vec<u8>>>,
    signers: (Pubkey, Option<Pubkey>),
) -> Result<Option<(StoredTower, Pubkey)>, String> {
    let tower = tower.map(|tower| decode(tower, signers)).transpose()?;
    let Some(agave) = agave else { return Ok(tower) };
    let agave = decode(agave, signers).map_err(|error| format!("agave's key {}/tower: {error}", signers.0))?;
    // The newer tower builds on the other, because each takeover starts from the latest one.
    Ok(Some(tower.filter(|(tower, _)| tower.last_slot() >= agave.0.last_slot()).unwrap_or(agave)))
}

/// Decodes a tower signed by our identity or by the vote account's previous one, and returns the signer too.
fn decode(
    tower: &Versioned<Vec<u8>>,
    (identity, inherited): (Pubkey, Option<Pubkey>),
) -> Result<(StoredTower, Pubkey), String> {
    match (StoredTower::decode(tower.value.clone(), &identity), inherited) {
        (Ok(tower), _) => Ok((tower, identity)),
        (Err(error), None) => Err(error.to_string()),
        (Err(_), Some(signer)) => StoredTower::decode(tower.value.clone(), &signer)
            .map(|tower| (tower, signer))
            .map_err(|error| error.to_string()),
    }
}
