//! Defines the vote store transactions by which a process gains (claims) and releases the right to sign as an identity.

use {
    super::{
        Fault, Fence, Operation, Ownership, Quarantine, ReadLayout, StoreView, Succession, claimed, get, get_all, raw,
        record, unchanged, view_of,
        votes::{HistoryView, all_windows, votes_of},
    },
    crate::{
        agave_keys::instance_value,
        keys::Keys,
        kv::{Op, Revision, Txn, TxnReply, Versioned},
        records::{AccountRecord, LogRecord, Nonce, OwnerRecord, Preference, Record, WindowRecord},
        votes::HistoryHead,
    },
    tandem_types::{InstanceId, Slot, Term, UnixMillis},
};

/// How many takeovers the audit log keeps. Every restart adds one, so older ones are deleted to bound its size.
const LOG_TERMS_KEPT: u64 = 64;

/// The inputs for taking over an identity: its owner as last read from the vote store, and who is taking over.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClaimRequest {
    /// The revision at which the identity's `OwnerRecord` was read. The takeover fails if the record has changed since.
    pub owner_revision: Revision,
    pub term_seen: Term,
    pub previous_host: Option<String>,
    /// The process that the vote store names as the identity's owner before this claim.
    pub previous: Option<InstanceId>,
    pub instance: InstanceId,
    pub host: String,
    pub version: String,
    pub standby_identity: String,
    pub slot_at_claim: Slot,
    pub preference: Preference,
    pub reason: String,
    pub claimed_at: UnixMillis,
    pub lease: Option<u64>,
    pub nonce: Nonce,
    /// The transfer of the vote account and its tower to the claimed identity, or `None` without a vote account.
    pub succession: Option<Succession>,
    pub options: ClaimOptions,
}

/// The options for claiming an identity that only a validator sets. Tools use the default.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClaimOptions {
    /// The id of the claiming machine, for [`OwnerRecord::machine`].
    pub machine: Option<String>,
    /// The reason for a planned handover, for [`OwnerRecord::handover`].
    pub handover: Option<String>,
    /// The revision of the current owner's last heartbeat. If set, the takeover fails when there is a newer heartbeat.
    pub last_heartbeat: Option<Revision>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClaimOutcome {
    Claimed(Box<GrantedClaim>),
    /// The identity was not claimed, because its owner or another compared key has changed since it was read.
    Refused(Box<StoreView>),
}

/// The result of taking over an identity: a fencing token, and the stored tower, vote history and highest leader slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GrantedClaim {
    pub held: Ownership,
    pub found: ClaimedRecords,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClaimedRecords {
    pub tower: Option<Versioned<Vec<u8>>>,
    pub window: Option<Versioned<WindowRecord>>,
    pub votes: Option<Versioned<HistoryHead>>,
    /// The tower in agave's etcd key, which includes any votes that an agave node has cast for the identity.
    pub agave_tower: Option<Versioned<Vec<u8>>>,
    /// The whole Alpenglow vote history, read in the takeover's transaction to save a round trip. It is `None` if that
    /// transaction's reply was lost or the history is damaged, and the caller must then read it separately.
    pub history: Option<HistoryView>,
}

#[derive(Clone, Debug)]
pub struct Claim {
    txn: Txn,
    term: Term,
    instance: InstanceId,
    owner: OwnerRecord,
    account: Option<AccountRecord>,
    log: LogRecord,
    shape: ReadLayout,
    /// The index of the first read in the transaction's reply.
    reads_at: usize,
    /// The prefix of the vote history's keys, of which there is one for each leader window.
    windows: String,
}

impl Claim {
    /// Builds the transaction that claims the identity. It fails if the `OwnerRecord` has changed since it was read.
    pub fn new(keys: &Keys, request: ClaimRequest) -> Self {
        let seen =
            request.succession.as_ref().map_or(request.term_seen, |taken| taken.term_seen.max(request.term_seen));
        let term = seen.next();
        let instance = request.instance;
        let log = LogRecord {
            term,
            instance,
            host: request.host.clone(),
            version: request.version.clone(),
            reason: request.reason,
            slot_at_claim: request.slot_at_claim,
            claimed_at: request.claimed_at,
            released_at: None,
            last_vote_slot: None,
            watermark: None,
            previous_host: request.previous_host,
            ended: None,
        };
        let owner = OwnerRecord {
            term,
            instance,
            host: request.host,
            version: request.version,
            standby_identity: request.standby_identity,
            slot_at_claim: request.slot_at_claim,
            released: false,
            lease: request.lease,
            preference: request.preference,
            claimed_at: request.claimed_at,
            nonce: request.nonce,
            vote_account: keys.account().filter(|_| request.succession.is_some()).map(|(account, _)| *account),
            moved_to: None,
            ended: None,
            machine: request.options.machine,
            handover: request.options.handover,
        };
        let mut then = vec![
            Op::Put { key: keys.owner(), value: owner.encode() },
            Op::Put { key: keys.log(term), value: log.encode() },
            Op::Put { key: keys.claim(instance), value: term.to_string().into_bytes() },
        ];
        // An owner that crashed has left its claim key behind.
        let previous = request.previous.filter(|previous| *previous != instance);
        then.extend(previous.map(|previous| Op::Delete { key: keys.claim(previous) }));
        let mut compares = vec![unchanged(keys.owner(), request.owner_revision)];
        compares.extend(request.options.last_heartbeat.map(|revision| unchanged(keys.alive(), revision)));
        if let Some(succession) = &request.succession {
            compares.extend(succession.compares(keys));
            then.extend(succession.writes(keys, &owner, &log));
        }
        let reads_at = then.len();
        then.extend([get(keys.tower()), get(keys.window()), get(keys.votes()), all_windows(keys)]);
        if let Some(agave) = keys.agave() {
            // From here on no agave node can store a tower, and without storing it it sends no vote.
            then.push(Op::Put { key: agave.instance.clone(), value: instance_value(&instance) });
            then.push(get(agave.tower.clone()));
        }
        if let Some(old) = term.0.checked_sub(LOG_TERMS_KEPT).filter(|old| *old > 0) {
            then.push(Op::Delete { key: keys.log(Term(old)) });
        }
        let account = request.succession.as_ref().map(|succession| succession.record(&owner));
        let txn = Txn { compares, then, otherwise: get_all(keys) };
        Self {
            txn,
            term,
            instance,
            owner,
            account,
            log,
            shape: ReadLayout::of(keys),
            reads_at,
            windows: keys.vote_windows(),
        }
    }

    /// Returns the term of ownership that this claim of the identity starts.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the owner record and audit entry that claiming the identity writes. Releasing it updates both.
    pub fn records(&self) -> (OwnerRecord, LogRecord) {
        (self.owner.clone(), self.log.clone())
    }

    /// Returns the `AccountRecord` that this takeover writes, which assigns the vote account to the claimed identity.
    pub fn account(&self) -> Option<&AccountRecord> {
        self.account.as_ref()
    }

    fn claimed(&self, owner_revision: Revision, found: ClaimedRecords) -> ClaimOutcome {
        let fence = Fence { term: self.term, instance: self.instance, owner_revision };
        let held = Ownership {
            fence,
            tower_revision: found.tower.as_ref().map_or(0, |tower| tower.mod_revision),
            window_revision: found.window.as_ref().map_or(0, |window| window.mod_revision),
            watermark: found.window.as_ref().map(|window| window.value.watermark),
        };
        ClaimOutcome::Claimed(Box::new(GrantedClaim { held, found }))
    }
}

impl Operation for Claim {
    type Output = ClaimOutcome;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<ClaimOutcome, Fault> {
        if reply.succeeded {
            let reads = reply.reads.get(self.reads_at..).unwrap_or_default();
            let [tower, window, votes, windows, rest @ ..] = reads else {
                return Err(Quarantine::MalformedReply("a claim reads the tower, the window and the votes").into());
            };
            let agave_tower = match rest {
                [_, tower, ..] if self.shape.mirrored => raw(tower)?,
                _ if self.shape.mirrored => {
                    return Err(Quarantine::MalformedReply("a claim reads agave's tower").into());
                }
                _ => None,
            };
            let tower = raw(tower)?;
            let window = record(window)?;
            let history = votes_of(&self.windows, votes, windows).ok();
            let found = ClaimedRecords { tower, window, votes: record(votes)?, agave_tower, history };
            return Ok(self.claimed(reply.revision, found));
        }
        let view = view_of(self.shape, reply)?;
        match &view.owner {
            // An earlier attempt of this claim succeeded. The nonce rules out a clone of this process.
            Some(owner)
                if owner.value.instance == self.instance
                    && owner.value.nonce == self.owner.nonce
                    && owner.value.term == self.term
                    && !owner.value.released =>
            {
                let owner_revision = owner.mod_revision;
                let agave_tower = view.agave.and_then(|agave| agave.tower);
                let found = ClaimedRecords {
                    tower: view.tower,
                    window: view.window,
                    votes: view.votes,
                    agave_tower,
                    history: None,
                };
                Ok(self.claimed(owner_revision, found))
            }
            Some(_) | None => Ok(ClaimOutcome::Refused(Box::new(view))),
        }
    }
}

/// The transaction that gives up the identity. Signing must stop first, because another machine may then vote at once.
#[derive(Clone, Debug)]
pub struct Release {
    txn: Txn,
    fence: Fence,
    shape: ReadLayout,
}

impl Release {
    /// Builds the write that marks the identity's `owner` record as released, and stores `log` as its audit entry.
    pub fn new(keys: &Keys, fence: Fence, owner: &OwnerRecord, log: &LogRecord) -> Self {
        // The vote account is not compared, because a claim of it rewrites our owner record too. agave's instance key
        // is, or a late release would show the identity as free while an agave node votes.
        let released = OwnerRecord { released: true, lease: None, ended: log.ended.clone(), ..owner.clone() };
        let compares = claimed(keys, &fence);
        let agave = keys.agave().map(|agave| unchanged(agave.instance.clone(), fence.owner_revision));
        let txn = Txn {
            compares: compares.into_iter().chain(agave).collect(),
            then: vec![
                Op::Put { key: keys.owner(), value: released.encode() },
                Op::Put { key: keys.log(fence.term), value: log.encode() },
                Op::Delete { key: keys.claim(fence.instance) },
            ],
            otherwise: get_all(keys),
        };
        Self { txn, fence, shape: ReadLayout::of(keys) }
    }

    /// Makes releasing the identity also free the reserved leader slots above `highest_used` for the next machine.
    pub fn giving_back(mut self, keys: &Keys, held: &Ownership, highest_used: Slot, nonce: Nonce) -> Self {
        if let Some(watermark) = held.watermark.filter(|watermark| *watermark > highest_used) {
            let window = WindowRecord { term: held.fence.term, watermark, nonce, given_back_above: Some(highest_used) };
            self.txn.compares.push(unchanged(keys.window(), held.window_revision));
            self.txn.then.push(Op::Put { key: keys.window(), value: window.encode() });
        }
        self
    }
}

impl Operation for Release {
    type Output = ();

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<(), Fault> {
        if reply.succeeded {
            return Ok(());
        }
        let view = view_of(self.shape, reply)?;
        match view.owner {
            Some(owner)
                if owner.value.released
                    && owner.value.instance == self.fence.instance
                    && owner.value.term == self.fence.term =>
            {
                Ok(())
            }
            owner => Err(Fault::Fenced { owner: owner.map(|owner| Box::new(owner.value)) }),
        }
    }
}

/// The write with which a machine that has handed over the identity adds the end of its ownership to the audit log.
#[derive(Clone, Debug)]
pub struct CompleteLog(Txn);

impl CompleteLog {
    /// Builds the update of this process's audit log entry. It fails if the entry has changed since our takeover.
    pub fn new(keys: &Keys, fence: Fence, log: &LogRecord) -> Self {
        let key = keys.log(fence.term);
        let compares = vec![unchanged(key.clone(), fence.owner_revision)];
        Self(Txn { compares, then: vec![Op::Put { key, value: log.encode() }], otherwise: Vec::new() })
    }
}

impl Operation for CompleteLog {
    type Output = ();

    fn txn(&self) -> &Txn {
        &self.0
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, _: &TxnReply) -> Result<(), Fault> {
        Ok(())
    }
}
