//! Who makes the blocks: executes what the packer has, cuts and signs, and hands shreds to the shred stage. When, and with which signer, says the
//! window shell, whose port this is.

use {
    super::super::{intake::Intake, prepare::execute},
    crate::{
        parting, reasons,
        stage::Progress,
        topology::{BallotInput, ProducerOut, ReplayInput, RoleInput, Shared, ShredInput, VerifiedTransaction},
    },
    std::{
        collections::BTreeMap,
        fmt::Display,
        sync::{Arc, atomic::Ordering::Relaxed},
        time::Duration,
    },
    tandem_bank::Bank,
    tandem_entry::Footer,
    tandem_env::{exit::Failure, unix_nanos},
    tandem_failover::{WindowPort, orders::PromiseInput},
    tandem_identity::BlockSigner,
    tandem_producer::{
        alpenglow::{Event, Ready},
        broadcast::{BATCH_BYTES_TARGET, COALESCE},
        window::Why,
    },
    tandem_role::event::Event as RoleEvent,
    tandem_shred::Shredded,
    tandem_state::{EndError, Making},
    tandem_types::{Hash, NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey, Slot, Tick},
    tandem_votor::Block,
};

pub struct Builder {
    pub shared: Shared,
    out: ProducerOut,
    intake: Intake,
    /// What became of blocks, for the window shell.
    pub news: Vec<Event>,
    /// What may be built on: the root's bank and those above it.
    banks: BTreeMap<Slot, Arc<Bank>>,
    /// Our last block, and the root of its last set: the next one's shreds are chained to it before the ledger has it.
    last: Option<(Slot, Hash)>,
    open: Option<Open>,
}

/// The block in production.
struct Open {
    making: Making,
    signer: BlockSigner,
    begun_at: Tick,
    /// When the first entry that is not in a shred yet was made.
    waiting_since: Option<Tick>,
    /// What is said of votes at its end.
    votes: Option<Box<Footer>>,
}

impl Builder {
    /// Holds `root`, to build on.
    pub fn new(shared: Shared, out: ProducerOut, root: Arc<Bank>) -> Self {
        let banks = BTreeMap::from([(root.slot(), root)]);
        Self { shared, out, intake: Intake::new(), news: Vec::new(), banks, last: None, open: None }
    }

    /// Something to build on.
    pub fn learn(&mut self, bank: Arc<Bank>) {
        let root = self.shared.views.root.load(Relaxed);
        self.banks = self.banks.split_off(&root);
        if let Some(block) = block_of(&bank) {
            self.banks.insert(block.slot, bank);
            self.news.push(Event::Frozen { slot: block.slot, id: block.id });
        }
    }

    /// What the votes give for the footer of the block in production.
    pub fn hear(&mut self, slot: Slot, footer: Box<Footer>) {
        if let Some(open) = self.open.as_mut().filter(|open| open.signer.slot() == slot) {
            open.votes = Some(footer);
        }
    }

    /// Keeps a transaction for this block or the next ones.
    pub fn insert(&mut self, transaction: VerifiedTransaction) {
        let newest = self.banks.last_key_value().map(|(_, bank)| bank);
        if let Some(bank) = self.open.as_ref().map(|open| open.making.bank()).or(newest) {
            self.intake.insert(transaction, bank);
        }
    }

    /// Executes what can go into the block now, and cuts what has waited long enough or is large enough.
    pub fn produce(&mut self, now: Tick) -> Result<Progress, Failure> {
        let Some(open) = &mut self.open else { return Ok(Progress::Idle(None)) };
        let batches = self.intake.next_batches();
        let has_packed = !batches.is_empty();
        for (prepared, executed) in execute(open.making.bank(), batches) {
            let fates = open.making.add(executed);
            prepared.complete(&fates, true, &mut self.intake);
        }
        if open.making.waiting_bytes() > 0 {
            let since = *open.waiting_since.get_or_insert(now);
            if now >= since + COALESCE || open.making.waiting_bytes() >= BATCH_BYTES_TARGET {
                self.cut()?;
            }
        }
        let due = self.open.as_ref().and_then(|open| open.waiting_since).map(|since| since + COALESCE);
        Ok(if has_packed { Progress::Busy } else { Progress::Idle(due) })
    }

    fn cut(&mut self) -> Result<(), Failure> {
        let Some(Open { making, signer, waiting_since, .. }) = &mut self.open else { return Ok(()) };
        *waiting_since = None;
        let made = making.cut(&mut |set, root: &Hash| signer.sign_shred_root(set, root));
        self.send_or_lose(made)
    }

    /// A block of which a signature was refused cannot be had by anybody: the identity has gone, and it must not be frozen here either.
    fn send_or_lose(&mut self, made: Result<Vec<Shredded>, impl Display>) -> Result<(), Failure> {
        let Some(open) = &self.open else { return Ok(()) };
        let (slot, at) = (open.signer.slot(), open.signer.at());
        match made {
            Ok(shreds) => shreds.into_iter().try_for_each(|Shredded { data, code, .. }| {
                self.out.shreds.send(ShredInput::Own { slot, at, data, code })
            }),
            Err(error) => {
                tracing::warn!(slot, "own block ends here: {error}");
                self.lose(slot, "not_signed")
            }
        }
    }

    fn lose(&mut self, slot: Slot, why: &'static str) -> Result<(), Failure> {
        self.shared.views.figures.leader_slots_lost.add(why);
        self.news.push(Event::Broken { slot });
        self.drop_block()
    }

    fn drop_block(&mut self) -> Result<(), Failure> {
        let Some(open) = self.open.take() else { return Ok(()) };
        self.intake.end_block();
        let slot = open.signer.slot();
        // Its bank has to be gone when replay hears of it.
        drop(open);
        self.out.replay.send(ReplayInput::OwnAbandoned { slot })
    }

    /// What the shreds of a block's first set are chained to.
    fn last_root(&self, parent: &Bank) -> Option<Hash> {
        let slot = parent.slot();
        let own = self.last.filter(|(own, _)| *own == slot).map(|(_, root)| root);
        // Who has it from an archive has no shreds of it.
        own.or_else(|| self.shared.views.ledger.block_id(slot).or(parent.block_id()).map(|id| id.0))
    }

    /// Drops the block in production: nothing more of it is sent.
    pub fn stop(&mut self) {
        self.open = None;
    }
}

impl WindowPort for Builder {
    fn claim(&mut self, slot: Slot) -> Result<(), Failure> {
        self.out.promise.send(PromiseInput::ClaimSlot(slot))
    }

    fn ready(&self, identity: Option<&Pubkey>, first: Slot, parent: Block) -> Ready {
        let bank = self.shared.views.chain.load().processed.clone();
        let leader = bank.leader_at(first).map(|leader| leader.identity);
        Ready {
            first,
            parent: (parent.slot, parent.id),
            is_frozen: self.banks.get(&parent.slot).is_some_and(|bank| block_of(bank) == Some(parent)),
            is_mine: identity.is_some() && identity == leader.as_ref(),
            slot_time: Duration::from_nanos(u64::try_from(bank.slot_params_at(first).ns_per_slot).unwrap_or(u64::MAX)),
        }
    }

    fn frozen(&self, first: Slot) -> Vec<Block> {
        let window = first..=first | (NUM_CONSECUTIVE_LEADER_SLOTS - 1);
        self.banks.range(window).filter_map(|(_, bank)| block_of(bank)).collect()
    }

    fn is_free(&self, slot: Slot) -> bool {
        !self.shared.views.ledger.has_shreds(slot)
    }

    fn begin(&mut self, parent: Block, signer: BlockSigner) -> Result<(), Failure> {
        let slot = signer.slot();
        let bank = self.banks.get(&parent.slot).filter(|bank| block_of(bank) == Some(parent)).cloned();
        let Some((bank, last_root)) = bank.and_then(|bank| Some((bank.clone(), self.last_root(&bank)?))) else {
            return self.lose(slot, "other_fork");
        };
        // Nobody else may have made a block by the rules that begin here: then replay has not met them yet.
        if let Some(beyond) = bank.beyond_us_at(slot) {
            let reason = parting::because(&self.shared.views, format!("slot {slot} cannot be made"), &beyond);
            self.out.role.answer(RoleInput::Event(RoleEvent::CannotFollow { reason }))?;
            return self.lose(slot, "refused");
        }
        self.out.replay.send(ReplayInput::OwnBegun { slot, parent: parent.slot })?;
        let Some(making) = Making::begin(&bank, slot, last_root) else {
            self.out.replay.send(ReplayInput::OwnAbandoned { slot })?;
            return self.lose(slot, "other_fork");
        };
        self.intake.begin_block(making.bank());
        let begun_at = self.shared.clock.now();
        self.open = Some(Open { making, signer, begun_at, waiting_since: None, votes: None });
        self.out.ballots.send(BallotInput::OwnBegun(slot))?;
        // Its header.
        self.cut()
    }

    fn end(&mut self, slot: Slot) -> Result<(), Failure> {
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
        let last = made.as_ref().ok().and_then(|shreds| shreds.last()).map(|shreds| shreds.next.chained_root);
        self.send_or_lose(made)?;
        let Some(Open { making, begun_at, .. }) = self.open.take() else { return Ok(()) };
        self.intake.end_block();
        self.last = last.map(|root| (slot, root));
        let (bank, records) = making.finish();
        self.shared.views.counters.add("blocks_produced", 1);
        self.shared.views.figures.build.took(self.shared.clock.now().since(begun_at));
        self.learn(bank.clone());
        self.out.replay.send(ReplayInput::OwnFrozen { bank, records })
    }

    fn give_up(&mut self, _slot: Slot, why: Why) -> Result<(), Failure> {
        self.shared.views.figures.leader_slots_lost.add(reasons::of_slot(why));
        if !matches!(why, Why::Exists | Why::Slept)
            && let Some(Open { making, signer, .. }) = &mut self.open
        {
            let made = making.abort(&mut |set, root: &Hash| signer.sign_shred_root(set, root));
            self.send_or_lose(made.map(|shreds| vec![shreds]))?;
        }
        self.drop_block()
    }

    fn missed(&mut self, _slot: Slot, why: Why) {
        self.shared.views.counters.add("leader_slots_missed", 1);
        self.shared.views.figures.leader_slots_lost.add(reasons::of_slot(why));
    }

    fn halted(&mut self) -> Result<(), Failure> {
        self.out.role.answer(RoleInput::ProducerHalted)
    }
}

/// What software made the block, as others say it too.
const AGENT: &str = concat!("tandem/", env!("CARGO_PKG_VERSION"));

/// `None`: a block of which no id is known, from an old archive.
fn block_of(bank: &Bank) -> Option<Block> {
    Some(Block { slot: bank.slot(), id: bank.block_id()? })
}
