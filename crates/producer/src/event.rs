//! What goes into the leader and what comes out. What belongs to one consensus is nothing to the other.

use {
    crate::{
        BlockParams,
        alpenglow::Ready,
        tower::{Reset, Run},
    },
    tandem_types::{Block, Hash, Slot, Tick},
};

#[derive(Clone, Debug)]
pub enum Event {
    /// `next_deadline` has passed.
    Timer,
    /// The watermark is durably at `slot`, in our term.
    SlotClaimed {
        slot: Slot,
    },
    /// The claim failed, or its outcome is unknown: the slot is not ours to make.
    SlotRefused {
        slot: Slot,
    },
    /// A block is frozen here: our own after its end, or one that was received.
    Frozen(Block),
    /// Shreds of this slot have come that we did not make: somebody else had our identity.
    BlockExists {
        slot: Slot,
    },
    /// The block of this slot could not be begun, or not gone on with: its claim, a signature or the ledger refused it.
    Broken {
        slot: Slot,
    },
    /// The role machine lets us lead (new term: earlier claims are void).
    Allow,
    Halt(Halt),
    /// This process did not run for a while (it was stopped, its machine was suspended). Whoever waited for us has gone on
    /// since, perhaps another machine in our name: what was claimed before is not used any more.
    Slept,
    /// Alpenglow.
    ParentReady(Ready),
    /// Alpenglow with fast leader handover: the last block of the previous window is frozen, so the window's first
    /// block may start on it before `ParentReady`.
    OptimisticParent(Ready),
    /// Tower BFT.
    Reset(Reset),
    /// Tower BFT, the answer to `WantRun`: my first run that has a slot at `from` or above it, cut off below `from`.
    Run(Run),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Halt {
    /// Finish the slot in production, start no other. A block that still waits for `ParentReady` is abandoned,
    /// because nothing bounds that wait.
    AfterSlot,
    /// Give the slot in production up.
    Now,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Why {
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
    /// Begin the block, and take transactions. Its end is told by `Frozen`, or `Broken`.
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
    /// Stop making this block; what was sent is closed with a last-in-slot batch, unless the slot exists elsewhere, or
    /// we slept: then nothing more is signed.
    Abandon {
        slot: Slot,
        why: Why,
    },
    /// One of my slots stays without a block.
    Missed {
        slot: Slot,
        why: Why,
    },
    /// Answer to `Halt`: no block is in production and none will start until `Allow`.
    Halted,
    /// Alpenglow: take no more, and send the end of the block. (Under Tower BFT its last tick ends it.)
    End {
        slot: Slot,
    },
    /// Tower BFT: proof of history starts again here. Hand it to `Pacer::new`.
    Anchor {
        at: Tick,
        blockhash: Hash,
        tick_height: u64,
        params: BlockParams,
    },
    /// Tower BFT: my run went by. What is my next one above this parent, from this slot on? Answered by `Event::Run`.
    WantRun {
        parent: Slot,
        from: Slot,
    },
}
