//! Implements the vote store over any key-value store. Reads, claims, records and releases each have a deadline.
//!
//! Calls block on purpose, on a dedicated thread, so nothing else is recorded while a write's outcome is unknown.

#[cfg(test)]
mod account_tests;
mod batch;
#[cfg(test)]
mod batch_tests;
mod forks;
mod hints;
#[cfg(test)]
mod last_seen_tests;
mod leader_slots;
mod merge;
mod proofs;
mod recover;
#[cfg(test)]
mod recover_tests;
mod refusal_state;
mod release;
mod rescue;
#[cfg(test)]
mod resolve_tests;
mod retry;
mod retry_budget;
mod seal;
mod snapshot;
mod succession;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod vote_tests;
mod votes;

pub use {
    batch::{BATCH_DECISIONS_MAX, Batch, RecordedBatch},
    forks::{ChainFork, IMPORT_HOST, StoredChain, chain_flags},
    hints::{HeartbeatError, HeartbeatStatus, HeartbeatWriter, announce, read_activity},
    merge::{Comparison, VoteFile},
    proofs::{LeaderSlotClaim, RecordPosition, RecordedTowerVote},
    rescue::{RescueError, copy_for_rescue},
    snapshot::{Record, StoreSnapshot},
    votes::{RecordedVotes, StoredHistory},
};

use {
    crate::{
        check::well_formed,
        decision::Tower,
        error::{ClaimError, RecordError, StoreError},
        last_seen::LastSeen,
        retry_clock::RetryClock,
        tower::StoredTower,
    },
    leader_slots::LeaderSlots,
    seal::Purpose,
    snapshot::last_vote,
    std::time::Duration,
    succession::ClaimBasis,
    tandem_fence::{
        agave_keys::AgaveView,
        keys::Keys,
        kv::{Kv, KvError, Revision, Versioned},
        protocol::{
            self, ClaimOptions, ClaimOutcome, Fault, IntentOutcome, Ownership, Quarantine, ReadLogs, RecordTowerVote,
            Release, SeenRevision, StoreView,
        },
        records::{AccountRecord, IntentRecord, LogRecord, OwnerRecord, Preference, WindowRecord},
        votes::HistoryHead,
    },
    tandem_role::ClaimFacts,
    tandem_types::{Hash, InstanceId, Pubkey, Slot, Term, UnixMillis},
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VoteStoreConfig {
    pub genesis_hash: Hash,
    pub identity: Pubkey,
    /// The vote account, which the vote store lets only one identity vote for at a time. Read-only tools need none.
    pub vote_account: Option<Pubkey>,
    pub instance: InstanceId,
    pub limits: Limits,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The time limit for one transaction of the key-value store.
    pub call_deadline: Duration,
    /// The time limit for an operation with all its retries (`--etcd-write-timeout`).
    pub write_timeout: Duration,
}

#[doc(alias("TowerStorage", "VoteHistoryStorage"))]
pub struct VoteStore {
    kv: Box<dyn Kv>,
    retry_clock: Box<dyn RetryClock>,
    keys: Keys,
    identity: Pubkey,
    vote_account: Pubkey,
    /// Whether the vote account's address was not given, and must still be read from the identity's owner record.
    finds_account: bool,
    chain: forks::Selection,
    instance: InstanceId,
    limits: Limits,
    // The newest state ever seen. A store that later shows less is quarantined (I6).
    seen_revision: SeenRevision,
    newest_term: Term,
    newest_vote: Option<Slot>,
    highest_watermark: Option<Slot>,
    quarantine: Option<String>,
    /// The slot up to which voting is forbidden, because an operator has accepted that the vote store lost votes.
    accepted: Option<Slot>,
    /// The latest read of the vote store, on which the next claim of the identity is based.
    seen: Option<ClaimBasis>,
    owned_term: Result<OwnedTerm, String>,
    /// Our ownership term that a planned handover has ended, kept until its audit log entry is completed.
    handed_over: Option<OwnedTerm>,
    gave_up_at: Option<Duration>,
}

/// The state of the term in which this process owns the identity.
struct OwnedTerm {
    held: Ownership,
    owner: OwnerRecord,
    log: LogRecord,
    tower: Option<StoredTower>,
    /// The tower that the first vote is checked against while the vote store has none.
    base: Tower,
    /// The Alpenglow vote history, once it is opened.
    votes: Option<votes::Votes>,
    /// The vote history that was read while claiming the identity, kept until its first use.
    history_at_claim: Option<protocol::HistoryView>,
    leader_slots: LeaderSlots,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClaimRequest {
    /// The revision at which the identity's owner record was read. Claiming the identity fails if it has changed.
    pub owner_revision: Revision,
    pub term_seen: Term,
    pub previous_host: Option<String>,
    pub host: String,
    pub version: String,
    pub standby_identity: String,
    pub preference: Preference,
    pub slot_at_claim: Slot,
    pub reason: String,
    pub claimed_at: UnixMillis,
    pub require_tower: bool,
    pub options: ClaimOptions,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    pub term: Term,
    pub tower: Option<StoredTower>,
    pub window: Option<WindowRecord>,
    pub votes: Option<HistoryHead>,
    pub heartbeat_writer: HeartbeatWriter,
}

impl Claim {
    /// Summarizes this claim of the identity for the failover state machine.
    pub fn facts(&self) -> ClaimFacts {
        ClaimFacts {
            term: self.term,
            has_record: self.tower.is_some() || self.votes.is_some(),
            last_vote: last_vote(self.tower.as_ref(), self.votes.as_ref()),
            watermark: self.window.map(|window| window.watermark),
        }
    }
}

enum OperationError {
    Fault(Fault),
    TimedOut { unresolved: bool, source: KvError },
}

impl VoteStore {
    /// Creates the vote store over `kv`, without reading or claiming anything.
    pub fn open(kv: Box<dyn Kv>, retry_clock: Box<dyn RetryClock>, opening: VoteStoreConfig) -> Self {
        let keys = Keys::new(&opening.genesis_hash, &opening.identity);
        Self {
            kv,
            retry_clock,
            keys: opening.vote_account.iter().fold(keys, Keys::for_account),
            identity: opening.identity,
            vote_account: opening.vote_account.unwrap_or_default(),
            finds_account: false,
            chain: forks::Selection::default(),
            instance: opening.instance,
            limits: opening.limits,
            seen_revision: SeenRevision::default(),
            newest_term: Term(0),
            newest_vote: None,
            highest_watermark: None,
            quarantine: None,
            accepted: None,
            seen: None,
            gave_up_at: None,
            owned_term: Err("it was not claimed yet".into()),
            handed_over: None,
        }
    }

    /// Makes the vote store keep agave 2.3's etcd keys current (`--etcd-mirror-agave-keys`). Call it before any read.
    pub fn mirror_agave(mut self) -> Self {
        self.keys = self.keys.mirror_agave(&self.identity);
        self
    }

    /// Defaults the vote account to the one in the identity's owner record. Tools call this before the first read.
    pub fn find_account(mut self) -> Self {
        self.finds_account = self.keys.account().is_none();
        self
    }

    /// Returns the vote store's name for messages.
    pub fn describe(&self) -> String {
        self.kv.describe()
    }

    /// Returns the newest revision, term and vote seen in the vote store. A later run uses them to detect a rollback.
    pub fn known(&self) -> LastSeen {
        LastSeen {
            store_id: self.seen_revision.store_id,
            revision: self.seen_revision.revision,
            term: self.newest_term,
            newest_vote: self.newest_vote,
            highest_watermark: self.highest_watermark,
            quarantine: self.quarantine.clone(),
            accepted: self.accepted,
            fork: self.keys.chain().fork,
            shred_version: self.keys.chain().shred_version,
        }
    }

    /// Merges what earlier runs saw in the vote store, so that a rolled-back store is quarantined (invariant I6).
    pub fn remember(&mut self, known: &LastSeen) {
        self.seen_revision.store_id = known.store_id.or(self.seen_revision.store_id);
        self.seen_revision.revision = self.seen_revision.revision.max(known.revision);
        self.newest_vote = self.newest_vote.max(known.newest_vote);
        self.highest_watermark = self.highest_watermark.max(known.highest_watermark);
        self.newest_term = self.newest_term.max(known.term);
        self.quarantine = known.quarantine.clone().or(self.quarantine.take());
        self.accepted = known.accepted;
        self.keys = self.keys.clone().of_chain(known.chain());
    }

    /// Returns the reason why the vote store is not trusted, if it is quarantined.
    pub fn quarantine(&self) -> Option<&str> {
        self.quarantine.as_deref()
    }

    /// Returns the current term if this process owns the identity.
    pub fn term(&self) -> Option<Term> {
        self.owned_term.as_ref().ok().map(|owned_term| owned_term.held.fence.term)
    }

    /// Returns the tower that the next vote is checked against.
    pub fn tower(&self) -> Option<&StoredTower> {
        self.owned_term.as_ref().ok()?.tower.as_ref()
    }

    /// Returns the highest leader slot reserved so far. This process can reserve only later ones for block production.
    pub fn watermark(&self) -> Option<Slot> {
        self.owned_term.as_ref().ok()?.leader_slots.highest()
    }

    /// Reads all of the identity's records, and quarantines the vote store if they are damaged or were rolled back.
    pub fn read(&mut self) -> Result<StoreSnapshot, StoreError> {
        self.trusted()?;
        let view = self.read_all()?;
        self.snapshot(view).map_err(|reason| self.distrust(reason))
    }

    /// Reads the audit log of the identity's owners, oldest first.
    pub fn history(&mut self) -> Result<Vec<LogRecord>, StoreError> {
        self.drive(ReadLogs::new(&self.keys)).map_err(|ended| self.store_error(ended))
    }

    /// Makes this process the identity's owner, unless the owner has changed since it was read.
    pub fn claim(&mut self, request: ClaimRequest) -> Result<Claim, ClaimError> {
        self.claim_for(request, Purpose::Use)
    }

    fn claim_for(&mut self, request: ClaimRequest, purpose: Purpose) -> Result<Claim, ClaimError> {
        if let Some(reason) = &self.quarantine {
            return Err(ClaimError::Quarantined { store: self.kv.describe(), reason: reason.clone() });
        }
        // This check comes before the claim, so that a refusal does not fence the current owner.
        let is_unused = |found: StoreSnapshot| found.record().is_none() && !found.has_earlier_chain;
        if request.require_tower && is_unused(self.read().map_err(claim_error)?) {
            return Err(ClaimError::TowerMissing { identity: self.identity });
        }
        let Some(mut seen) = self.basis_for(&request)? else {
            return Err(ClaimError::Refused(Box::new(self.read().map_err(claim_error)?)));
        };
        (self.owned_term, self.handed_over) = (Err("a new claim is being made".into()), None);
        let until = self.retry_clock.now() + self.limits.write_timeout;
        loop {
            let request = self.protocol_request(&request, &seen, purpose)?;
            let claim = protocol::Claim::new(&self.keys, request);
            let (owner, log) = claim.records();
            let account = claim.account().cloned();
            let refused = match self.drive(claim) {
                Ok(ClaimOutcome::Claimed(claimed)) => return self.take_over(*claimed, owner, log, account),
                Ok(ClaimOutcome::Refused(view)) => view,
                Err(OperationError::TimedOut { unresolved: true, source }) => {
                    return Err(ClaimError::Unresolved { store: self.kv.describe(), source });
                }
                Err(ended @ (OperationError::TimedOut { .. } | OperationError::Fault(_))) => {
                    return Err(claim_error(self.store_error(ended)));
                }
            };
            let view = if self.follow(&refused) { *refused } else { self.read_all().map_err(claim_error)? };
            let snapshot = self.snapshot(view).map_err(|reason| claim_error(self.distrust(reason)))?;
            match self.seen.take_if(|now| now.only_tower_changed(&seen)) {
                // The vote account's previous identity has voted between our read and our claim.
                Some(now) if self.retry_clock.now() < until => seen = now,
                Some(_) | None => return Err(ClaimError::Refused(Box::new(snapshot))),
            }
        }
    }

    fn take_over(
        &mut self,
        claimed: protocol::GrantedClaim,
        owner: OwnerRecord,
        log: LogRecord,
        account: Option<AccountRecord>,
    ) -> Result<Claim, ClaimError> {
        let protocol::GrantedClaim { held, found } = claimed;
        let fence = held.fence;
        self.keys = self.keys.clone().after(None);
        let stored = [&found.tower, &found.agave_tower].map(|tower| tower.as_ref().map(|tower| tower.value.clone()));
        let view = StoreView {
            owner: Some(Versioned { value: owner.clone(), mod_revision: fence.owner_revision }),
            tower: found.tower,
            window: found.window,
            intent: None,
            votes: found.votes,
            agave: found.agave_tower.map(|tower| AgaveView { instance: None, tower: Some(tower) }),
            account: account.map(|value| Versioned { value, mod_revision: fence.owner_revision }),
            before: None,
            beat: 0,
            revision: self.seen_revision.revision,
            store_id: self.seen_revision.store_id.unwrap_or(0),
        };
        let snapshot = match self.snapshot(view) {
            Ok(snapshot) => snapshot,
            Err(reason) => {
                // The store became untrustworthy between our read and our claim, so the claim is released.
                let release = Release::new(&self.keys, fence, &owner, &log);
                if self.drive(release).is_err() {
                    tracing::warn!(store = self.kv.describe(), "a claim that cannot be used could not be given back");
                }
                return Err(claim_error(self.distrust(reason)));
            }
        };
        let StoreSnapshot { tower, window, votes, .. } = snapshot;
        let leader_slots = LeaderSlots::new(window.as_ref(), fence.term);
        let owned_term = OwnedTerm {
            held,
            owner,
            log,
            tower: tower.clone(),
            base: Tower::default(),
            votes: None,
            history_at_claim: found.history,
            leader_slots,
        };
        let heartbeat_writer = HeartbeatWriter::of(&self.keys, &owned_term);
        self.owned_term = Ok(owned_term);
        if let Some(tower) = &tower
            && self.keys.agave().is_some()
            && stored.iter().any(|stored| stored.as_deref() != Some(tower.bytes()))
        {
            self.sync_tower_keys(tower)?;
        }
        Ok(Claim { term: fence.term, tower, window, votes, heartbeat_writer })
    }

    /// Writes `tower` to both Tandem's and agave's etcd tower key, so that agave cannot load an outdated tower. The two
    /// keys differ after agave has voted, or after Tandem has voted without `--etcd-mirror-agave-keys`.
    fn sync_tower_keys(&mut self, tower: &StoredTower) -> Result<(), ClaimError> {
        let Ok(owned_term) = &mut self.owned_term else { return Ok(()) };
        let write = RecordTowerVote::new(&self.keys, &owned_term.held, tower.bytes().to_vec());
        match self.write(write) {
            Ok(revision) => {
                if let Ok(owned_term) = &mut self.owned_term {
                    owned_term.held.tower_revision = revision;
                }
                Ok(())
            }
            // Somebody claimed in between: that is as if our claim had come too late.
            Err(RecordError::Fenced { .. }) => Err(ClaimError::Refused(Box::new(self.read().map_err(claim_error)?))),
            Err(RecordError::StoreLost { store, source, .. }) => Err(ClaimError::Unresolved { store, source }),
            Err(other) => Err(ClaimError::Quarantined { store: self.kv.describe(), reason: other.to_string() }),
        }
    }

    /// Sets the on-chain tower that the first vote is checked against, if the vote store has no tower.
    pub fn adopt_chain_tower(&mut self, base: Tower) -> Result<(), RecordError> {
        well_formed(&base)?;
        let owned_term = self.owned_term_mut()?;
        if owned_term.tower.is_none() {
            owned_term.base = base;
        }
        Ok(())
    }

    /// Stores a tower from agave's tower file. Returns false, without writing, if the stored one is at least as new.
    pub fn import(&mut self, tower: StoredTower) -> Result<bool, RecordError> {
        let owned_term = self.owned_term()?;
        if owned_term.tower.as_ref().is_some_and(|present| present.last_slot() >= tower.last_slot()) {
            return Ok(false);
        }
        let write = RecordTowerVote::new(&self.keys, &owned_term.held, tower.bytes().to_vec());
        let revision = self.write(write)?;
        self.newest_vote = self.newest_vote.max(tower.last_slot());
        let owned_term = self.owned_term_mut()?;
        owned_term.held.tower_revision = revision;
        owned_term.tower = Some(tower);
        Ok(true)
    }

    /// Stores a request that the voting machine hand over the identity. If the identity's owner has changed since
    /// `owner_revision`, it writes nothing and returns the vote store's current contents.
    pub fn write_intent(
        &mut self,
        owner_revision: Revision,
        intent: IntentRecord,
    ) -> Result<Option<StoreSnapshot>, StoreError> {
        self.trusted()?;
        let write = self.requested(owner_revision, intent);
        match self.drive(write).map_err(|ended| self.store_error(ended))? {
            IntentOutcome::Written => Ok(None),
            IntentOutcome::OwnerChanged(view) => {
                let view = if self.follow(&view) { *view } else { self.read_all()? };
                self.snapshot(view).map(Some).map_err(|reason| self.distrust(reason))
            }
        }
    }

    fn owned_term(&self) -> Result<&OwnedTerm, RecordError> {
        self.owned_term.as_ref().map_err(|why| RecordError::NotOwner { why: why.clone() })
    }

    fn owned_term_mut(&mut self) -> Result<&mut OwnedTerm, RecordError> {
        self.owned_term.as_mut().map_err(|why| RecordError::NotOwner { why: why.clone() })
    }

    /// Decodes a read of the vote store. Fails with the reason if it is damaged or was rolled back (invariant I6).
    fn snapshot(&mut self, view: StoreView) -> Result<StoreSnapshot, String> {
        let owner_revision = view.owner_revision();
        let seen = self.basis_from(&view)?;
        // No tower was ever made in a chain that began with Alpenglow.
        let tower = seen.tower.clone().filter(|_| self.keys.chain().fork.is_none());
        let votes = view.votes.as_ref().map(|votes| votes.value);
        let last_vote = last_vote(tower.as_ref(), votes.as_ref());
        if let Some(known) = self.newest_vote.filter(|known| last_vote.is_none_or(|last| last < *known)) {
            return Err(format!(
                "its record of votes ends with slot {last_vote:?}, and one that ended with slot {known} was there before"
            ));
        }
        let watermark = view.window.as_ref().map(|window| window.value.watermark);
        if let Some(known) = self.highest_watermark.filter(|known| watermark.is_none_or(|found| found < *known)) {
            return Err(Quarantine::WatermarkWentDown { known, found: watermark.unwrap_or(0) }.to_string());
        }
        let term = view.owner.as_ref().map_or(Term(0), |owner| owner.value.term);
        if term < self.newest_term {
            return Err(format!("it is at term {term}, and was at term {} before", self.newest_term));
        }
        (self.newest_vote, self.highest_watermark, self.newest_term) = (last_vote, watermark, term);
        let (owner, signed_by, predecessor) = (seen.owner.clone(), seen.signed_by, seen.predecessor());
        let is_sealed = seen.is_sealed();
        self.seen = Some(seen);
        Ok(StoreSnapshot {
            owner,
            owner_revision,
            tower,
            signed_by,
            predecessor,
            window: view.window.map(|window| window.value),
            intent: view.intent.map(|intent| intent.value),
            votes,
            has_earlier_chain: self.chain.has_earlier_chain(),
            beat: view.beat,
            revision: view.revision,
            store_id: view.store_id,
            accepted: self.accepted.is_some(),
            is_sealed,
        })
    }

    fn trusted(&self) -> Result<(), StoreError> {
        match &self.quarantine {
            None => Ok(()),
            Some(reason) => Err(StoreError::Quarantined { store: self.kv.describe(), reason: reason.clone() }),
        }
    }

    fn distrust(&mut self, reason: String) -> StoreError {
        self.quarantine = Some(reason.clone());
        self.owned_term = Err(reason.clone());
        StoreError::Quarantined { store: self.kv.describe(), reason }
    }

    fn store_error(&mut self, ended: OperationError) -> StoreError {
        match ended {
            OperationError::Fault(Fault::Fenced { owner }) => {
                let by = protocol::describe_owner(owner.as_deref());
                self.owned_term = Err(by.clone());
                StoreError::Fenced { by }
            }
            OperationError::Fault(Fault::Quarantined(quarantine)) => self.distrust(quarantine.to_string()),
            OperationError::TimedOut { source, .. } => StoreError::Unavailable { store: self.kv.describe(), source },
        }
    }
}

fn claim_error(error: StoreError) -> ClaimError {
    match error {
        StoreError::Unavailable { store, source } => ClaimError::Unavailable { store, source },
        StoreError::Quarantined { store, reason } => ClaimError::Quarantined { store, reason },
        // Only an owner's writes end like this.
        StoreError::NotOwner | StoreError::Fenced { .. } => {
            ClaimError::Quarantined { store: "the store".into(), reason: error.to_string() }
        }
    }
}
