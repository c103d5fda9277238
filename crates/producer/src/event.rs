//! The inputs and outputs of the leader state machine. Under Alpenglow it ignores Tower BFT's events, and vice versa.

use {
    crate::{
        BlockParams,
        alpenglow::ReadyParent,
        tower::{LeaderRange, Reset},
    },
    tandem_types::{Block, Hash, MonoTime, Slot},
};

#[derive(Clone, Debug)]
pub enum Event {
    /// The time that `Leader::next_deadline` returned has passed.
    Timer,
    /// The vote store has durably reserved this leader slot for this machine.
    SlotClaimed {
        slot: Slot,
    },
    /// Reserving this leader slot in the vote store failed or has an unknown outcome, so we must not produce it.
    SlotRefused {
        slot: Slot,
    },
    /// A block was frozen, either our own or a replayed one.
    Frozen(Block),
    /// Shreds of this slot arrived that this node did not produce, so another machine has used our identity.
    BlockExists {
        slot: Slot,
    },
    /// Block production failed in this slot, because reserving the slot, signing, or a blockstore write failed.
    Broken {
        slot: Slot,
    },
    /// This node has taken over the identity and may produce blocks. Leader slots must be reserved again.
    Allow,
    Halt(Halt),
    /// The process was suspended and has resumed. Another machine may have taken over the identity meanwhile, so the
    /// leader slots that we reserved in the vote store before the pause must not be used.
    Slept,
    /// Alpenglow: a leader window has a ready parent.
    ParentReady(ReadyParent),
    /// Alpenglow with fast leader handover: the last block of the previous window is frozen, so the window's first
    /// block may start on it before `ParentReady`.
    OptimisticParent(ReadyParent),
    /// Tower BFT: fork choice has selected the block to build on.
    Reset(Reset),
    /// Tower BFT: the reply to `WantRun`, with our next consecutive leader slots at or after its `from`.
    Run(LeaderRange),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Halt {
    /// Finish the slot in production, start no other. A block that still waits for `ParentReady` is abandoned,
    /// because nothing bounds that wait.
    AfterSlot,
    /// Abandon the block in production at once.
    Now,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AbandonReason {
    Halted,
    OtherFork,
    Refused,
    Unclaimed,
    Exists,
    NotPropagated,
    Late,
    Slept,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    ClaimSlot {
        slot: Slot,
    },
    /// Start the block and accept transactions. `Event::Frozen` or `Event::Broken` reports its end.
    Start {
        slot: Slot,
        parent: Block,
    },
    /// Alpenglow: like `Start`, but on an optimistic parent. `ConfirmParent` or `UpdateParent` comes before `End`.
    StartEarly {
        slot: Slot,
        parent: Block,
    },
    /// Alpenglow: `ParentReady` has named the optimistic parent of the block in production.
    ConfirmParent {
        slot: Slot,
    },
    /// Alpenglow: `ParentReady` has named another parent. Send the UpdateParent marker and restart the same block on
    /// `parent`, with the same signer.
    UpdateParent {
        slot: Slot,
        parent: Block,
    },
    /// Stop producing this block, and send last-in-slot shreds to mark its end. Those shreds are omitted if another
    /// machine has produced the slot or this process was suspended.
    Abandon {
        slot: Slot,
        why: AbandonReason,
    },
    /// One of our leader slots has passed without a block.
    Missed {
        slot: Slot,
        why: AbandonReason,
    },
    /// The reply to `Halt`: no block is in production, and none starts until `Allow`.
    Halted,
    /// Alpenglow: stop accepting transactions and send the end of the block. A Tower BFT block ends at its last tick.
    End {
        slot: Slot,
    },
    /// Tower BFT: reset PoH to this blockhash. The fields are the arguments of `Pacer::new`.
    Anchor {
        at: MonoTime,
        blockhash: Hash,
        tick_height: u64,
        params: BlockParams,
    },
    /// Tower BFT: look up our next leader slots above `parent`, from slot `from` on, and reply with `Event::Run`.
    WantRun {
        parent: Slot,
        from: Slot,
    },
}
