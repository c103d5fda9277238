//! The auditor, which checks the votes and shreds of a validator's failover machines against two invariants.
//!
//! - I1: Each vote of a vote account, whoever signs it, respects the lockouts of the votes recorded before it. A
//!   refresh with the same slot and hash is allowed. Under Alpenglow, no two votes for one slot conflict.
//! - I2: A slot has at most one block. A block that switches its parent with one UpdateParent marker is one block.
//!
//! Votes from the machines' own logs are checked in the order in which the vote store recorded them (`order.rs`), or by
//! timestamp if an older Tandem logged them. Packet captures and ledgers do not show the order of sending, because
//! gossip forwards old votes. Their votes are checked in slot order, since legal votes have ascending slots.

use {
    crate::{
        alpenglow_votes::AlpenglowVotes,
        blocks::Blocks,
        history::History,
        log::{Record, RecordKind, RecordPosition},
        shred::ShredView,
        verdict::{Finding, FindingKind, InputNames, Item, Location, Verdict},
        vote::{Content, Transaction, Vote},
        voters::Voter,
    },
    std::collections::{BTreeMap, HashMap, HashSet},
};

/// The auditor, which collects votes and shreds from all inputs and then checks them for conflicts.
#[derive(Default)]
pub struct Auditor {
    /// The identities whose votes and shreds are audited. If it is empty, all signers are.
    identities: Vec<[u8; 32]>,
    pub(crate) places: InputNames,
    released: BTreeMap<[u8; 32], Vec<ReleasedVote>>,
    /// The Tower votes from all inputs, by vote account.
    seen: HashMap<[u8; 32], VotesBySlot>,
    /// Whether any vote came from a capture or ledger, which does not show the order of sending.
    unordered: bool,
    alpenglow_votes: AlpenglowVotes,
    /// Whether the Alpenglow votes may come from several validators. If not, all count as one validator's.
    splits_voters: bool,
    blocks: Blocks,
    machines: usize,
    verdict: Verdict,
}

/// The distinct votes of one vote account by slot, each with where it was first seen.
type VotesBySlot = BTreeMap<u64, Vec<(Vote, Location)>>;

struct ReleasedVote {
    unix_nanos: u64,
    position: Option<RecordPosition>,
    place: Location,
    vote: Vote,
}

impl Auditor {
    /// Creates an auditor for the votes and shreds that `identities` signed. List every identity the validator used.
    pub fn of_identities(identities: Vec<[u8; 32]>) -> Self {
        Self { identities, ..Self::default() }
    }

    /// Allows inputs from several validators: Alpenglow votes of provably different voters do not conflict.
    pub fn for_several_validators(self) -> Self {
        Self { splits_voters: true, ..self }
    }

    /// Adds one machine's log of sent votes and shreds under a generated name. Call it once for each machine.
    pub fn add_machine(&mut self, records: Vec<Record>) {
        let name = format!("machine {}", self.machines);
        self.add_log(&name, records);
    }

    /// Adds the log of the votes and shreds that the machine called `name` has sent.
    pub fn add_log(&mut self, name: &str, records: Vec<Record>) {
        let source = self.places.add(name, "record");
        let machine = self.machines;
        self.machines += 1;
        for (number, record) in (1..).zip(records) {
            let place = Location { source, number };
            match record.kind {
                RecordKind::Vote => match Vote::from_transaction(&record.bytes) {
                    None => self.verdict.unreadable += 1,
                    Some(vote) => {
                        if self.identities.is_empty() || signs(&record.bytes, &self.identities) {
                            self.verdict.votes_checked += 1;
                            self.see_vote(&vote, place);
                            let Record { unix_nanos, position, .. } = record;
                            let of_account = self.released.entry(vote.vote_account).or_default();
                            of_account.push(ReleasedVote { unix_nanos, position, place, vote });
                        }
                    }
                },
                RecordKind::AlpenglowVote => {
                    let position = record.position.filter(|_| self.splits_voters);
                    let voter =
                        position.map_or(Voter::Any, |at| Voter::Run { log: machine, store: at.store, term: at.term });
                    match self.alpenglow_votes.add(&record.bytes, voter, place) {
                        true => self.verdict.votes_checked += 1,
                        false => self.verdict.unreadable += 1,
                    }
                }
                RecordKind::Shred => match ShredView::read(&record.bytes) {
                    None => self.verdict.unreadable += 1,
                    Some(shred) => self.add_shred(&shred, place, Some(machine)),
                },
            }
        }
    }

    pub(crate) fn add_history(&mut self, name: &str, history: &History) {
        let count = history.alpenglow_votes.len() as u64;
        if !self.identities.is_empty() && !self.identities.contains(&history.identity) {
            self.verdict.foreign += count;
            return;
        }
        self.verdict.votes_checked += count;
        let source = self.places.add(name, "vote");
        // Identities that are named together have voted for one account.
        let is_apart = self.splits_voters && self.identities.is_empty();
        let voter = if is_apart { Voter::Identity(history.identity) } else { Voter::Any };
        for (number, (slot, kind)) in (1..).zip(&history.alpenglow_votes) {
            self.alpenglow_votes.add_from_history(*slot, *kind, voter, Location { source, number });
        }
    }

    /// Adds a transaction from a capture or a block. It counts only if it is a vote with valid signatures.
    pub(crate) fn see_transaction(&mut self, transaction: &Transaction<'_>, place: Location) {
        if transaction.content == Content::NoVote {
            return;
        }
        if !transaction.is_signed_by(&self.identities) {
            self.verdict.foreign += 1;
            return;
        }
        match &transaction.content {
            Content::NoVote => {}
            Content::UnreadableVote => self.verdict.unreadable += 1,
            Content::Vote(vote) => {
                self.verdict.votes_checked += 1;
                self.unordered = true;
                self.see_vote(vote, place);
            }
        }
    }

    pub(crate) fn see_shred(&mut self, shred: &ShredView<'_>, place: Location) {
        self.add_shred(shred, place, None);
    }

    pub(crate) fn count_other(&mut self, change: impl FnOnce(&mut Verdict)) {
        change(&mut self.verdict);
    }

    fn add_shred(&mut self, shred: &ShredView<'_>, place: Location, machine: Option<usize>) {
        if self.blocks.add(shred, place, machine, &self.identities) {
            self.verdict.shreds_checked += 1;
        } else {
            self.verdict.foreign += 1;
        }
    }

    fn see_vote(&mut self, vote: &Vote, place: Location) {
        let same_slot = self.seen.entry(vote.vote_account).or_default().entry(vote.slot).or_default();
        if !same_slot.iter().any(|(known, _)| known == vote) {
            same_slot.push((vote.clone(), place));
        }
    }

    /// Returns the numbers of votes and of shreds added so far, including repeats.
    pub fn checked(&self) -> (u64, u64) {
        (self.verdict.votes_checked, self.verdict.shreds_checked)
    }

    /// Checks all added votes and shreds, and returns the counts and findings.
    pub fn verdict(mut self) -> Verdict {
        let mut reported = HashSet::new();
        for released in self.released.values_mut() {
            if !order::by_position(released) {
                self.verdict.ordered_by_clock += released.len() as u64;
            }
            let mut account = Account::default();
            for ReleasedVote { place, vote, .. } in released.iter() {
                if let Some(finding) = account.judge(vote, *place, &self.places) {
                    reported.insert((vote.vote_account, vote.slot));
                    self.verdict.add(finding);
                }
            }
        }
        if self.unordered {
            for votes in self.seen.values() {
                let mut account = Account::default();
                for (vote, place) in votes.values().flatten() {
                    let finding = account.judge(vote, *place, &self.places);
                    if let Some(finding) = finding.filter(|_| reported.insert((vote.vote_account, vote.slot))) {
                        self.verdict.add(finding);
                    }
                }
            }
        }
        for finding in self
            .alpenglow_votes
            .findings(&self.places)
            .into_iter()
            .chain(self.blocks.findings(&self.alpenglow_votes, &self.places))
        {
            self.verdict.add(finding);
        }
        self.verdict
    }
}

fn signs(transaction: &[u8], identities: &[[u8; 32]]) -> bool {
    Transaction::read(&mut crate::bytes::Reader(transaction))
        .is_some_and(|transaction| transaction.is_signed_by(identities))
}

/// The slot, hash and input location of a Tower vote, kept so that a report of a later violation can cite it.
#[derive(Clone, Copy)]
struct CastVote {
    slot: u64,
    hash: [u8; 32],
    place: Location,
}

impl CastVote {
    fn item(&self, places: &InputNames) -> Item {
        let hash = bs58::encode(self.hash).into_string();
        Item { what: format!("vote for slot {}, bank hash {hash}", self.slot), seen: places.name(self.place) }
    }
}

#[derive(Default)]
struct Account {
    votes: BTreeMap<u64, CastVote>,
    /// For each voted slot, the slot until which its longest lockout lasts, and the vote that set that lockout.
    locked_until: BTreeMap<u64, (u64, CastVote)>,
    last: Option<CastVote>,
    root: Option<(u64, CastVote)>,
}

impl Account {
    fn judge(&mut self, vote: &Vote, place: Location, places: &InputNames) -> Option<Finding> {
        let cast = CastVote { slot: vote.slot, hash: vote.hash, place };
        let finding = |kind, earlier: Option<CastVote>, reason: String| Finding {
            kind,
            account: bs58::encode(vote.vote_account).into_string(),
            slot: vote.slot,
            reason,
            items: earlier.iter().chain([&cast]).map(|cast| cast.item(places)).collect(),
        };
        match self.votes.get(&vote.slot) {
            Some(first) if first.hash != vote.hash => {
                let reason = format!("a second vote for slot {} with another hash", vote.slot);
                return Some(finding(FindingKind::ConflictingVotes, Some(*first), reason));
            }
            Some(_) if self.last.is_some_and(|last| last.slot == vote.slot) => return None,
            Some(_) | None => {}
        }
        let found = self.violation(vote).map(|(earlier, reason)| {
            let reason = format!("vote for slot {} {reason}", vote.slot);
            finding(FindingKind::LockoutViolation, earlier, reason)
        });
        self.votes.insert(vote.slot, cast);
        if self.last.is_none_or(|last| last.slot < vote.slot) {
            self.last = Some(cast);
        }
        if let Some(root) = vote.root
            && self.root.is_none_or(|(known, _)| known < root)
        {
            self.root = Some((root, cast));
        }
        for (voted, count) in &vote.lockouts {
            let until = voted.saturating_add(1u64.checked_shl(*count).unwrap_or(u64::MAX));
            let known = self.locked_until.entry(*voted).or_insert((until, cast));
            if known.0 < until {
                *known = (until, cast);
            }
        }
        // Drop the lockouts that end before the root, since a long capture has many.
        let root = self.root.map_or(0, |(root, _)| root);
        self.locked_until.retain(|slot, (until, _)| *slot > root || *until > root);
        found
    }

    /// Returns why a vote violates the lockouts, with the earlier vote that forbids it if there is one.
    fn violation(&self, vote: &Vote) -> Option<(Option<CastVote>, String)> {
        if !vote.lockouts.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 > pair[1].1) {
            return Some((None, "carries a tower whose lockouts do not shrink towards its tip".into()));
        }
        if let Some(last) = self.last.filter(|last| vote.slot <= last.slot) {
            return Some((Some(last), format!("came after a vote for slot {}", last.slot)));
        }
        if let Some((root, cast)) = self.root.filter(|(root, _)| Some(*root) > vote.root) {
            let theirs = vote.root.map_or("none".to_owned(), |root| root.to_string());
            return Some((Some(cast), format!("has root {theirs}, after root {root}")));
        }
        // Every vote still locked at this slot must be part of the new tower, or rooted by it.
        self.locked_until
            .iter()
            .filter(|(_, (until, _))| *until >= vote.slot)
            .find(|(locked, _)| {
                vote.root.is_none_or(|root| **locked > root) && !vote.lockouts.iter().any(|(slot, _)| slot == *locked)
            })
            .map(|(locked, (until, cast))| (Some(*cast), format!("leaves slot {locked}, locked until {until}")))
    }
}

mod order;
#[cfg(test)]
mod tests;
