//! Verifies the signatures of Alpenglow votes on worker threads.
//!
//! Equal votes form a batch, of which only the aggregate signature is verified. A batch waits for more votes as long as
//! it cannot affect consensus. Certificates and fallback votes need 20 % of the stake or a multiple of it, so a batch
//! that reaches such a threshold is verified at once.
//!
//! One bad signature forces its whole batch to be verified again, at many times the cost. So repeated votes are dropped
//! unverified, and a voter that has spoiled a batch gets separate batches. Those go to one low-priority worker, as do
//! votes that hardly any stake supports, because a malicious voter can invent any number of them.

#[cfg(test)]
mod tests;

use {
    crate::workers::{PoolConfig, Workers, cores},
    std::{
        collections::{BTreeSet, HashMap, HashSet},
        io,
        time::{Duration, Instant},
    },
    tandem_bls::{AggregateSignature, BlsPublicKey, Vote, verify_each, verify_sum},
    tandem_env::{Doorbell, random_seed},
    tandem_types::{MonoTime, Pubkey, Slot},
};

#[doc(alias = "bls_sigverify")]
pub struct VoteVerifier {
    shred_version: u16,
    /// The fast and the slow verification queue, indexed by `FAST` and `SLOW`.
    lanes: [Lane; 2],
    batches: HashMap<BatchKey, Batch>,
    /// For each slot, the vote that all voters seen so far agree on, or `None` if they differ. Finalize is ignored.
    agreed: HashMap<Slot, Option<Vote>>,
    isolated_until: HashMap<Pubkey, MonoTime>,
    waiting: usize,
}

/// One voter's signature of a vote, before it is verified.
pub struct PendingVote {
    pub rank: usize,
    pub node: Pubkey,
    pub key: BlsPublicKey,
    pub stakes: Stakes,
    pub signature: [u8; 192],
    /// The arrival time of the vote's datagram, or `None` if the pair's other machine relayed it.
    pub received_at: Option<Instant>,
    /// Whether the vote is from this node's own vote account.
    pub is_own: bool,
    /// Whether our identity leads the block that will reward this vote.
    pub is_paid: bool,
}

/// The voter's stake and the total stake in the epoch of a vote.
#[derive(Clone, Copy)]
pub struct Stakes {
    pub voter: u64,
    pub total: u64,
}

pub enum VerifyResult {
    /// Votes, sorted by rank, whose aggregate signature is valid. That proves nothing about any subset of them.
    Aggregate(Vote, Vec<PendingVote>, Box<AggregateSignature>),
    /// Votes that were verified one by one, each with its signature if that is valid.
    Individual(Vote, Vec<(PendingVote, Option<AggregateSignature>)>),
}

struct Lane {
    workers: Workers<Job, (BatchKey, VerifyResult)>,
    due: BTreeSet<(MonoTime, BatchKey)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct BatchKey {
    vote: Vote,
    is_isolated: bool,
}

#[derive(Default)]
struct Batch {
    waiting: Vec<PendingVote>,
    /// The queue (fast or slow) in which this batch of votes waits, and when it must be verified.
    due: Option<(usize, MonoTime)>,
    /// The signatures that are waiting or being verified, by the voter's rank.
    unverified: HashMap<usize, [u8; 192]>,
    /// The rank of every voter that has sent this vote, verified or not. `stake` is their total stake.
    ranks: HashSet<usize>,
    stake: u64,
    has_own_vote: bool,
    heard_at: MonoTime,
}

struct Job {
    key: BatchKey,
    shred_version: u16,
    votes: Vec<PendingVote>,
}

impl PendingVote {
    /// Returns whether the vote is worth verifying: its slot is not finalized, our block rewards it, or it is ours.
    pub fn is_relevant(&self, vote: Vote, finalized: Slot) -> bool {
        vote.slot() > finalized || self.is_paid || self.is_own
    }
}

impl VoteVerifier {
    /// Starts the threads that verify vote signatures. They wake the Votor stage through `bell` after each batch.
    pub fn start(shred_version: u16, bell: &Doorbell) -> io::Result<Self> {
        let lane = |name, threads| {
            let workers = Workers::start(PoolConfig { name, threads, room: threads }, bell, Job::run)?;
            io::Result::Ok(Lane { workers, due: BTreeSet::new() })
        };
        Ok(Self {
            shred_version,
            lanes: [lane("ballots", cores().min(WORKERS_MAX))?, lane("ballots-slow", 1)?],
            batches: HashMap::new(),
            agreed: HashMap::new(),
            isolated_until: HashMap::new(),
            waiting: 0,
        })
    }

    /// Returns true if another vote can be queued for verification.
    pub fn has_room(&self) -> bool {
        self.waiting < WAITING_MAX
    }

    /// Returns whether a worker thread is verifying a batch of votes.
    #[cfg(test)]
    pub fn is_busy(&self) -> bool {
        self.lanes.iter().any(|lane| lane.workers.out() > 0)
    }

    /// Returns when the next batch of votes is due for `dispatch`. A finished worker may wake the stage earlier.
    pub fn next_deadline(&self) -> Option<MonoTime> {
        self.lanes.iter().filter_map(Lane::next_deadline).min()
    }

    /// Queues a vote. Returns false if the same signature is already queued. With `may_aggregate` false, the vote is
    /// verified individually.
    pub fn add(&mut self, now: MonoTime, vote: Vote, pending: PendingVote, may_aggregate: bool) -> bool {
        let PendingVote { rank, stakes, is_own, .. } = pending;
        let queued = |is_isolated| self.batches.get(&BatchKey { vote, is_isolated })?.unverified.get(&rank);
        let queued = [false, true].map(queued);
        if !is_own && queued.contains(&Some(&pending.signature)) {
            return false;
        }
        let is_isolated = !may_aggregate || queued != [None; 2] || self.isolated_until.contains_key(&pending.node);
        let key = BatchKey { vote, is_isolated };
        let batch = self.batches.entry(key).or_default();
        batch.unverified.insert(rank, pending.signature);
        batch.has_own_vote |= is_own;
        batch.waiting.push(pending);
        self.waiting += 1;
        self.count(now, (key, rank), stakes, if is_own { now } else { now + GATHER_FOR });
        true
    }

    /// Adds our own vote's stake to the batch of equal votes, since together they may reach a certificate's threshold.
    pub fn count_own(&mut self, now: MonoTime, vote: Vote, rank: usize, stakes: Stakes) {
        self.count(now, (BatchKey { vote, is_isolated: false }, rank), stakes, now + GATHER_FOR);
    }

    /// Verifies the votes of `node` apart from other voters' batches for an hour. Its valid votes still count.
    pub fn isolate(&mut self, now: MonoTime, node: Pubkey) {
        self.isolated_until.insert(node, now + ISOLATED_FOR);
    }

    /// Gives the workers the vote batches that are due, most urgent first. Returns how many votes it dropped from the
    /// low-priority queue, whose backlog must not crowd out other votes.
    pub fn dispatch(&mut self, now: MonoTime, finalized: Slot) -> usize {
        for lane in [FAST, SLOW] {
            while self.lanes[lane].next_deadline().is_some_and(|due| due <= now)
                && let Some((_, key)) = self.lanes[lane].due.pop_first()
            {
                let votes = self.take_waiting(key, |pending| pending.is_relevant(key.vote, finalized));
                if !votes.is_empty() {
                    self.lanes[lane].workers.submit(Job { key, shred_version: self.shred_version, votes });
                }
            }
        }
        let before = self.waiting;
        while self.waiting > WAITING_MAX / 2
            && let Some((_, key)) = self.lanes[SLOW].due.pop_first()
        {
            self.take_waiting(key, |_| false);
        }
        before - self.waiting
    }

    /// Returns the verification result of the next finished batch of votes, if there is one.
    pub fn take(&mut self) -> Option<VerifyResult> {
        let (key, verified) = self.lanes.iter_mut().find_map(|lane| lane.workers.take())?;
        if let Some(batch) = self.batches.get_mut(&key) {
            let remove = |pending: &PendingVote| _ = batch.unverified.remove(&pending.rank);
            match &verified {
                VerifyResult::Aggregate(_, votes, _) => votes.iter().for_each(remove),
                VerifyResult::Individual(_, votes) => votes.iter().map(|(pending, _)| pending).for_each(remove),
            }
        }
        Some(verified)
    }

    /// Drops the batches that have had no vote for a while, and ends the expired isolation of bad voters.
    pub fn prune(&mut self, now: MonoTime) {
        let is_busy = |batch: &Batch| batch.due.is_some() || !batch.unverified.is_empty();
        self.batches.retain(|_, batch| is_busy(batch) || now < batch.heard_at + KEPT_FOR);
        let slots: HashSet<Slot> = self.batches.keys().map(|key| key.vote.slot()).collect();
        self.agreed.retain(|slot, _| slots.contains(slot));
        self.isolated_until.retain(|_, until| now < *until);
    }

    /// Adds a voter's stake to its batch of equal votes, and schedules the batch's verification by `latest` or sooner.
    fn count(&mut self, now: MonoTime, (key, rank): (BatchKey, usize), stakes: Stakes, latest: MonoTime) {
        let is_disputed = !key.is_isolated && !matches!(key.vote, Vote::Finalize { .. }) && {
            let agreed = self.agreed.entry(key.vote.slot()).or_insert(Some(key.vote));
            agreed.take_if(|agreed| *agreed != key.vote);
            agreed.is_none()
        };
        let batch = self.batches.entry(key).or_default();
        let before = batch.stake;
        if batch.ranks.insert(rank) {
            batch.stake = before.saturating_add(stakes.voter);
        }
        batch.heard_at = now;
        if batch.waiting.is_empty() {
            return;
        }
        // Skip and Notarize votes also decide together, which neither batch shows. So a large voter does not wait.
        let is_large = is_disputed && share(stakes.voter, LARGE_VOTER_PARTS, stakes.total) > 0;
        let due = match share(batch.stake, 5, stakes.total) != share(before, 5, stakes.total) {
            true => MonoTime::ZERO,
            false if is_large => now,
            false => latest,
        };
        let is_supported = !key.is_isolated && share(batch.stake, SUPPORT_PARTS, stakes.total) > 0;
        let lane = if is_supported || batch.has_own_vote { FAST } else { SLOW };
        let due = batch.due.map_or(due, |(_, known)| due.min(known));
        if let Some((lane, known)) = batch.due.replace((lane, due)) {
            self.lanes[lane].due.remove(&(known, key));
        }
        self.lanes[lane].due.insert((due, key));
    }

    /// Takes the waiting votes out of a dequeued batch, and returns those that `keep` accepts.
    fn take_waiting(&mut self, key: BatchKey, keep: impl Fn(&PendingVote) -> bool) -> Vec<PendingVote> {
        let batch = self.batches.get_mut(&key).expect("invariant: a batch is kept while it is due");
        let mut votes = std::mem::take(&mut batch.waiting);
        (batch.due, self.waiting) = (None, self.waiting - votes.len());
        for dropped in votes.extract_if(.., |pending| !keep(pending)) {
            batch.unverified.remove(&dropped.rank);
        }
        votes
    }
}

impl Lane {
    fn next_deadline(&self) -> Option<MonoTime> {
        self.due.first().filter(|_| self.workers.has_room()).map(|(due, _)| *due)
    }
}

impl Job {
    fn run(self) -> (BatchKey, VerifyResult) {
        let Self { key: key @ BatchKey { vote, is_isolated }, shred_version, mut votes } = self;
        votes.sort_by_cached_key(|pending| pending.rank);
        let signed: Vec<_> = votes.iter().map(|pending| (pending.key, pending.signature)).collect();
        if !is_isolated
            && votes.len() > 1
            && let Some(aggregate) = verify_sum(vote, shred_version, &signed)
        {
            return (key, VerifyResult::Aggregate(vote, votes, Box::new(aggregate)));
        }
        let results = votes.into_iter().zip(verify_each(vote, shred_version, &signed, random_seed));
        let with_signature = |(pending, is_valid): (PendingVote, bool)| {
            let signature = is_valid.then_some(pending.signature).and_then(AggregateSignature::of_verified);
            (pending, signature)
        };
        (key, VerifyResult::Individual(vote, results.map(with_signature).collect()))
    }
}

/// Returns `stake / total` in whole units of `1 / parts`. For example, 45 % of the stake is 2 of 5 parts.
fn share(stake: u64, parts: u128, total: u64) -> u128 {
    (u128::from(stake) * parts).checked_div(total.into()).unwrap_or(0)
}

const FAST: usize = 0;
const SLOW: usize = 1;
const WORKERS_MAX: usize = 4;
/// The most votes that may wait for verification, which is what 2,000 voters send in four slots.
const WAITING_MAX: usize = 16_384;
const LARGE_VOTER_PARTS: u128 = 32;
/// A batch of equal votes uses the fast verification queue once it has a twentieth of the stake.
const SUPPORT_PARTS: u128 = 20;
const GATHER_FOR: Duration = Duration::from_millis(8);
const KEPT_FOR: Duration = Duration::from_secs(1);
const ISOLATED_FOR: Duration = Duration::from_secs(3_600);
