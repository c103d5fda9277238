//! Decides when a leader slot starts under Tower BFT, including the grace period for the previous leader.
//!
//! ```text
//!   Reset on parent P ──► waiting (time counts as ticks from P's end) ──► Start s ───► Frozen s ───► Reset on s ─► ...
//!                            │  a little before it can start: ClaimSlot s        │ at once: ClaimSlot s+1
//!                            ▼                                                   ▼
//!                    missed: refused, unclaimed, exists, halted          Abandon: halted, another fork won
//!                                                                        Broken: a later slot on the same parent
//! ```
//!
//! A leader starts the slot that PoH has reached, so if it is late it skips its first slots (agave 4.4.0
//! poh_recorder.rs: reached_leader_slot). Instead of waiting for a rooted vote as agave does, it avoids duplicate
//! blocks by reserving each slot in the vote store.
//!
//! After a missed or failed slot, PoH keeps ticking on the same parent, because a cluster's only leader would get no
//! new block to reset to. `WantRun` asks for our next leader slots once the current ones have passed. If there are
//! none, or a block could not hold the ticks of all skipped slots, PoH restarts at the parent.

use {
    crate::{AbandonReason, BlockParams, Effect, Event, production_state::ProductionState},
    std::{collections::BTreeSet, time::Duration},
    tandem_types::{Block, BlockId, Hash, MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

#[derive(Clone, Copy, Debug)]
pub struct WindowConfig {
    /// How early a leader slot is reserved in the vote store. It covers the store's round trip and a retry.
    pub claim_lead: Duration,
}

/// A PoH reset: the block to build on and our next leader slots. Two resets may differ only in the leader slots.
#[derive(Clone, Debug)]
pub struct Reset {
    pub parent: Slot,
    pub parent_id: BlockId,
    pub parent_blockhash: Hash,
    pub parent_was_mine: bool,
    /// The last slot of another leader before our next leader slot, if the schedule is known.
    pub others_slot_before: Option<Slot>,
    /// Whether our latest block below the parent has propagated to enough stake.
    pub propagated: bool,
    /// The first and last of our next consecutive leader slots above the parent. `Event::BlockExists` reports those
    /// that already have a block, and `Effect::WantRun` asks for the following range.
    pub mine: Option<(Slot, Slot)>,
    pub params: BlockParams,
}

#[derive(Clone, Debug)]
pub struct LeaderRange {
    pub parent: Slot,
    pub from: Slot,
    pub mine: Option<(Slot, Slot)>,
    pub others_slot_before: Option<Slot>,
}

pub(crate) struct Window {
    config: WindowConfig,
    anchor: Option<Anchor>,
    existing: BTreeSet<Slot>,
    /// The slot of the block that we just finished, and until when we wait for fork choice to reset PoH to it. The wait
    /// is limited because fork choice never picks the block if it was too late or another fork is heavier.
    settling: Option<(Slot, MonoTime)>,
    /// The `from` slot of the pending `Effect::WantRun`, which prevents a second request.
    wanted: Option<Slot>,
    /// The slot up to which all our leader slots were started or reported as missed.
    accounted: Option<Slot>,
    /// The latest obstacle to starting a block, which is reported as the reason for a missed slot.
    held_by: Option<AbandonReason>,
}

struct Anchor {
    reset: Reset,
    at: MonoTime,
}

enum Readiness {
    NotYet,
    Ready(Slot),
    Blocked(Slot, AbandonReason),
    Past(Slot),
}

impl Window {
    pub(crate) fn new(config: WindowConfig) -> Self {
        Self {
            config,
            anchor: None,
            existing: BTreeSet::new(),
            settling: None,
            wanted: None,
            accounted: None,
            held_by: None,
        }
    }

    /// Updates the timing of our leader slots for one event. `has_ended` means that the event ended the block in
    /// production. A failed block does not reset PoH, so ticks are still counted from the same parent.
    pub(crate) fn handle(
        &mut self,
        production: &mut ProductionState,
        event: Event,
        has_ended: bool,
        out: &mut Vec<Effect>,
    ) {
        // Stop waiting for a reset to our finished block.
        self.settling.take_if(|(_, until)| *until <= production.now());
        match event {
            Event::Reset(reset) => self.handle_reset(production, reset, out),
            Event::Run(run) => self.handle_run(production, &run, out),
            Event::BlockExists { slot } | Event::Broken { slot } => self.handle_exists(slot),
            Event::Frozen(block) if has_ended => self.handle_finished(production, block.slot),
            Event::Frozen(_) | Event::Timer | Event::Allow | Event::Halt(_) | Event::Slept => {}
            Event::SlotClaimed { .. } | Event::SlotRefused { .. } => {}
            Event::ParentReady(_) | Event::OptimisticParent(_) => {}
        }
        self.advance(production, out);
    }

    pub(crate) fn next_deadline(&self, production: &ProductionState) -> Option<MonoTime> {
        if production.producing().is_some() || !production.is_allowed() {
            return None;
        }
        if let Some((_, until)) = self.settling {
            return Some(until).filter(|until| *until > production.now());
        }
        let anchor = self.anchor.as_ref()?;
        let (first, last) = anchor.reset.mine?;
        let per_slot = anchor.reset.params.ticks_per_slot;
        let start = anchor.time_of(first.saturating_mul(per_slot));
        let grace_over = anchor.time_of(first.saturating_mul(per_slot).saturating_add(anchor.grace_ticks()));
        let claim =
            MonoTime(start.0.saturating_sub(u64::try_from(self.config.claim_lead.as_nanos()).unwrap_or(u64::MAX)));
        let slot = anchor.slot_at(production.now());
        let slot_over =
            (first..=last).contains(&slot).then(|| anchor.time_of(slot.saturating_add(1).saturating_mul(per_slot)));
        [Some(claim), Some(start), Some(grace_over), slot_over]
            .into_iter()
            .flatten()
            .filter(|at| *at > production.now())
            .min()
    }

    fn handle_reset(&mut self, production: &mut ProductionState, reset: Reset, out: &mut Vec<Effect>) {
        match production.producing() {
            // Fork choice keeps naming the parent while our block is in production.
            Some(producing) if reset.parent == producing.parent => return,
            Some(producing) if reset.parent == producing.slot => production.leave(out),
            Some(_) | None => production.abandon(AbandonReason::OtherFork, out),
        }
        self.existing = self.existing.split_off(&reset.parent.saturating_add(1));
        production.forget_before(reset.parent.saturating_add(1));
        self.wanted = None;
        match &mut self.anchor {
            // For the same block, time keeps counting from the first reset.
            Some(anchor) if anchor.is_on(&reset) => anchor.reset = reset,
            Some(_) | None => {
                self.settling = None;
                self.held_by = None;
                self.anchor_on(production, reset, out);
            }
        }
    }

    /// Resets PoH to the parent's last tick at the current time.
    fn anchor_on(&mut self, production: &ProductionState, reset: Reset, out: &mut Vec<Effect>) {
        let (blockhash, params) = (reset.parent_blockhash, reset.params);
        let tick_height = params.last_tick_of(reset.parent);
        out.push(Effect::Anchor { at: production.now(), blockhash, tick_height, params });
        self.anchor = Some(Anchor { reset, at: production.now() });
    }

    fn handle_run(&mut self, production: &ProductionState, run: &LeaderRange, out: &mut Vec<Effect>) {
        let Some(anchor) = self.anchor.as_mut().filter(|anchor| anchor.reset.parent == run.parent) else { return };
        if self.wanted.take_if(|from| *from == run.from).is_none() || production.producing().is_some() {
            return;
        }
        let makeable = run.mine.filter(|(first, _)| *first <= run.parent.saturating_add(SKIPPED_SLOTS_MAX));
        if makeable.is_some() || run.from == run.parent.saturating_add(1) {
            anchor.reset.mine = makeable;
            anchor.reset.others_slot_before = run.others_slot_before;
        } else {
            // We cannot produce the slot that time has reached, for lack of a schedule or of room for the skipped
            // ticks, and no other block has come. Restart the clock at the parent.
            let reset = anchor.reset.clone();
            self.anchor_on(production, reset, out);
            self.want_run(run.parent, run.parent.saturating_add(1), out);
        }
    }

    fn want_run(&mut self, parent: Slot, from: Slot, out: &mut Vec<Effect>) {
        if self.wanted.is_none() {
            self.wanted = Some(from);
            out.push(Effect::WantRun { parent, from });
        }
    }

    fn handle_exists(&mut self, slot: Slot) {
        self.existing.insert(slot);
        // Peers control these slots. Forget the highest first, since it is reported again before it matters.
        if self.existing.len() > SLOTS_REMEMBERED_MAX {
            self.existing.pop_last();
        }
    }

    /// Pauses production for up to one leader window, so that fork choice can reset PoH to our just finished block.
    fn handle_finished(&mut self, production: &ProductionState, slot: Slot) {
        if let Some(anchor) = &self.anchor {
            let params = &anchor.reset.params;
            let window = params.time_of_ticks(params.ticks_per_slot.saturating_mul(NUM_CONSECUTIVE_LEADER_SLOTS));
            self.settling = Some((slot, production.now() + window));
        }
    }

    fn advance(&mut self, production: &mut ProductionState, out: &mut Vec<Effect>) {
        if let Some(producing) = production.producing() {
            return self.claim(production, producing.slot.saturating_add(1), out);
        }
        match self.readiness(production) {
            Readiness::NotYet => self.claim_ahead(production, out),
            Readiness::Ready(slot) => self.start(production, slot, out),
            Readiness::Blocked(slot, why) => {
                self.report_missed_below(production, slot, out);
                self.held_by = Some(why);
                match why {
                    AbandonReason::Unclaimed => self.claim(production, slot, out),
                    // This slot is lost; the next one should not start by waiting for its claim.
                    AbandonReason::Refused | AbandonReason::Exists => {
                        self.claim(production, slot.saturating_add(1), out)
                    }
                    AbandonReason::Halted
                    | AbandonReason::OtherFork
                    | AbandonReason::NotPropagated
                    | AbandonReason::Late
                    | AbandonReason::Slept => {}
                }
            }
            Readiness::Past(slot) => {
                self.report_missed_below(production, slot, out);
                if let Some(parent) = self.anchor.as_ref().map(|anchor| anchor.reset.parent) {
                    self.want_run(parent, slot, out);
                }
            }
        }
    }

    fn readiness(&self, production: &ProductionState) -> Readiness {
        if self.settling.is_some() {
            return Readiness::NotYet;
        }
        let Some(anchor) = &self.anchor else { return Readiness::NotYet };
        let Some((first, last)) = anchor.reset.mine else { return Readiness::NotYet };
        if !self.reached(production, anchor, first) {
            return Readiness::NotYet;
        }
        let slot = anchor.slot_at(production.now());
        if slot > last || slot > anchor.reset.parent.saturating_add(SKIPPED_SLOTS_MAX) {
            return Readiness::Past(slot);
        }
        let blocked_by = if !production.is_allowed() {
            Some(AbandonReason::Halted)
        } else if self.existing.contains(&slot) || production.has_passed(slot) {
            Some(AbandonReason::Exists)
        } else if !anchor.reset.propagated {
            Some(AbandonReason::NotPropagated)
        } else if production.is_refused(slot) {
            Some(AbandonReason::Refused)
        } else if !production.is_claimed(slot) {
            Some(AbandonReason::Unclaimed)
        } else {
            None
        };
        match blocked_by {
            Some(why) => Readiness::Blocked(slot, why),
            None => Readiness::Ready(slot),
        }
    }

    /// Returns whether our leader slot has come and any grace period is over (poh_recorder.rs: reached_leader_tick).
    fn reached(&self, production: &ProductionState, anchor: &Anchor, first: Slot) -> bool {
        if anchor.reset.parent.saturating_add(1) == first {
            return true;
        }
        let height = anchor.height_at(production.now());
        let ideal = first.saturating_mul(anchor.reset.params.ticks_per_slot);
        if height < ideal {
            return false;
        }
        height >= ideal.saturating_add(anchor.grace_ticks()) || self.may_skip_grace(production, anchor)
    }

    /// Returns whether we need not wait for the previous leader's blocks (poh_recorder.rs: can_skip_grace_ticks).
    fn may_skip_grace(&self, production: &ProductionState, anchor: &Anchor) -> bool {
        let reset = &anchor.reset;
        if reset.parent_was_mine {
            return true;
        }
        let slot = anchor.slot_at(production.now());
        let previous_window = slot.saturating_sub(NUM_CONSECUTIVE_LEADER_SLOTS)..slot;
        // The previous leader may have more blocks on the way, unless this was its last.
        !previous_window.contains(&reset.parent) || reset.others_slot_before == Some(reset.parent)
    }

    fn claim_ahead(&self, production: &mut ProductionState, out: &mut Vec<Effect>) {
        if !production.is_allowed() || self.settling.is_some() {
            return;
        }
        let Some(anchor) = &self.anchor else { return };
        let Some((first, last)) = anchor.reset.mine else { return };
        let start = anchor.time_of(first.saturating_mul(anchor.reset.params.ticks_per_slot));
        if start > production.now() + self.config.claim_lead {
            return;
        }
        // In the grace zone time may already have reached a later slot than the first.
        let slot = anchor.slot_at(production.now()).clamp(first, last);
        if !self.existing.contains(&slot) {
            self.claim(production, slot, out);
        }
    }

    fn claim(&self, production: &mut ProductionState, slot: Slot, out: &mut Vec<Effect>) {
        let mine = self.anchor.as_ref().and_then(|anchor| anchor.reset.mine);
        // One claim at a time: two unresolved ones on one record could land in either order.
        if mine.is_some_and(|(first, last)| (first..=last).contains(&slot)) && !production.awaits_claim() {
            production.claim(slot, out);
        }
    }

    fn start(&mut self, production: &mut ProductionState, slot: Slot, out: &mut Vec<Effect>) {
        self.report_missed_below(production, slot, out);
        self.held_by = None;
        self.accounted = Some(slot);
        let anchor = self.anchor.as_ref().expect("invariant: readiness() was Ready, which needs an anchor");
        production.start(slot, Block { slot: anchor.reset.parent, id: anchor.reset.parent_id }, out);
        self.claim(production, slot.saturating_add(1), out);
    }

    fn report_missed_below(&mut self, production: &ProductionState, slot: Slot, out: &mut Vec<Effect>) {
        let Some((first, last)) = self.anchor.as_ref().and_then(|anchor| anchor.reset.mine) else { return };
        let from = self.accounted.map_or(first, |accounted| first.max(accounted.saturating_add(1)));
        // A leader window is a few slots; the bound only guards against a nonsensical range.
        for missed in (from..slot.min(last.saturating_add(1))).take(SLOTS_REPORTED_MAX) {
            let why = if production.is_refused(missed) {
                AbandonReason::Refused
            } else if self.existing.contains(&missed) {
                AbandonReason::Exists
            } else {
                self.held_by.unwrap_or(AbandonReason::Late)
            };
            out.push(Effect::Missed { slot: missed, why });
            self.accounted = Some(missed);
        }
    }
}

impl Anchor {
    fn is_on(&self, reset: &Reset) -> bool {
        self.reset.parent == reset.parent && self.reset.parent_blockhash == reset.parent_blockhash
    }

    fn height_at(&self, now: MonoTime) -> u64 {
        let params = &self.reset.params;
        let passed = u64::try_from(now.since(self.at).as_nanos()).unwrap_or(u64::MAX) / params.tick_ns();
        params.last_tick_of(self.reset.parent).saturating_add(passed)
    }

    /// Returns the slot that the next tick belongs to at `now`.
    fn slot_at(&self, now: MonoTime) -> Slot {
        self.height_at(now) / self.reset.params.ticks_per_slot.max(1)
    }

    fn time_of(&self, height: u64) -> MonoTime {
        let params = &self.reset.params;
        self.at + params.time_of_ticks(height.saturating_sub(params.last_tick_of(self.reset.parent)))
    }

    /// Returns the grace ticks for the previous leader (poh_recorder.rs: compute_leader_slot_tick_heights).
    fn grace_ticks(&self) -> u64 {
        let per_slot = self.reset.params.ticks_per_slot;
        let slots = self
            .reset
            .mine
            .map_or(NUM_CONSECUTIVE_LEADER_SLOTS, |(first, last)| last.saturating_sub(first).saturating_add(1));
        per_slot.saturating_mul(GRACE_SLOTS_MAX).min(per_slot.saturating_mul(slots) / GRACE_TICKS_FACTOR)
    }
}

const GRACE_TICKS_FACTOR: u64 = 2;
const GRACE_SLOTS_MAX: u64 = 2;
/// The most slots that a block may skip, since it must hold their ticks. At 64 ticks of 48 bytes each, they take 25 MB
/// of the 31 MB in 32,768 data shreds.
const SKIPPED_SLOTS_MAX: u64 = 8_192;
const SLOTS_REPORTED_MAX: usize = 64;
const SLOTS_REMEMBERED_MAX: usize = 4096;

#[cfg(test)]
mod tests;
