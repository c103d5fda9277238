//! A cluster of agave, two Tandem nodes and the misbehaving lab validator.
//!
//! | validator | stake | why |
//! |---|---|---|
//! | lab | 19 % | Alpenglow tolerates less than 20 % of Byzantine stake. |
//! | agave, tandem | about 38 % each | No certificate (60 %) forms without both, unless the lab validator votes. |
//! | tandem-small | 5 % | The version of a block that it gets has 43 %, which is safe to notarize (40 %). |
//!
//! The other version has 38 %, which is not safe to skip (40 %). So the cluster halts unless the client with that
//! version votes NotarizeFallback for the first one.

use {
    super::{
        LIVE_WITHIN,
        agreement::{Agreement, lowest_finalized},
    },
    crate::{
        harness::{ClusterSpec, Stake},
        peer::{Peer, chain::ReplayedBlock, network::FirstVote},
        program,
    },
    std::{
        path::PathBuf,
        sync::Arc,
        time::{Duration, Instant},
    },
    tandem_bls::CertificateType,
    tandem_env::exit::Failure,
    tandem_types::{Block, NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW, Signer, Slot},
};

pub(super) struct MixedCluster {
    pub peer: Peer<3>,
    pub agreement: Agreement,
    /// The time until which agave ignores the Byzantine test validator because of a conflicting vote.
    pub banned_until: Instant,
}

impl MixedCluster {
    /// Starts the cluster and waits until all clients vote for the same blocks.
    pub(super) fn start(folder: PathBuf) -> Result<Self, Failure> {
        // No two stakes are equal, so the leader schedule does not depend on the keys.
        let spec =
            ClusterSpec::new(program::path()?).absent("lab", Stake::sol(1_900)).agave("agave", Stake::sol(3_810));
        let spec = spec.voter("tandem", Stake::sol(3_790)).voter("tandem-small", Stake::sol(500));
        let peer = Peer::start(spec.epoch_slots(EPOCH_SLOTS).in_folder(folder))?;
        let mut mixed = Self { peer, agreement: Agreement::default(), banned_until: Instant::now() };
        mixed.converge(0)?;
        Ok(mixed)
    }

    /// Calls `probe` at intervals of `every` until it returns a value, and replays newly certified blocks meanwhile.
    pub(super) fn until<T>(
        &mut self,
        what: &str,
        every: Duration,
        mut probe: impl FnMut(&mut Peer<3>) -> Result<Option<T>, Failure>,
    ) -> Result<T, Failure> {
        let (mut found, mut next) = (None, Instant::now());
        self.peer.wait(LIVE_WITHIN, |peer| {
            if let Some(block) = certified_blocks(peer).max() {
                peer.chain.replay(block)?;
            }
            if Instant::now() >= next {
                next = Instant::now() + every;
                found = probe(peer)?;
            }
            Ok(found.is_some())
        })?;
        found.ok_or_else(|| {
            let finalized = self.peer.clients().each_ref().map(|client| (&client.name, client.finalized_slot().ok()));
            Failure::failed(format!("waited {LIVE_WITHIN:?} until {what}; the finalized slots are {finalized:?}"))
        })
    }

    /// Waits until all clients have voted for one block after `slot`, and have finalized up to it.
    pub(super) fn converge(&mut self, slot: Slot) -> Result<(), Failure> {
        self.until(&format!("all clients vote for and finalize a block after slot {slot}"), RPC_EVERY, |peer| {
            let is_unanimous = |slot: &Slot| {
                let votes = peer.network.votes(*slot);
                matches!(votes[0], Some(FirstVote::Notarize(_))) && votes == [votes[0]; 3]
            };
            Ok((slot + 1..=lowest_finalized(&peer.cluster)?).find(is_unanimous).map(drop))
        })
    }

    /// Waits for ParentReady of the Byzantine validator's next leader window. Returns its first slot and the parent.
    pub(super) fn next_window(&mut self) -> Result<(Slot, Arc<ReplayedBlock>), Failure> {
        // A window that is ready already may be about to time out.
        let begun = self.until("the certificates are read", Duration::ZERO, |peer| Ok(Some(tip(peer) + 1)))?;
        self.until("the lab validator leads", Duration::ZERO, |peer| {
            let first = tip(peer) + 1;
            if first <= begun
                || !first.is_multiple_of(WINDOW)
                || peer.chain.leader(first) != Some(peer.identity.pubkey())
            {
                return Ok(None);
            }
            let is_skipped = |slot| peer.network.certificates.contains(&CertificateType::Skipped { slot });
            let parent = certified_blocks(peer).max().filter(|parent| (parent.slot + 1..first).all(is_skipped));
            let Some(parent) = parent else { return Ok(None) };
            Ok(peer.chain.replay(parent)?.map(|parent| (first, parent)))
        })
    }

    /// Waits until each of the three honest nodes has voted in `slot` or the chain has moved on. Returns the votes.
    pub(super) fn first_votes(&mut self, slot: Slot) -> Result<[Option<FirstVote>; 3], Failure> {
        self.until(&format!("the clients vote in slot {slot}"), Duration::ZERO, |peer| {
            // A client that is behind does not vote in a slot that the others have finalized.
            let votes = peer.network.votes(slot);
            Ok((votes.iter().all(Option::is_some) || tip(peer) > slot + WINDOW).then_some(votes))
        })
    }
}

/// Returns the newest slot that has a certificate.
pub(super) fn tip(peer: &Peer<3>) -> Slot {
    peer.network.certificates.iter().map(|certified| certified.slot()).max().unwrap_or(0)
}

fn certified_blocks(peer: &Peer<3>) -> impl Iterator<Item = Block> {
    peer.network.certificates.iter().filter_map(|certified| match *certified {
        CertificateType::Notarized { slot, block }
        | CertificateType::NotarizedFallback { slot, block }
        | CertificateType::FinalizedFast { slot, block } => Some(Block { slot, id: block }),
        CertificateType::Finalized { .. } | CertificateType::Skipped { .. } => None,
    })
}

pub(super) const AGAVE: usize = 0;
pub(super) const TANDEM: usize = 1;
pub(super) const SMALL: usize = 2;
/// The slots per epoch. Gossip carries duplicate-block proofs only in epoch 0, so epochs are short enough that a
/// scenario's first round tests that epoch and its third round a later one.
pub(super) const EPOCH_SLOTS: u64 = 128;
pub(super) const RPC_EVERY: Duration = Duration::from_millis(100);
