//! Votes are checked by workers, those of one kind together: many cost little more than one, and nothing else that comes waits for them.
//!
//! Their sum is checked, and they count as one. Only where that is false, or one of them cannot be counted, each is checked by itself.
//!
//! They are gathered for as long as they decide nothing. Certificates and fallbacks take a fifth of the stake or a multiple of it, so those of a kind are
//! checked at once when they reach one, our own vote counted once it is out.

use {
    crate::workers::{Crew, Workers, cores},
    std::{
        collections::{BTreeSet, HashMap, HashSet},
        io,
        time::Duration,
    },
    tandem_bls::{AggregateSignature, BlsPublicKey, Vote, verify_each, verify_sum},
    tandem_env::{Doorbell, random_seed},
    tandem_types::{Pubkey, Slot, Tick},
};

pub struct Checks {
    shred_version: u16,
    workers: Workers<Job, Checked>,
    kinds: HashMap<Vote, Kind>,
    /// What all who were heard say of a slot, apart from that it is final. `None`: they differ.
    agreed: HashMap<Slot, Option<Vote>>,
    /// Of the kinds of which something waits.
    due: BTreeSet<(Tick, Vote)>,
    waiting: usize,
}

/// One voter's word.
pub struct Cast {
    pub rank: usize,
    /// The peer that is banned if the signature is false. `None` for a vote that the pair's other machine relayed.
    pub sender: Option<Pubkey>,
    pub key: BlsPublicKey,
    pub signature: [u8; 192],
    /// It speaks for our own account.
    pub is_own: bool,
    /// A block of ours is to pay it.
    pub is_paid: bool,
}

/// In the epoch of a vote.
#[derive(Clone, Copy)]
pub struct Stakes {
    pub voter: u64,
    pub total: u64,
}

pub enum Checked {
    /// All have signed, and this is the sum; no part of it is known to be true. In the order of their ranks.
    Together(Vote, Vec<Cast>, Box<AggregateSignature>),
    /// Each with its signature, if that is true.
    Apart(Vote, Vec<(Cast, Option<AggregateSignature>)>),
}

struct Job {
    vote: Vote,
    shred_version: u16,
    cast: Vec<Cast>,
    apart: bool,
}

#[derive(Default)]
struct Kind {
    waiting: Vec<Cast>,
    due: Option<Tick>,
    /// All who were heard, checked or not; their stake; when the last one was.
    ranks: HashSet<usize>,
    stake: u64,
    heard_at: Tick,
}

impl Cast {
    /// Half of all votes come when their slot is decided. Whoever speaks for our own account is heard all the same.
    pub fn matters(&self, vote: Vote, finalized: Slot) -> bool {
        vote.slot() > finalized || self.is_paid || self.is_own
    }
}

impl Checks {
    /// `bell` rings when some are checked.
    pub fn start(shred_version: u16, bell: &Doorbell) -> io::Result<Self> {
        let threads = cores().clamp(1, WORKERS_MAX);
        let workers = Workers::start(Crew { name: "ballots", threads, room: threads }, bell, Job::run)?;
        Ok(Self {
            shred_version,
            workers,
            kinds: HashMap::new(),
            agreed: HashMap::new(),
            due: BTreeSet::new(),
            waiting: 0,
        })
    }

    /// For one more to wait.
    pub fn has_room(&self) -> bool {
        self.waiting < WAITING_MAX
    }

    /// Whether the workers have something.
    #[cfg(test)]
    pub fn is_busy(&self) -> bool {
        self.workers.out() > 0
    }

    /// When `hand_out` has something to do, if the bell does not ring before.
    pub fn next_deadline(&self) -> Option<Tick> {
        self.due.first().filter(|_| self.workers.has_room()).map(|(due, _)| *due)
    }

    /// Keeps it until it is due.
    pub fn add(&mut self, now: Tick, vote: Vote, cast: Cast, stakes: Stakes) {
        let (rank, is_own) = (cast.rank, cast.is_own);
        self.kinds.entry(vote).or_default().waiting.push(cast);
        self.waiting += 1;
        self.count(now, (vote, rank), stakes, if is_own { now } else { now + GATHER_FOR });
    }

    /// Our own, which needs no check: but with it those that wait may decide something.
    pub fn count_own(&mut self, now: Tick, vote: Vote, rank: usize, stakes: Stakes) {
        self.count(now, (vote, rank), stakes, now + GATHER_FOR);
    }

    /// What waits of its kind is due by `latest`.
    fn count(&mut self, now: Tick, (vote, rank): (Vote, usize), stakes: Stakes, latest: Tick) {
        let is_disputed = !matches!(vote, Vote::Finalize { .. }) && {
            let agreed = self.agreed.entry(vote.slot()).or_insert(Some(vote));
            agreed.take_if(|agreed| *agreed != vote);
            agreed.is_none()
        };
        let kind = self.kinds.entry(vote).or_default();
        let before = kind.stake;
        if kind.ranks.insert(rank) {
            kind.stake = before.saturating_add(stakes.voter);
        }
        kind.heard_at = now;
        // Skip and Notarize decide together too, which no kind shows by itself: nobody waits who weighs much in that.
        let is_heavy = is_disputed && share(stakes.voter, HEAVY_SHARES, stakes.total) > 0;
        let due = match share(kind.stake, 5, stakes.total) != share(before, 5, stakes.total) {
            true => Tick::ZERO,
            false if is_heavy => now,
            false => latest,
        };
        if !kind.waiting.is_empty() && kind.due.is_none_or(|known| due < known) {
            kind.due.replace(due).into_iter().for_each(|known| _ = self.due.remove(&(known, vote)));
            self.due.insert((due, vote));
        }
    }

    /// Gives the workers what is due, the most urgent first. `finalized`: the last final slot.
    pub fn hand_out(&mut self, now: Tick, finalized: Slot) {
        while self.next_deadline().is_some_and(|due| due <= now)
            && let Some((_, vote)) = self.due.pop_first()
        {
            let kind = self.kinds.get_mut(&vote).expect("invariant: a kind is kept while something of it waits");
            let mut cast = std::mem::take(&mut kind.waiting);
            (kind.due, self.waiting) = (None, self.waiting - cast.len());
            cast.retain(|cast| cast.matters(vote, finalized));
            if !cast.is_empty() {
                self.workers.give(Job { vote, shred_version: self.shred_version, apart: cast.len() == 1, cast });
            }
        }
    }

    /// Some that the workers are done with.
    pub fn take(&mut self) -> Option<Checked> {
        self.workers.take()
    }

    /// What `take` has just given together, once more.
    pub fn check_apart(&mut self, vote: Vote, cast: Vec<Cast>) {
        self.workers.give(Job { vote, shred_version: self.shred_version, cast, apart: true });
    }

    /// Kinds of which nothing has come for a while: a voter can make up any number of them.
    pub fn forget(&mut self, now: Tick) {
        self.kinds.retain(|_, kind| kind.due.is_some() || now < kind.heard_at + KEPT_FOR);
        let heard: HashSet<Slot> = self.kinds.keys().map(|vote| vote.slot()).collect();
        self.agreed.retain(|slot, _| heard.contains(slot));
    }
}

impl Job {
    fn run(self) -> Checked {
        let Self { vote, shred_version, mut cast, apart } = self;
        cast.sort_by_cached_key(|cast| cast.rank);
        let signed: Vec<_> = cast.iter().map(|cast| (cast.key, cast.signature)).collect();
        if !apart && let Some(sum) = verify_sum(vote, shred_version, &signed) {
            return Checked::Together(vote, cast, Box::new(sum));
        }
        let are_true = verify_each(vote, shred_version, &signed, random_seed);
        let signatures = signed
            .into_iter()
            .zip(are_true)
            .map(|((_, it), is_true)| is_true.then(|| AggregateSignature::of_verified(it))?);
        Checked::Apart(vote, cast.into_iter().zip(signatures).collect())
    }
}

/// How many of so many equal parts of `total` a stake fills.
fn share(stake: u64, parts: u128, total: u64) -> u128 {
    (u128::from(stake) * parts).checked_div(total.into()).unwrap_or(0)
}

const WORKERS_MAX: usize = 4;
/// Four slots of 2,000 voters.
const WAITING_MAX: usize = 16_384;
const HEAVY_SHARES: u128 = 32;
const GATHER_FOR: Duration = Duration::from_millis(25);
const KEPT_FOR: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use {super::*, crate::stages::testing::leader};

    const SKIP: Vote = Vote::Skip { slot: 5 };

    fn now() -> Tick {
        Tick::from_millis(1_000)
    }

    fn checks() -> Checks {
        Checks::start(1, &Doorbell::default()).unwrap()
    }

    fn percent(voter: u64) -> Stakes {
        Stakes { voter, total: 100 }
    }

    /// Whether a check begins, if no time passes.
    fn begins(checks: &mut Checks) -> bool {
        checks.hand_out(now(), 4);
        checks.workers.wait().is_some()
    }

    fn hear(checks: &mut Checks, vote: Vote, rank: usize, stake: u64) -> bool {
        let key = BlsPublicKey::read(tandem_genesis::bls_pubkey(&leader()).unwrap()).unwrap();
        let cast = Cast { rank, sender: None, key, signature: [0; 192], is_own: false, is_paid: false };
        checks.add(now(), vote, cast, percent(stake));
        begins(checks)
    }

    /// After how many voters with a hundredth of the stake each.
    fn checked_after(checks: &mut Checks, ranks: impl Iterator<Item = usize>) -> Vec<usize> {
        (1..).zip(ranks).filter(|(_, rank)| hear(checks, SKIP, *rank, 1)).map(|(count, _)| count).collect()
    }

    #[test]
    fn votes_wait_only_while_they_decide_nothing() {
        assert_eq!(checked_after(&mut checks(), 0..90), [20, 40, 60, 80]);
        assert_eq!(checked_after(&mut checks(), [7; 30].into_iter()), [0; 0], "a voter counts once");
    }

    #[test]
    fn our_own_vote_counts_whether_it_comes_before_the_others_or_behind() {
        let mut first = checks();
        first.count_own(now(), SKIP, 99, percent(3));
        assert_eq!(first.next_deadline(), None);
        assert_eq!(checked_after(&mut first, 0..45), [17, 37]);
        let mut last = checks();
        assert_eq!(checked_after(&mut last, 0..58), [20, 40]);
        last.count_own(now(), SKIP, 99, percent(3));
        assert!(begins(&mut last), "with ours they are a certificate");
    }

    #[test]
    fn a_heavy_voter_waits_only_while_all_say_the_same() {
        let (mut checks, notarize) = (checks(), Vote::Notarize { slot: 5, block: Default::default() });
        assert!(!hear(&mut checks, notarize, 0, 4) && !hear(&mut checks, Vote::Finalize { slot: 5 }, 0, 4));
        assert!(!hear(&mut checks, notarize, 1, 4) && !hear(&mut checks, SKIP, 2, 1));
        assert!(hear(&mut checks, notarize, 3, 4));
    }

    #[test]
    fn what_has_waited_is_checked_unless_its_slot_was_decided_meanwhile() {
        for (finalized, checked) in [(4, Some(3)), (5, None)] {
            let mut checks = checks();
            checked_after(&mut checks, 0..3);
            let due = checks.next_deadline().expect("three wait");
            assert_eq!(due, now() + GATHER_FOR);
            checks.forget(due + KEPT_FOR);
            checks.hand_out(due, finalized);
            let count = |checked| match checked {
                Checked::Together(_, cast, _) => cast.len(),
                Checked::Apart(_, cast) => cast.len(),
            };
            assert_eq!(checks.workers.wait().map(count), checked);
            checks.forget(due + KEPT_FOR);
            assert!(checks.kinds.is_empty() && checks.agreed.is_empty() && checks.waiting == 0);
        }
    }
}
