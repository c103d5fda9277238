//! Builds test blocks with UpdateParent markers. A broken block differs from a valid one only in the rule that it
//! breaks: its transactions, clock and bank hash are right for the parent that its last marker names.

use {
    crate::unusual::sets::{AT_FLAGS, DATA_COMPLETE, append_proofs},
    tandem_entry::{Entry, Footer},
    tandem_lab::peer::{
        blocks::{Builder, BuiltBlock, encode, header, transfer},
        chain::{MARKER_START, ReplayedBlock},
    },
    tandem_shred::{DATA_SHREDS_PER_SET, SET_DATA_BYTES, Shred, ShredBatch},
    tandem_types::{Block, BlockId, Hash, Keypair, Signer},
};

/// The variant of an UpdateParent test block. "Prefix" means the entries between the block header and that marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Valid,
    EmptyPrefix,
    /// A transaction before the UpdateParent marker has a fee payer that does not exist.
    PrefixFails,
    PrefixDoesNotDecode,
    /// One block footer precedes the UpdateParent marker, and a second follows it. agave discards the first.
    FooterInPrefix,
    /// The block header's parent is an unknown block id, in a later slot than the parent that UpdateParent names.
    UnknownOldParent,
    /// The block header and the UpdateParent marker name the same parent slot, with different block ids.
    OldParentInSameSlot,

    NotFirstSlotOfWindow,
    /// The UpdateParent marker starts the second shred of a FEC set, whose first shred has the data-complete flag.
    MarkerInsideSet,
    /// The UpdateParent marker takes the place of the block header.
    MarkerInFirstSet,
    /// The UpdateParent marker starts a FEC set, but the shred before it lacks the data-complete flag.
    NoDataCompleteBefore,
    TwoMarkers,
    SameMarkerTwice,
    /// The UpdateParent marker is between the block's only footer and its tick.
    MarkerAfterFooter,
    SameParentAsHeader,
    NewParentAboveHeader,
    NewParentBelowRoot,
    /// The block is built like `Valid`, but the cluster's feature gate for fast leader handover is inactive.
    GateInactive,
}

/// The order in which the FEC sets of a block are sent, in two parts with a pause between them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delivery {
    /// The entries before the UpdateParent marker are sent first, so they are replayed before the marker arrives.
    InOrder,
    /// The UpdateParent marker and all that follows it are sent before the block header.
    MarkerFirst,
    /// The FEC set with the UpdateParent marker is sent after all others.
    MarkerLast,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Case {
    pub kind: Kind,
    pub delivery: Delivery,
}

impl Kind {
    pub const WITH_ACTIVE_GATE: [Self; 17] = [
        Self::Valid,
        Self::EmptyPrefix,
        Self::PrefixFails,
        Self::PrefixDoesNotDecode,
        Self::FooterInPrefix,
        Self::UnknownOldParent,
        Self::OldParentInSameSlot,
        Self::NotFirstSlotOfWindow,
        Self::MarkerInsideSet,
        Self::MarkerInFirstSet,
        Self::NoDataCompleteBefore,
        Self::TwoMarkers,
        Self::SameMarkerTwice,
        Self::MarkerAfterFooter,
        Self::SameParentAsHeader,
        Self::NewParentAboveHeader,
        Self::NewParentBelowRoot,
    ];

    pub fn is_valid(self) -> bool {
        use Kind::*;
        matches!(
            self,
            Valid
                | EmptyPrefix
                | PrefixFails
                | PrefixDoesNotDecode
                | FooterInPrefix
                | UnknownOldParent
                | OldParentInSameSlot
        )
    }
}

impl Delivery {
    pub const ALL: [Self; 3] = [Self::InOrder, Self::MarkerFirst, Self::MarkerLast];
}

/// The blocks that a test block's header or UpdateParent marker can name as its parent.
pub struct Parents<'a> {
    /// The newest notarized block, which ParentReady names.
    pub ready: &'a ReplayedBlock,
    /// A child of the block `ready` that agave and Tandem replayed before its slot was skipped.
    pub skipped: &'a ReplayedBlock,
    /// A finalized block that is well below the roots of both agave and Tandem.
    pub below_root: &'a ReplayedBlock,
}

/// Splits a block's shreds into the two groups that `delivery` sends with a pause between them.
pub fn split(built: &BuiltBlock, marker_set: usize, delivery: Delivery) -> [Vec<Vec<u8>>; 2] {
    let (before, rest) = built.sets.split_at(marker_set);
    match delivery {
        Delivery::InOrder => [before.concat(), rest.concat()],
        Delivery::MarkerFirst => [rest.concat(), before.concat()],
        Delivery::MarkerLast => [[before, &rest[1..]].concat().concat(), rest[0].clone()],
    }
}

/// Builds a block with an UpdateParent marker, and returns it with the index of the marker's FEC set.
pub fn with_marker(
    builder: &Builder<'_>,
    kind: Kind,
    Parents { ready, skipped, below_root }: &Parents<'_>,
) -> (BuiltBlock, usize) {
    use Kind::*;
    let unknown = |slot| Block { slot, id: BlockId(Hash::new_from_array(Keypair::new().pubkey().to_bytes())) };
    let (old, old_block) = match kind {
        UnknownOldParent => (skipped, unknown(skipped.block.slot)),
        OldParentInSameSlot | NotFirstSlotOfWindow => (ready, unknown(ready.block.slot)),
        MarkerInFirstSet | SameParentAsHeader | NewParentAboveHeader => (ready, ready.block),
        _ => (skipped, skipped.block),
    };
    let new = match kind {
        NewParentAboveHeader => skipped,
        NewParentBelowRoot => below_root,
        _ => ready,
    };
    let mut body = builder.execute(new).unwrap();

    // One transaction of the prefix comes again after the marker, which fails if the status cache remembers it.
    // The other one is only in the prefix, and changes the bank hash if its effects remain.
    let payer = if kind == PrefixFails { Keypair::new() } else { builder.payer.insecure_clone() };
    let repeated = Entry::after(&old.bank.last_blockhash(), 1, body.entries[0].transactions.clone());
    let dropped = Entry::after(&repeated.hash, 1, vec![transfer(&payer, old.bank.last_blockhash())]);
    let prefix = encode(&[repeated, dropped]);
    body.replayed.discarded = Some(if matches!(kind, EmptyPrefix | PrefixDoesNotDecode) { 0 } else { 2 });

    let (header, marker) = (header(old_block), write_marker(new.block));
    let (entries, footer) = (encode(&body.entries), body.footer.to_component());
    let marker_at = |offset: usize| [&prefix[..], &vec![0; offset - prefix.len()], &marker].concat();
    let (components, marker_set) = match kind {
        EmptyPrefix => (vec![header, marker, entries, footer], 1),
        PrefixDoesNotDecode => (vec![header, prefix[..prefix.len() / 2].to_vec(), marker, entries, footer], 2),
        FooterInPrefix => {
            let first_footer = Footer { time_ns: old.time_ns + 1, ..Footer::default() }.to_component();
            (vec![header, prefix, first_footer, marker, entries, footer], 3)
        }
        MarkerInsideSet => (vec![header, marker_at(SET_DATA_BYTES / DATA_SHREDS_PER_SET), entries, footer], 1),
        MarkerInFirstSet => (vec![marker, entries, footer], 0),
        NoDataCompleteBefore => (vec![header, marker_at(SET_DATA_BYTES), entries, footer], 2),
        TwoMarkers => (vec![header, prefix, write_marker(unknown(new.block.slot)), marker, entries, footer], 3),
        SameMarkerTwice => (vec![header, prefix, marker.clone(), marker, entries, footer], 3),
        MarkerAfterFooter => {
            // The tick follows from the new parent, so the block lacks only a footer after the marker.
            body.tick = Entry::after(&new.bank.last_blockhash(), 1, Vec::new());
            (vec![header, prefix, footer, marker], 3)
        }
        _ => (vec![header, prefix, marker, entries, footer], 2),
    };
    let flag = |index, set: &ShredBatch| {
        (kind == MarkerInsideSet && index == 1).then(|| flag_first_shred(set, builder.leader))
    };
    (builder.shred(body, &components, (old_block.slot, old.last_root), flag).unwrap(), marker_set)
}

/// Sets the data-complete flag on the first shred of a single FEC set, which the shredder never does, and signs the
/// set again. Returns its data shreds and its new Merkle root.
fn flag_first_shred(set: &ShredBatch, leader: &Keypair) -> (Vec<Vec<u8>>, Hash) {
    const SIGNATURE_BYTES: usize = 64;
    const PROOF_BYTES: usize = 6 * 20;

    let mut payloads: Vec<Vec<u8>> = set.data.iter().chain(&set.code).map(|shred| shred.payload().to_vec()).collect();
    payloads[0][AT_FLAGS] |= DATA_COMPLETE;
    payloads.iter_mut().for_each(|payload| payload.truncate(payload.len() - PROOF_BYTES));
    let root = append_proofs(&mut payloads, 6);
    let signature = leader.sign_message(root.as_ref());
    payloads.truncate(DATA_SHREDS_PER_SET);
    payloads.iter_mut().for_each(|payload| payload[..SIGNATURE_BYTES].copy_from_slice(signature.as_ref()));
    assert!(Shred::parse_slice(&payloads[1]).unwrap().verify(&leader.pubkey()), "the set is signed correctly");
    (payloads, root)
}

fn write_marker(parent: Block) -> Vec<u8> {
    [&MARKER_START[..], &parent.slot.to_le_bytes(), parent.id.0.as_ref()].concat()
}
