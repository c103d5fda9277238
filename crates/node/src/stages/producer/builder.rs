//! Who makes the blocks: hands what the packer has to the workers, takes back what they have committed as entries, cuts and signs, and hands shreds to
//! the shred stage. When, and with which signer, says the lead shell (`port.rs`).
//!
//! What a worker commits is in the bank, so it has to get into the block: no block ends, or is given up, before all of them are back.

mod early_start;

use {
    super::{
        execute::{self, Done, Job, Target},
        intake::Intake,
        schedule::params_of,
    },
    crate::{
        parting,
        stage::Progress,
        stages::votor::block_of,
        topology::{ProducerOut, ReplayInput, RoleInput, Shared, ShredInput, VerifiedTransaction, VotorInput},
        workers::Workers,
    },
    std::{
        collections::{BTreeMap, VecDeque},
        fmt::Display,
        io,
        sync::{Arc, atomic::Ordering::Relaxed},
    },
    tandem_bank::Bank,
    tandem_chain::TransactionRecord,
    tandem_entry::Footer,
    tandem_env::{Doorbell, exit::Failure, unix_nanos},
    tandem_identity::BlockSigner,
    tandem_producer::{
        Event,
        pacer::{Pace, PacedTick, Pacer},
    },
    tandem_role::event::Event as RoleEvent,
    tandem_shred::Shredded,
    tandem_state::{EndError, Making},
    tandem_types::{Block, Hash, Slot, Tick},
};

pub struct Builder {
    pub shared: Shared,
    pub(super) out: ProducerOut,
    intake: Intake,
    pub(super) workers: Workers<Job, Done>,
    /// What became of blocks, for the lead shell.
    pub news: Vec<Event>,
    /// What may be built on. Under Alpenglow the root's bank and those above it.
    pub(super) banks: BTreeMap<Slot, Arc<Bank>>,
    /// Under Tower BFT: which of them the voter has named, and the proof of history since.
    pub(super) tip: Option<Slot>,
    pub(super) pacer: Option<Pacer>,
    /// Our last block, and the root of its last set: the next one's shreds are chained to it before the ledger has it.
    last: Option<(Block, Hash)>,
    open: Option<Open>,
    /// Transactions that were executed on an optimistic parent in vain, and wait to be scheduled again.
    discarded: VecDeque<TransactionRecord>,
}

/// The block in production.
struct Open {
    making: Making,
    target: Arc<Target>,
    signer: BlockSigner,
    begun_at: Tick,
    /// The block was started early, and `ParentReady` has not settled its parent yet.
    is_optimistic: bool,
    /// Under Alpenglow: what is said of votes at its end.
    votes: Option<Box<Footer>>,
}

impl Builder {
    /// Holds `root`, to build on. `bell` rings when a worker is done.
    pub fn new(shared: Shared, out: ProducerOut, bell: &Doorbell, root: Arc<Bank>) -> io::Result<Self> {
        let crew = execute::crew();
        Ok(Self {
            shared,
            out,
            intake: Intake::new(crew.room),
            workers: Workers::start(crew, bell, Job::run)?,
            news: Vec::new(),
            banks: BTreeMap::from([(root.slot(), root)]),
            tip: None,
            pacer: None,
            last: None,
            open: None,
            discarded: VecDeque::new(),
        })
    }

    /// Something to build on.
    pub fn learn(&mut self, bank: Arc<Bank>) {
        self.banks = self.banks.split_off(&self.shared.views.root.load(Relaxed));
        self.news.push(Event::Frozen(block_of(&bank)));
        self.banks.insert(bank.slot(), bank);
    }

    /// The only one to build on.
    pub fn build_on(&mut self, bank: Arc<Bank>) {
        self.tip = Some(bank.slot());
        self.banks = BTreeMap::from([(bank.slot(), bank)]);
    }

    /// What the votes give for the footer of the block in production.
    pub fn hear(&mut self, slot: Slot, footer: Box<Footer>) {
        if let Some(open) = self.open.as_mut().filter(|open| open.signer.slot() == slot) {
            open.votes = Some(footer);
        }
    }

    /// Keeps a transaction for this block or the next ones.
    pub fn insert(&mut self, transaction: VerifiedTransaction) {
        if let Some(bank) = working_bank(self.open.as_ref(), &self.banks) {
            self.intake.insert(transaction, bank);
        }
    }

    /// One look at the block in production: what the workers have done, what the clock owes it, what the packer has for it, what is to be cut.
    pub fn produce(&mut self, now: Tick) -> Result<Progress, Failure> {
        while let Some(done) = self.workers.take() {
            self.take_back(now, done);
        }
        self.reschedule_discarded();
        let pace = self.pace(now);
        // First: they work while we cut.
        self.hand_out();
        self.cut(now)?;
        Ok(match pace {
            Pace::Behind => Progress::Busy,
            Pace::Ended => {
                self.finish()?;
                Progress::Idle(None)
            }
            Pace::Wait(_) if !self.discarded.is_empty() => Progress::Busy,
            Pace::Wait(tick) => {
                let cut = self.open.as_ref().and_then(|open| open.making.next_cut());
                Progress::Idle(tick.into_iter().chain(cut).min())
            }
        })
    }

    /// Drops the block in production: nothing more of it is sent.
    pub fn stop(&mut self) {
        self.open.take().iter().for_each(|open| open.target.close());
        while self.workers.wait().is_some() {}
    }

    /// Returns the bank of exactly this block, if it is frozen here.
    pub(super) fn frozen_bank(&self, block: Block) -> Option<&Arc<Bank>> {
        self.banks.get(&block.slot).filter(|bank| block_of(bank) == block)
    }

    /// Begins a block. `is_optimistic` says that `ParentReady` has not named `parent` yet.
    pub(super) fn open_block(
        &mut self,
        now: Tick,
        parent: Block,
        signer: BlockSigner,
        is_optimistic: bool,
    ) -> Result<(), Failure> {
        let (slot, begun_at) = (signer.slot(), self.shared.clock.now());
        let Some(bank) = self.frozen_bank(parent).cloned() else {
            return self.lose(now, slot, "other_fork");
        };
        let last_root = self.last_root(&bank).ok_or_else(|| {
            Failure::failed(format!("slot {} is to be built on, but its block id is not known", parent.slot))
        })?;
        if !self.has_rules_for(&bank, slot)? {
            return self.lose(now, slot, "refused");
        }
        self.out.replay.send(ReplayInput::OwnBegun { slot, parent: parent.slot })?;
        let Some(making) = Making::begin(&bank, slot, last_root) else {
            self.out.replay.send(ReplayInput::OwnAbandoned { slot })?;
            return self.lose(now, slot, "other_fork");
        };
        let (bank, mut ticks) = (making.bank().clone(), Vec::new());
        self.intake.begin_block(&bank, 0);
        match &mut self.pacer {
            Some(pacer) => pacer.begin_block(now, params_of(&bank), bank.max_tick_height(), &mut ticks),
            None if is_optimistic => self.shared.views.counters.add("leader_early_starts", 1),
            None => self.out.ballots.send(VotorInput::OwnBegun(slot))?,
        }
        self.open = Some(Open { making, target: Target::new(bank), signer, begun_at, is_optimistic, votes: None });
        self.add_ticks(now, &ticks);
        // Its header, or the ticks of the slots before it.
        self.cut(now)
    }

    /// Under Alpenglow: with a footer.
    pub(super) fn end_block(&mut self, now: Tick, slot: Slot) -> Result<(), Failure> {
        self.call_back(now);
        let Some(Open { making, signer, votes, .. }) = &mut self.open else { return Ok(()) };
        let plain = Footer { time_ns: unix_nanos(), agent: AGENT.into(), ..Footer::default() };
        let footer = votes.take().map_or(plain.clone(), |votes| Footer {
            time_ns: plain.time_ns,
            agent: AGENT.into(),
            ..*votes
        });
        let mut sign = |set, root: &Hash| signer.sign_shred_root(set, root);
        let made = match making.end(footer, &mut sign) {
            Err(EndError::Footer(error)) => {
                tracing::warn!(slot, "own block says nothing of votes: {error}");
                self.shared.views.counters.add("footers_refused", 1);
                making.end(plain, &mut sign)
            }
            made => made,
        };
        self.send_or_lose(now, made)?;
        self.finish()
    }

    /// Closes what was sent with a last set, so that receivers stop asking for more.
    pub(super) fn abort_block(&mut self, now: Tick) -> Result<(), Failure> {
        let Some(Open { making, signer, .. }) = &mut self.open else { return Ok(()) };
        let made = making.abort(&mut |set, root: &Hash| signer.sign_shred_root(set, root));
        self.send_or_lose(now, made)
    }

    /// Nothing more of it is signed.
    pub(super) fn drop_block(&mut self, now: Tick) -> Result<(), Failure> {
        self.call_back(now);
        // Its bank has to be gone when replay hears of it.
        let Some(Open { making, target, signer, is_optimistic, .. }) = self.open.take() else { return Ok(()) };
        let (slot, records) = (signer.slot(), making.discard());
        drop(target);
        if is_optimistic {
            // Without the early start these transactions would still be waiting.
            self.discarded.extend(records);
        }
        self.intake.end_block();
        self.pacer.iter_mut().for_each(Pacer::give_up_block);
        self.out.replay.send(ReplayInput::OwnAbandoned { slot })
    }

    /// Returns whether this version has all rules for a block of `slot` on `parent`, and tells the role stage if not.
    /// Replay has not met new rules yet if nobody else has made a block under them.
    fn has_rules_for(&self, parent: &Bank, slot: Slot) -> Result<bool, Failure> {
        let Some(beyond) = parent.beyond_us_at(slot) else { return Ok(true) };
        let reason = parting::because(&self.shared.views, format!("slot {slot} cannot be made"), &beyond);
        self.out.role.answer(RoleInput::Event(RoleEvent::CannotFollow { reason }))?;
        Ok(false)
    }

    /// Under Tower BFT: the hashes and ticks that are due, once they cannot take the place of what the workers have.
    fn pace(&mut self, now: Tick) -> Pace {
        if self.pacer.as_ref().is_some_and(|pacer| pacer.room_after(now, HASHES_A_SLICE) < self.workers.out() as u64) {
            self.wait_for_workers(now);
        }
        let Some(pacer) = &mut self.pacer else { return Pace::Wait(None) };
        let mut ticks = Vec::new();
        let pace = pacer.poll(now, HASHES_A_SLICE, &mut ticks);
        self.add_ticks(now, &ticks);
        pace
    }

    fn add_ticks(&mut self, now: Tick, ticks: &[PacedTick]) {
        self.open.iter_mut().for_each(|open| open.making.add_ticks(now, ticks));
    }

    fn hand_out(&mut self) {
        let Some(open) = self.open.as_ref().filter(|open| open.takes_transactions()) else { return };
        let room = self.pacer.as_ref().map_or(u64::MAX, Pacer::room);
        while (self.workers.out() as u64) < room
            && let Some(batch) = self.intake.next_batch()
        {
            self.workers.give(Job { target: open.target.clone(), batch });
        }
    }

    /// Its accounts stay locked until it is an entry, so the order of the entries is one in which they could have run.
    fn take_back(&mut self, now: Tick, Done { ended, executed }: Done) {
        let open = self.open.as_mut().expect("invariant: a block waits for its workers");
        if let Some(executed) = executed {
            open.making.add(now, executed, self.pacer.as_mut());
        }
        self.intake.complete(ended);
    }

    /// What no worker has begun is left for the next block.
    fn call_back(&mut self, now: Tick) {
        self.open.iter().for_each(|open| open.target.close());
        self.wait_for_workers(now);
    }

    fn wait_for_workers(&mut self, now: Tick) {
        while let Some(done) = self.workers.wait() {
            self.take_back(now, done);
        }
    }

    fn cut(&mut self, now: Tick) -> Result<(), Failure> {
        let Some(Open { making, signer, .. }) = &mut self.open else { return Ok(()) };
        let made = making.cut(now, &mut |set, root: &Hash| signer.sign_shred_root(set, root));
        self.send_or_lose(now, made)
    }

    /// A block of which a signature was refused cannot be had by anybody: the identity has gone, and it must not be frozen here either.
    fn send_or_lose(&mut self, now: Tick, made: Result<Vec<Shredded>, impl Display>) -> Result<(), Failure> {
        let Some(open) = &self.open else { return Ok(()) };
        let (slot, at) = (open.signer.slot(), open.signer.at());
        match made {
            Ok(shreds) => shreds.into_iter().try_for_each(|Shredded { data, code, .. }| {
                self.out.shreds.send(ShredInput::Own { slot, at, data, code })
            }),
            Err(error) => {
                tracing::warn!(slot, "own block ends here: {error}");
                self.lose(now, slot, "not_signed")
            }
        }
    }

    /// Counts a leader slot that gets no block, and keeps the cause for the log line of its window.
    pub(super) fn count_lost(&self, slot: Slot, why: &'static str) {
        self.shared.views.figures.leader_slots_lost.add(why);
        self.shared.views.figures.leader_slots.missed(slot, why);
    }

    fn lose(&mut self, now: Tick, slot: Slot, why: &'static str) -> Result<(), Failure> {
        self.count_lost(slot, why);
        self.news.push(Event::Broken { slot });
        self.drop_block(now)
    }

    /// Its last shreds are out: replay gets it as if it had come over the network.
    fn finish(&mut self) -> Result<(), Failure> {
        let Some(Open { making, begun_at, .. }) = self.open.take() else { return Ok(()) };
        assert_eq!(self.workers.out(), 0, "all that is committed is in the block");
        self.intake.end_block();
        self.pacer.iter_mut().for_each(Pacer::end_block);
        let last_root = making.last_root();
        let (bank, records) = making.finish();
        self.last = Some((block_of(&bank), last_root));
        self.shared.views.counters.add("blocks_produced", 1);
        self.shared.views.figures.leader_slots.made(bank.slot());
        self.shared.views.figures.build.took(self.shared.clock.now().since(begun_at));
        self.learn(bank.clone());
        self.out.replay.send(ReplayInput::OwnFrozen { bank, records })
    }

    /// What the shreds of a block's first set are chained to: under Tower BFT that is the parent's id. Who has the parent from an archive has no
    /// shreds of it, and takes the id too.
    fn last_root(&self, parent: &Bank) -> Option<Hash> {
        let own = self.last.filter(|(own, _)| *own == block_of(parent)).map(|(_, root)| root);
        let stored = || self.shared.views.ledger.block_id(parent.slot()).filter(|_| parent.is_alpenglow());
        own.or_else(|| stored().or(parent.block_id()).map(|id| id.0))
    }
}

/// Returns the bank that arriving transactions are checked against: the block in production, or else the newest one.
fn working_bank<'a>(open: Option<&'a Open>, banks: &'a BTreeMap<Slot, Arc<Bank>>) -> Option<&'a Arc<Bank>> {
    open.map(|open| open.making.bank()).or_else(|| banks.values().next_back())
}

/// What software made the block, as others say it too.
const AGENT: &str = concat!("tandem/", env!("CARGO_PKG_VERSION"));
/// Hashes made between looks at the links: about a fifth of a millisecond.
const HASHES_A_SLICE: u64 = 2_000;
