//! Following a cluster: which block is the tip, what is confirmed, what is final.
//! Owns: the tree of frozen blocks, and two judges of its forks.   Never knows: what we vote ourselves, banks, disks, sockets, clocks.
//! In: frozen blocks, and the others' votes or certificates.  Out: what follows from them.  Invariant: a root descends from the one before.
//! Read first: `certified.rs` (Alpenglow: by certificates); `landed.rs` (Tower BFT: by the votes in blocks), whose cases are in `vote/src/cases.rs`.
//! Must match: agave core/src/consensus/heaviest_subtree_fork_choice.rs, commitment_service.rs, votor/src/root_utils.rs (v4.4.0), in effect.

pub mod certified;
pub mod landed;
