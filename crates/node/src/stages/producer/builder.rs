//! Who makes the blocks: the PoH pacer, the packer and the batch cutter. It ticks, executes, records, cuts and signs, and hands shreds to the
//! shred stage. When, and with which signer, says the lead shell, whose port this is.

use {
    super::{block::Block, intake::Intake, prepare::prepare},
    crate::{
        parting, reasons,
        stage::Progress,
        topology::{ProducerOut, ReplayInput, RoleInput, Shared, ShredInput},
    },
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_env::{Waits, exit::Failure},
    tandem_failover::{LeadPort, orders::PromiseInput},
    tandem_identity::BlockSigner,
    tandem_producer::{
        BlockParams,
        broadcast::{Batch, Coalescer},
        pacer::{Pace, PacedTick, Pacer},
        window::{Event, Reset, Run, Why},
    },
    tandem_types::{Hash, NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey, Slot, Tick},
};

/// Hashes made between looks at the links: about a fifth of a millisecond.
const HASHES_A_SLICE: u64 = 2_000;

pub struct Builder {
    pub shared: Shared,
    out: ProducerOut,
    pub intake: Intake,
    /// The block to build on.
    pub parent: Option<Arc<Bank>>,
    /// What became of the block in production, for the lead shell.
    pub news: Vec<Event>,
    pacer: Option<Pacer>,
    coalescer: Coalescer,
    block: Option<Block>,
    begun_at: Tick,
}

impl Builder {
    pub fn new(shared: Shared, out: ProducerOut) -> Self {
        let (intake, coalescer) = (Intake::new(), Coalescer::default());
        let begun_at = Tick::ZERO;
        Self { shared, out, intake, parent: None, news: Vec::new(), pacer: None, coalescer, block: None, begun_at }
    }

    /// The bank that new transactions are judged by.
    pub fn bank(&self) -> Option<&Arc<Bank>> {
        self.block.as_ref().map(Block::bank).or(self.parent.as_ref())
    }

    /// The block to build on, as the leader window wants to know it.
    pub fn reset(&self, identity: Option<&Pubkey>, bank: &Arc<Bank>, propagated: bool) -> Reset {
        let (mine, others_slot_before) = leader_run(bank, identity, bank.slot() + 1);
        Reset {
            parent: bank.slot(),
            parent_blockhash: bank.last_blockhash(),
            parent_was_mine: identity == Some(&bank.leader().identity),
            others_slot_before,
            propagated,
            mine,
            params: params_of(bank),
        }
    }

    /// The ledger refused our shreds of this slot: another version of it is known.
    pub fn refused(&mut self, slot: Slot) -> Result<(), Failure> {
        if self.block.as_ref().is_some_and(|block| block.slot() == slot) {
            self.lost("exists");
            self.drop_block(false)?;
        }
        self.news.push(Event::Broken { slot });
        Ok(())
    }

    /// One look at the block in production: what the clock owes it, then what the packer has for it.
    pub fn produce(&mut self, now: Tick) -> Result<Progress, Failure> {
        let Some(pacer) = &mut self.pacer else { return Ok(Progress::Idle(None)) };
        let mut ticks = Vec::new();
        let pace = pacer.poll(now, HASHES_A_SLICE, &mut ticks);
        self.push_ticks(now, &ticks)?;
        if self.block.is_none() {
            return Ok(match pace {
                Pace::Behind => Progress::Busy,
                Pace::Wait(deadline) => Progress::Idle(deadline),
                Pace::Ended => Progress::Idle(None),
            });
        }
        if pace == Pace::Ended {
            self.end_refused()?;
            self.finish()?;
            return Ok(Progress::Busy);
        }
        let packed = self.pack(now)?;
        let mut batches = Vec::new();
        self.coalescer.poll(now, &mut batches);
        self.send_batches(&batches)?;
        Ok(match pace {
            Pace::Behind => Progress::Busy,
            _ if packed => Progress::Busy,
            Pace::Wait(deadline) => {
                let cut = self.coalescer.next_deadline();
                Progress::Idle([deadline, cut].into_iter().flatten().min())
            }
            Pace::Ended => Progress::Busy,
        })
    }

    fn push_ticks(&mut self, now: Tick, ticks: &[PacedTick]) -> Result<(), Failure> {
        for tick in ticks {
            let Some(block) = &mut self.block else { return Ok(()) };
            let entry = block.tick(tick);
            let mut batches = Vec::new();
            self.coalescer.push(now, entry, tick.height, &mut batches).map_err(Failure::failed)?;
            self.send_batches(&batches)?;
        }
        Ok(())
    }

    /// Executes what can go into the block now, in parallel where nothing conflicts; records and commits in order.
    fn pack(&mut self, now: Tick) -> Result<bool, Failure> {
        let (Some(block), Some(pacer)) = (&mut self.block, &mut self.pacer) else { return Ok(false) };
        let batches = self.intake.next_batches();
        if batches.is_empty() {
            return Ok(false);
        }
        let prepared = prepare(block.bank(), batches);
        for batch in prepared {
            let mut ticks = Vec::new();
            let entry = block.record(batch, pacer, &mut ticks, &mut self.intake);
            let mut cut = Vec::new();
            for tick in &ticks {
                let tick_entry = block.tick(tick);
                self.coalescer.push(now, tick_entry, tick.height, &mut cut).map_err(Failure::failed)?;
            }
            if let Some((entry, height)) = entry {
                self.coalescer.push(now, entry, height, &mut cut).map_err(Failure::failed)?;
            }
            for batch in &cut {
                send_batch(&self.out.shreds, block, batch)?;
            }
        }
        Ok(true)
    }

    fn send_batches(&mut self, batches: &[Batch]) -> Result<(), Failure> {
        let Some(block) = &mut self.block else { return Ok(()) };
        for batch in batches {
            send_batch(&self.out.shreds, block, batch)?;
        }
        Ok(())
    }

    /// The last tick is in: freeze, and hand the block to replay as if it had come over the network.
    fn finish(&mut self) -> Result<(), Failure> {
        let Some(block) = self.block.take() else { return Ok(()) };
        if let Some(pacer) = &mut self.pacer {
            pacer.end_block();
        }
        self.intake.end_block();
        let slot = block.slot();
        let (bank, records) = block.finish();
        self.shared.views.counters.add("blocks_produced", 1);
        self.shared.views.figures.build.took(self.shared.clock.now().since(self.begun_at));
        self.out.replay.send(ReplayInput::OwnFrozen { bank, records })?;
        self.news.push(Event::Finished { slot });
        Ok(())
    }

    /// A block of which a signature was refused cannot be had by anybody: it must not be frozen here either.
    pub fn end_refused(&mut self) -> Result<(), Failure> {
        let Some(slot) = self.block.as_ref().filter(|block| block.is_refused()).map(Block::slot) else { return Ok(()) };
        self.lost("not_signed");
        self.drop_block(false)?;
        self.news.push(Event::Broken { slot });
        Ok(())
    }

    /// Gives the block up. With `close`, what was sent is closed with a last batch, so that receivers stop asking for more.
    fn drop_block(&mut self, close: bool) -> Result<(), Failure> {
        let mut batches = Vec::new();
        self.coalescer.abandon(&mut batches);
        if close {
            self.send_batches(&batches)?;
        }
        if let Some(pacer) = &mut self.pacer {
            pacer.give_up_block();
        }
        self.intake.end_block();
        if let Some(block) = self.block.take() {
            let slot = block.slot();
            drop(block);
            self.out.replay.send(ReplayInput::OwnAbandoned { slot })?;
        }
        Ok(())
    }

    /// A leader slot stays without a block of ours.
    fn lost(&self, why: &str) {
        self.shared.views.figures.leader_slots_lost.add(why);
    }

    pub fn stop(&mut self) {
        self.block = None;
    }
}

impl LeadPort for Builder {
    fn claim(&mut self, slot: Slot) -> Result<(), Failure> {
        self.out.promise.send(PromiseInput::ClaimSlot(slot))
    }

    fn run(&self, identity: Option<&Pubkey>, parent: Slot, from: Slot) -> Run {
        let bank = self.parent.as_ref().filter(|bank| bank.slot() == parent);
        let (mine, others_slot_before) = bank.map_or((None, None), |bank| leader_run(bank, identity, from));
        Run { parent, from, mine, others_slot_before }
    }

    fn anchor(&mut self, at: Tick, blockhash: Hash, tick_height: u64, params: BlockParams) {
        match &mut self.pacer {
            Some(pacer) => pacer.reset(at, blockhash, tick_height, params),
            None => self.pacer = Some(Pacer::new(at, blockhash, tick_height, params)),
        }
    }

    fn is_free(&self, slot: Slot, parent: Slot) -> bool {
        let has_parent = self.parent.as_ref().is_some_and(|bank| bank.slot() == parent);
        has_parent && !self.shared.views.ledger.has_shreds(slot)
    }

    fn begin(&mut self, now: Tick, parent: Slot, max_tick_height: u64, signer: BlockSigner) -> Result<(), Failure> {
        let slot = signer.slot();
        self.begun_at = self.shared.clock.now();
        let Some(parent_bank) = self.parent.clone().filter(|bank| bank.slot() == parent) else {
            self.news.push(Event::Broken { slot });
            return Ok(());
        };
        // Nobody else may have made a block by the rules that begin here: then replay has not met them yet.
        if let Some(beyond) = parent_bank.beyond_us_at(slot) {
            let reason = parting::because(&self.shared.views, format!("slot {slot} cannot be made"), &beyond);
            self.out.role.answer(RoleInput::Event(tandem_role::event::Event::CannotFollow { reason }))?;
            self.news.push(Event::Broken { slot });
            return Ok(());
        }
        self.out.replay.send(ReplayInput::OwnBegun { slot, parent })?;
        let block = Block::begin(&parent_bank, slot, signer, self.shared.views.shred_version)?;
        let bank = block.bank().clone();
        self.block = Some(block);
        self.intake.begin_block(&bank);
        let mut batches = Vec::new();
        self.coalescer.begin(slot, max_tick_height, bank.ticks_per_slot(), &mut batches);
        self.send_batches(&batches)?;
        let mut ticks = Vec::new();
        if let Some(pacer) = &mut self.pacer {
            pacer.begin_block(now, params_of(&bank), max_tick_height, &mut ticks);
        }
        self.push_ticks(now, &ticks)
    }

    fn give_up(&mut self, _now: Tick, _slot: Slot, why: Why) -> Result<(), Failure> {
        self.lost(reasons::of_slot(why));
        self.drop_block(!matches!(why, Why::Exists | Why::Slept))
    }

    fn missed(&mut self, _slot: Slot, why: Why) {
        self.shared.views.counters.add("leader_slots_missed", 1);
        self.lost(reasons::of_slot(why));
    }

    fn halted(&mut self) -> Result<(), Failure> {
        self.out.role.answer(RoleInput::ProducerHalted)
    }
}

fn send_batch(shreds: &Waits<ShredInput>, block: &mut Block, batch: &Batch) -> Result<(), Failure> {
    let Some(shredded) = block.shred(batch) else { return Ok(()) };
    let own = ShredInput::Own { slot: batch.slot, at: block.claimed_at(), data: shredded.0, code: shredded.1 };
    shreds.send(own)
}

fn params_of(bank: &Bank) -> BlockParams {
    BlockParams {
        ticks_per_slot: bank.ticks_per_slot(),
        hashes_per_tick: bank.hashes_per_tick(),
        ns_per_slot: u64::try_from(bank.ns_per_slot()).unwrap_or(u64::MAX),
    }
}

/// The next run of `identity`, and the last slot before it that another identity leads.
fn leader_run(bank: &Bank, identity: Option<&Pubkey>, from: Slot) -> (Option<(Slot, Slot)>, Option<Slot>) {
    let mine = identity.and_then(|identity| next_leader_slots(bank, identity, from));
    let others_slot_before = mine.and_then(|(first, _)| {
        // Only the parent counts, and only when it is within a leader window before.
        (bank.slot().max(first.saturating_sub(NUM_CONSECUTIVE_LEADER_SLOTS + 1))..first)
            .rev()
            .find(|slot| bank.leader_at(*slot).is_some_and(|leader| Some(&leader.identity) != identity))
    });
    (mine, others_slot_before)
}

/// The first run of slots from `from` on that `identity` leads, as far as `bank` knows the schedule: its own epoch and the next.
pub(super) fn next_leader_slots(bank: &Bank, identity: &Pubkey, from: Slot) -> Option<(Slot, Slot)> {
    let schedule = bank.epoch_schedule();
    let first_epoch = schedule.get_epoch(from);
    for epoch in [first_epoch, first_epoch + 1] {
        let Some(leaders) = bank.leader_schedule(epoch) else { continue };
        let start = schedule.get_first_slot_in_epoch(epoch);
        let mut slots = leaders.slots_of(identity, from.saturating_sub(start)).map(|index| start + index);
        let Some(first) = slots.next() else { continue };
        let mut last = first;
        for slot in slots {
            if slot != last + 1 {
                break;
            }
            last = slot;
        }
        return Some((first, last));
    }
    None
}
