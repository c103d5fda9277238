//! Tracks a gRPC subscriber's position in the in-memory update log, and yields the updates for its commitment level.

use {
    crate::{
        Log, Update,
        log::{Chunk, Item, State},
    },
    std::{ops::ControlFlow, sync::atomic::Ordering::Relaxed},
    tandem_stream::{BankRef, Commitment},
    tandem_types::Slot,
    tonic::Status,
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    next: u64,
    /// The id of the bank being sent, and the log position at which to look for its next update. It is used only at
    /// `confirmed` and `finalized`, where a subscriber gets all updates of a bank once the bank reaches that level.
    whole_bank: Option<(u64, u64)>,
    commitment: Commitment,
    from_slot: Option<Slot>,
    /// The newest bank's id when the client subscribed. Banks up to it are skipped, so it gets no partial block.
    skipped_banks: u64,
    gaps: u64,
}

/// The reason why `Cursor::read` has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stop {
    CaughtUp,
    HasMore,
    /// Reading stopped after a slot's commitment status, a point at which the subscriber has no half-sent block.
    BetweenBlocks,
}

impl Cursor {
    /// Creates a subscriber's position in the update log: at `from_slot`, or else at the next whole block.
    pub(crate) fn new(log: &Log, commitment: Commitment, from_slot: Option<Slot>) -> Result<Self, Status> {
        let state = log.read();
        let mut cursor =
            Self { next: state.end, whole_bank: None, commitment, from_slot, skipped_banks: 0, gaps: state.gaps };
        match from_slot {
            // The genesis is no block that could be streamed.
            Some(slot) if slot.max(1) < state.first_available => return Err(out_of_range(&state)),
            Some(_) => cursor.next = state.start(),
            None if commitment == Commitment::Processed => cursor.skipped_banks = state.newest_bank_id,
            None => cursor.from_slot = Some(state.first_available),
        }
        Ok(cursor)
    }

    /// Passes a subscriber's next updates to `visit` until it breaks, none is left, or other subscribers need a turn.
    pub(crate) fn read(
        &mut self,
        log: &Log,
        stops_between_blocks: bool,
        mut visit: impl FnMut(&Chunk, &Item) -> Result<ControlFlow<()>, Status>,
    ) -> Result<Stop, Status> {
        let mut visited = 0;
        while visited < ITEMS_AT_ONCE {
            let chunk = {
                let state = log.read();
                if state.gaps != self.gaps {
                    let first = state.first_available;
                    return Err(Status::data_loss(format!(
                        "the node has lost updates; it has all from slot {first} on"
                    )));
                }
                let has_all_slots = self.from_slot.is_some_and(|slot| slot >= state.first_available);
                if has_all_slots && self.whole_bank.is_none() {
                    self.next = self.next.max(state.start());
                }
                match state.chunk_at(self.position()) {
                    Some(chunk) => chunk.clone(),
                    None if self.position() == state.end => return Ok(Stop::CaughtUp),
                    None => return Err(out_of_range(&state)),
                }
            };
            visited += 1;
            if let Some((id, at)) = &mut self.whole_bank
                && chunk.only_bank.is_some_and(|only| only != *id)
            {
                *at = chunk.end();
            }
            while visited < ITEMS_AT_ONCE && (chunk.first..chunk.end()).contains(&self.position()) {
                let item = chunk.item(self.position());
                visited += 1;
                let flow = if self.advance(item) { visit(&chunk, item)? } else { ControlFlow::Continue(()) };
                if stops_between_blocks && self.whole_bank.is_none() && matches!(item.update, Update::Status { .. }) {
                    return Ok(Stop::BetweenBlocks);
                }
                if flow.is_break() {
                    return Ok(Stop::HasMore);
                }
            }
        }
        Ok(Stop::HasMore)
    }

    fn position(&self) -> u64 {
        self.whole_bank.map_or(self.next, |(_, at)| at)
    }

    /// Moves the cursor past one logged update, and returns whether the subscriber gets it.
    fn advance(&mut self, item: &Item) -> bool {
        if let Some((id, at)) = self.whole_bank {
            self.whole_bank = (at + 1 < self.next).then_some((id, at + 1));
            return is_final_content(item, id);
        }
        self.next += 1;
        match (&item.update, item.update.bank()) {
            (update, _) if Some(update.slot()) < self.from_slot => false,
            (_, None) => true,
            (Update::Status { commitment, .. }, _) if *commitment > self.commitment => true,
            (Update::Status { .. }, _) if self.commitment == Commitment::Processed => true,
            (Update::Status { bank, commitment, created_at, .. }, _) if *commitment == self.commitment => {
                self.whole_bank = Some((bank.id, *created_at));
                false
            }
            (_, Some(bank)) => self.commitment == Commitment::Processed && bank.id > self.skipped_banks,
        }
    }
}

/// Visits the updates of a frozen bank in their order, with only the last write of each account.
pub(crate) fn read_block(log: &Log, bank: BankRef, mut at: u64, mut visit: impl FnMut(&Update)) -> Result<(), Status> {
    loop {
        let chunk = {
            let state = log.read();
            state.chunk_at(at).cloned().ok_or_else(|| out_of_range(&state))?
        };
        for item in chunk.items[(at - chunk.first) as usize..].iter().filter(|item| is_final_content(item, bank.id)) {
            if matches!(item.update, Update::Block(..)) {
                return Ok(());
            }
            visit(&item.update);
        }
        at = chunk.end();
    }
}

fn is_final_content(item: &Item, bank_id: u64) -> bool {
    item.update.bank().is_some_and(|bank| bank.id == bank_id) && !item.is_overwritten.load(Relaxed)
}

fn out_of_range(state: &State) -> Status {
    let first = state.first_available;
    Status::out_of_range(format!("the node no longer has these updates; the first available slot is {first}"))
}

const ITEMS_AT_ONCE: usize = 4_096;
