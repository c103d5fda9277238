//! Defines the audit log, which has an entry for each term and a note for each action of an operator.

use {
    crate::hints::{HoldRecord, NoteRecord},
    serde::{Deserialize, Serialize},
    tandem_fence::{
        keys::Keys,
        kv::{Op, Revision, Txn},
        records::{OwnerRecord, Record, instance_hex},
        view::StoreView,
    },
    tandem_types::{InstanceId, Slot, Term, UnixMillis},
};

/// The audit log's entry for one term, during which one process owned the identity.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogRecord {
    pub term: Term,
    #[serde(with = "instance_hex")]
    pub instance: InstanceId,
    pub host: String,
    pub version: String,
    /// The reason for claiming the identity, such as an operator's command, a restart or an automatic failover.
    pub reason: String,
    pub slot_at_claim: Slot,
    pub claimed_at: UnixMillis,
    #[serde(default)]
    pub released_at: Option<UnixMillis>,
    #[serde(default)]
    pub last_vote_slot: Option<Slot>,
    #[serde(default)]
    pub watermark: Option<Slot>,
    #[serde(default)]
    pub previous_host: Option<String>,
    /// The reason why this process stopped owning the identity. Older Tandem versions store it in `reason` instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<String>,
}

impl Record for LogRecord {
    const KIND: &'static str = "log";
}

impl LogRecord {
    /// Returns the entry that belongs to the claim of `owner`.
    pub fn of_claim(owner: &OwnerRecord, reason: String, previous_host: Option<String>) -> Self {
        let OwnerRecord { term, instance, host, version, slot_at_claim, claimed_at, ended, .. } = owner.clone();
        let released_at = owner.released.then_some(claimed_at);
        Self {
            term,
            instance,
            host,
            version,
            reason,
            slot_at_claim,
            claimed_at,
            released_at,
            last_vote_slot: None,
            watermark: None,
            previous_host,
            ended,
        }
    }

    /// Returns the writes that add this entry in a claim, also under the identity that the vote account leaves.
    pub fn writes(&self, view: &StoreView) -> Vec<Op> {
        let mut writes = vec![self.put(view.keys.log(self.term))];
        let expired = self.term.0.checked_sub(TERMS_KEPT).filter(|old| *old > 0);
        writes.extend(expired.map(|old| Op::Delete { key: view.keys.log(Term(old)) }));
        if let Some(before) = view.replaced_identity() {
            let moved = format!("the vote account's identity is {} now", view.keys.identity());
            writes.push(Self { ended: self.ended.clone().or(Some(moved)), ..self.clone() }.put(before.log(self.term)));
        }
        writes
    }
}

/// Returns the writes that note a change of `failover hold`, and delete the oldest such note.
pub fn note_hold(keys: &Keys, hold: &HoldRecord) -> Vec<Op> {
    let what = match (hold.on, hold.until) {
        (true, Some(until)) => format!("hold on until {} ms: {}", until.0, hold.reason),
        (true, None) => format!("hold on: {}", hold.reason),
        (false, _) => format!("hold off: {}", hold.reason),
    };
    let mut writes = vec![NoteRecord { at: hold.at, by: hold.by.clone(), what }.put(keys.note(hold.count))];
    writes.extend(hold.count.checked_sub(NOTES_KEPT).map(|old| Op::Delete { key: keys.note(old) }));
    writes
}

/// Returns the write that notes a repair. The repaired key's `revision` names the note, and sorts it after the holds.
pub fn note_repair(keys: &Keys, revision: Revision, note: &NoteRecord) -> Op {
    note.put(keys.note(revision.max(NOTES_KEPT)))
}

/// Returns the read of all entries or all notes under `prefix`, oldest first.
pub fn read(prefix: String) -> Txn {
    Txn::of(vec![Op::GetPrefix { prefix, limit: ENTRIES_MAX }])
}

/// How many takeovers the audit log keeps. Every restart adds one, so older ones are deleted to bound its size.
pub const TERMS_KEPT: u64 = 64;
const NOTES_KEPT: u64 = 64;
/// The most entries or notes to read, which is twice as many as the vote store keeps.
const ENTRIES_MAX: u32 = 128;
