//! Defines the voting machine's writes of its tower, its highest claimed leader slot and its heartbeat.

use {
    super::{
        Fault, Fence, Operation, Ownership, Quarantine, ReadLayout, check_owner, get, get_all, owned, still_own,
        unchanged, view_of,
    },
    crate::{
        hints::HeartbeatRecord,
        keys::Keys,
        kv::{Op, Revision, Txn, TxnReply},
        records::{Nonce, Record, WindowRecord},
    },
    tandem_types::Slot,
};

/// The write that stores a tower if this process still owns the identity. It returns the stored tower's new revision.
#[derive(Clone, Debug)]
pub struct RecordTowerVote {
    txn: Txn,
    shape: ReadLayout,
    fence: Fence,
    before: Revision,
    tower: Vec<u8>,
}

impl RecordTowerVote {
    /// Builds the write of a tower. It fails if the identity's owner or the stored tower differ from `held`.
    pub fn new(keys: &Keys, held: &Ownership, tower: Vec<u8>) -> Self {
        let mut compares = owned(keys, &held.fence);
        // Owner and vote account: a claim writes both, so either alone still refuses what is older.
        compares.push(unchanged(keys.tower(), held.tower_revision));
        let mut then = vec![Op::Put { key: keys.tower(), value: tower.clone() }, get(keys.owner())];
        if let Some(agave) = keys.agave() {
            then.push(Op::Put { key: agave.tower.clone(), value: tower.clone() });
        }
        let txn = Txn { compares, then, otherwise: get_all(keys) };
        Self { txn, shape: ReadLayout::of(keys), fence: held.fence, before: held.tower_revision, tower }
    }
}

impl Operation for RecordTowerVote {
    type Output = Revision;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<Revision, Fault> {
        if reply.succeeded {
            let [_, owner, ..] = reply.reads.as_slice() else {
                return Err(Quarantine::MalformedReply("a vote reads the owner").into());
            };
            check_owner(&self.fence, owner)?;
            return Ok(reply.revision);
        }
        let view = view_of(self.shape, reply)?;
        still_own(&self.fence, &view)?;
        match view.tower {
            Some(tower) if tower.mod_revision > self.before && tower.value == self.tower => Ok(tower.mod_revision),
            // We own the identity, so nobody but us may write the tower, and these bytes are not what we wrote.
            Some(tower) => Err(Quarantine::ForeignWrite { key: "tower", revision: tower.mod_revision }.into()),
            None => Err(Quarantine::ForeignWrite { key: "tower", revision: view.revision }.into()),
        }
    }
}

/// The write that reserves a leader slot by raising the stored highest leader slot. It returns that key's new revision.
#[derive(Clone, Debug)]
pub struct ClaimLeaderSlot {
    txn: Txn,
    shape: ReadLayout,
    fence: Fence,
    before: Revision,
    window: WindowRecord,
}

impl ClaimLeaderSlot {
    /// Builds the write that reserves the leader `slot` for this machine. It never lowers the stored highest slot.
    pub fn new(keys: &Keys, held: &Ownership, slot: Slot, nonce: Nonce) -> Self {
        let watermark = slot.max(held.watermark.unwrap_or(0));
        let window = WindowRecord { term: held.fence.term, watermark, nonce, given_back_above: None };
        let mut compares = owned(keys, &held.fence);
        // Owner and vote account: a claim writes both, so either alone still refuses what is older.
        compares.push(unchanged(keys.window(), held.window_revision));
        let txn = Txn {
            compares,
            then: vec![Op::Put { key: keys.window(), value: window.encode() }, get(keys.owner())],
            otherwise: get_all(keys),
        };
        Self { txn, shape: ReadLayout::of(keys), fence: held.fence, before: held.window_revision, window }
    }

    /// Returns the highest claimed leader slot after this write.
    pub fn watermark(&self) -> Slot {
        self.window.watermark
    }
}

impl Operation for ClaimLeaderSlot {
    type Output = Revision;

    fn txn(&self) -> &Txn {
        &self.txn
    }

    fn writes(&self) -> bool {
        true
    }

    fn interpret(&self, reply: &TxnReply) -> Result<Revision, Fault> {
        if reply.succeeded {
            let [_, owner] = reply.reads.as_slice() else {
                return Err(Quarantine::MalformedReply("a leader slot reads the owner").into());
            };
            check_owner(&self.fence, owner)?;
            return Ok(reply.revision);
        }
        let view = view_of(self.shape, reply)?;
        still_own(&self.fence, &view)?;
        match view.window {
            Some(window) if window.mod_revision > self.before && window.value == self.window => Ok(window.mod_revision),
            Some(window) => Err(Quarantine::ForeignWrite { key: "window", revision: window.mod_revision }.into()),
            None => Err(Quarantine::ForeignWrite { key: "window", revision: view.revision }.into()),
        }
    }
}

/// The write of the voting machine's heartbeat, which shows standbys that it is alive. The write fails once another
/// machine owns the identity, so the sender also learns of a takeover early.
#[derive(Clone, Debug)]
pub struct WriteHeartbeat {
    txn: Txn,
    shape: ReadLayout,
    fence: Fence,
}

impl WriteHeartbeat {
    /// Builds the write of a heartbeat. Each one has a new sequence number, so that watching standbys see a change.
    pub fn new(keys: &Keys, fence: Fence, heartbeat: &HeartbeatRecord) -> Self {
        let value = heartbeat.encode();
        let txn = Txn {
            compares: owned(keys, &fence),
            then: vec![Op::PutLeased { key: keys.alive(), value }],
            otherwise: get_all(keys),
        };
        Self { txn, shape: ReadLayout::of(keys), fence }
    }
}

impl Operation for WriteHeartbeat {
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
        still_own(&self.fence, &view_of(self.shape, reply)?)
    }
}
