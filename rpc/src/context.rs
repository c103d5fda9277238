//! The node state that the RPC methods read. Other stages publish it, and this crate never changes it.

use {
    crate::{
        AccountIndex, Files, Limits,
        commitment::Commitment,
        error::{Reply, no_transaction_history},
        scans::Scans,
    },
    arc_swap::ArcSwap,
    solana_commitment_config::CommitmentConfig,
    solana_rpc_client_types::response::RpcContactInfo,
    solana_transaction_status::{TransactionConfirmationStatus, TransactionStatus},
    std::{
        iter::successors,
        net::SocketAddr,
        ops::{Deref, RangeInclusive},
        sync::Arc,
    },
    tandem_accounts::Pin,
    tandem_bank::Bank,
    tandem_chain::{ChainEvent, ChainView, History, LocatedTransaction, ObservedVote, ReceivedSignatures},
    tandem_types::{Hash, Keypair, Pubkey, Signature, Slot},
    tokio::sync::broadcast,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[doc(alias("RpcHealthStatus", "RpcHealth"))]
pub enum Health {
    Ok,
    Behind {
        slots: u64,
    },
    Unknown,
    /// The node is caught up, but its votes or blocks do not reach the chain.
    Unhealthy,
}

impl Health {
    /// Returns the body of `GET /health`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Behind { .. } => "behind",
            Self::Unknown => "unknown",
            Self::Unhealthy => "unhealthy",
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SubmitError {
    #[error("the node's queue of transactions is full; try again")]
    Busy,
}

/// A client's transaction that is to be sent to the leaders.
pub struct Submission {
    pub bytes: Vec<u8>,
    pub signature: Signature,
    /// The key for detecting duplicate submissions. The signature cannot serve for that, because it may be unverified
    /// and so could be copied from someone else's transaction.
    pub message_hash: Hash,
    pub last_valid_block_height: u64,
    /// The request's `maxRetries`: the most times that the transaction is resent until it lands.
    pub repeats_max: Option<usize>,
}

type SubmitFn = dyn Fn(Submission) -> Result<(), SubmitError> + Send + Sync;

/// The switches for the costly `blockSubscribe` and `voteSubscribe`, which the operator must enable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PubsubConfig {
    pub blocks: bool,
    pub votes: bool,
}

/// One entry in the response to `getClusterNodes`.
#[derive(Clone, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterNode {
    #[serde(flatten)]
    pub info: RpcContactInfo,
    /// The node's TPU vote address, which agave 4.5 no longer reports.
    pub tpu_vote: Option<SocketAddr>,
}

#[doc(alias = "JsonRpcRequestProcessor")]
pub struct Context {
    pub chain: Arc<ArcSwap<ChainView>>,
    pub nodes: Arc<ArcSwap<Vec<ClusterNode>>>,
    pub identity: Arc<ArcSwap<Pubkey>>,
    pub genesis_hash: Hash,
    pub shred_version: u16,
    /// The first four bytes of the feature set's identifier, as in gossip.
    pub feature_set: u32,
    pub history: Arc<History>,
    /// Whether `--enable-rpc-transaction-history` is set.
    pub transaction_history: bool,
    /// Returns the highest slot for which the blockstore has a shred.
    pub highest_shred: Box<dyn Fn() -> Slot + Send + Sync>,
    pub health: Arc<dyn Fn() -> Health + Send + Sync>,
    /// Returns the validator's overall health as one word for `GET /verdict`, and whether a health check has failed.
    pub verdict: Arc<dyn Fn() -> (&'static str, bool) + Send + Sync>,
    /// Returns whether RPC clients should use this machine of the failover pair.
    pub is_serving: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Returns the body of `GET /metrics`.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// Queues a transaction for sending to the leaders.
    pub submit: Box<SubmitFn>,
    pub events: broadcast::Sender<ChainEvent>,
    pub arrivals: broadcast::Sender<Arc<ReceivedSignatures>>,
    pub votes: broadcast::Sender<Arc<ObservedVote>>,
    pub pubsub: PubsubConfig,
    pub account_index: AccountIndex,
    pub files: Files,
    pub scans: Scans,
    pub limits: Limits,
    pub faucet: Option<Keypair>,
}

/// A bank with a guard that keeps its account values readable during an RPC call, even if the root moves past it.
#[derive(Clone)]
pub struct PinnedBank {
    bank: Arc<Bank>,
    _pin: Pin,
}

impl Deref for PinnedBank {
    type Target = Arc<Bank>;

    fn deref(&self) -> &Arc<Bank> {
        &self.bank
    }
}

impl Context {
    /// Returns the newest bank at this commitment level.
    pub fn bank(&self, commitment: Option<CommitmentConfig>) -> PinnedBank {
        loop {
            let view = self.chain.load();
            let bank = view.at(commitment).clone();
            // The node pins the banks of its view. Once the view has changed, a root may have passed the bank.
            let _pin = bank.pin();
            if Arc::ptr_eq(&view, &self.chain.load()) {
                return PinnedBank { bank, _pin };
            }
        }
    }

    /// Returns a transaction's status from the status cache of `tip`, if it is still there.
    pub fn status(&self, tip: &Bank, signature: &Signature) -> Option<TransactionStatus> {
        let view = self.chain.load();
        let (slot, status) = tip.signature_status(signature)?;
        let (confirmation_status, confirmations) = if slot <= view.finalized.slot() {
            (TransactionConfirmationStatus::Finalized, None)
        } else {
            let confirmations = Some(Commitment::of(&view.processed).confirmations(slot));
            match view.confirmed.signature_status(signature) {
                Some(_) => (TransactionConfirmationStatus::Confirmed, confirmations),
                None => (TransactionConfirmationStatus::Processed, confirmations),
            }
        };
        let err = status.clone().err();
        Some(TransactionStatus { slot, confirmations, status, err, confirmation_status: Some(confirmation_status) })
    }

    /// Returns a finalized transaction's status from the history, which reaches further back than the status cache.
    pub fn old_status(&self, signature: &Signature) -> Option<TransactionStatus> {
        let finalized = self.bank(None).slot();
        let is_final = |slot| slot <= finalized && self.history.is_rooted(slot);
        let found = self.history.transaction(signature, is_final).filter(|found| found.slot <= finalized)?;
        let status = found.record.info.status;
        Some(TransactionStatus {
            slot: found.slot,
            confirmations: None,
            err: status.clone().err(),
            status,
            confirmation_status: Some(TransactionConfirmationStatus::Finalized),
        })
    }

    /// Looks up a transaction in `tip` and its ancestors.
    pub fn transaction(&self, tip: &Arc<Bank>, signature: &Signature) -> Option<LocatedTransaction> {
        let found = self.history.transaction(signature, |slot| self.is_on_chain(tip, slot));
        found.filter(|found| found.slot <= tip.slot())
    }

    /// Fails with agave's error if transaction history is disabled. Recent data that is in memory is served regardless.
    pub fn check_history(&self) -> Reply<()> {
        if self.transaction_history { Ok(()) } else { Err(no_transaction_history()) }
    }

    /// Returns at most `limit` slots in `range` that are `tip` or its ancestors, in ascending order.
    pub fn blocks(&self, tip: &Arc<Bank>, range: RangeInclusive<Slot>, limit: usize) -> Vec<Slot> {
        // A bank forgets its parent only after the history has its root. So the banks are read first, or a root between
        // the two reads would leave a gap.
        let banks: Vec<Slot> = successors(Some(tip.clone()), |bank| bank.parent()).map(|bank| bank.slot()).collect();
        let rooted = self.history.highest_rooted();
        let last = rooted.map(|rooted| rooted.min(tip.slot()).min(*range.end()));
        let mut slots = last.map(|last| self.history.rooted(*range.start(), last, limit)).unwrap_or_default();
        slots.extend(banks.into_iter().rev().filter(|slot| Some(*slot) > rooted && range.contains(slot)));
        slots.truncate(limit);
        slots
    }

    /// Returns whether the block of `slot` is `tip` or one of its ancestors.
    pub fn is_on_chain(&self, tip: &Arc<Bank>, slot: Slot) -> bool {
        !self.blocks(tip, slot..=slot, 1).is_empty()
    }
}
