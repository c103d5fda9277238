//! What is being asked for now, and what has come of late: neither is asked for.

use {
    std::{
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    },
    tandem_types::{Pubkey, Slot, Tick},
    tandem_wire::repair::{Nonce, RequestKind},
};

/// By what is asked, the question that counts: the last one.
#[derive(Default)]
pub(crate) struct Asked(BTreeMap<RequestKind, Asking>);

#[derive(Clone, Copy)]
pub(crate) struct Asking {
    pub nonce: Nonce,
    pub peer: Pubkey,
    pub asked_at: Tick,
    /// When it counts as unanswered. `None`: it does.
    pub until: Option<Tick>,
    /// How often it went unanswered before.
    pub times: u32,
}

impl Asked {
    pub(crate) fn insert(&mut self, kind: RequestKind, asking: Asking) {
        self.0.insert(kind, asking);
    }

    pub(crate) fn is_waiting(&self, kind: &RequestKind) -> bool {
        self.0.get(kind).is_some_and(|asking| asking.until.is_some())
    }

    /// Whom it was asked of last and how often in vain.
    pub(crate) fn last(&self, kind: &RequestKind) -> (Option<Pubkey>, u32) {
        self.0.get(kind).map_or((None, 0), |asking| (Some(asking.peer), asking.times))
    }

    /// Shreds on the way to us, as far as we know.
    pub(crate) fn shreds_waiting(&self) -> usize {
        self.0.iter().filter(|(kind, asking)| is_shred(kind) && asking.until.is_some()).count()
    }

    /// An answer has come. True: a shred, in time, and to the last question for it.
    pub(crate) fn answered(&mut self, kind: &RequestKind, nonce: Nonce) -> bool {
        let asking = self.0.remove(kind);
        is_shred(kind) && asking.is_some_and(|asking| asking.until.is_some() && asking.nonce == nonce)
    }

    pub(crate) fn wait_longer(&mut self, by: Duration) {
        self.0.values_mut().for_each(|asking| asking.until = asking.until.map(|until| until + by));
    }

    /// Stops waiting for overdue requests, and returns those that asked for a shred.
    pub(crate) fn expire(&mut self, now: Tick) -> Vec<Asking> {
        let mut missed = Vec::new();
        for (kind, asking) in &mut self.0 {
            if asking.until.is_some_and(|until| until <= now) {
                (asking.until, asking.times) = (None, asking.times + 1);
                // Of a slot nobody can know whether it has a block: no answer to the other questions is an answer too.
                missed.extend(is_shred(kind).then_some(*asking));
            }
        }
        missed
    }

    /// This peer will not answer what it was asked so far.
    pub(crate) fn give_up(&mut self, peer: &Pubkey) {
        self.0.values_mut().filter(|asking| asking.peer == *peer).for_each(|asking| asking.until = None);
    }

    /// Forgets the requests that were sent before `time`, so that they are repeated at once.
    pub(crate) fn forget_before(&mut self, time: Tick) {
        self.0.retain(|_, asking| asking.asked_at >= time);
    }

    /// Forgets what is neither on its way nor missing any more.
    pub(crate) fn retain(&mut self, is_missing: impl Fn(Slot) -> bool) {
        self.0.retain(|kind, asking| asking.until.is_some() || is_missing(kind.slot()));
    }
}

fn is_shred(kind: &RequestKind) -> bool {
    matches!(kind, RequestKind::WindowIndex { .. })
}

/// Answers that went on and may not be in the ledger yet. What the ledger did not take after all is asked for again when it is
/// forgotten here.
#[derive(Default)]
pub(crate) struct Taken {
    newer: BTreeSet<RequestKind>,
    older: BTreeSet<RequestKind>,
    turn_at: Tick,
}

impl Taken {
    pub(crate) fn insert(&mut self, kind: RequestKind) {
        self.newer.insert(kind);
    }

    pub(crate) fn contains(&self, kind: &RequestKind) -> bool {
        self.newer.contains(kind) || self.older.contains(kind)
    }

    /// `unwritten`: how much waits on its way into the ledger.
    pub(crate) fn forget_old(&mut self, now: Tick, unwritten: usize) {
        let is_old = now >= self.turn_at && unwritten < UNWRITTEN_FEW;
        if is_old || self.newer.len() >= TAKEN_MAX {
            self.turn_at = now + TAKEN_FOR;
            self.older = std::mem::take(&mut self.newer);
        }
    }
}

/// At least so long, at most twice.
const TAKEN_FOR: Duration = Duration::from_millis(500);
const UNWRITTEN_FEW: usize = 64;
const TAKEN_MAX: usize = 1 << 15;
