//! What the methods read: values published by others, never changed from here.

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
    tandem_chain::{Arrived, ChainEvent, ChainView, Found, History, VoteSeen},
    tandem_types::{Hash, Keypair, Pubkey, Signature, Slot},
    tokio::sync::broadcast,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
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

/// A client's transaction, for the leaders.
pub struct Submission {
    pub bytes: Vec<u8>,
    pub signature: Signature,
    /// Only with it is it the same transaction: a signature that nobody checked can be another's.
    pub message_hash: Hash,
    pub last_valid_block_height: u64,
    /// How often it is sent again at most, as long as it has not landed.
    pub repeats_max: Option<usize>,
}

type Submit = dyn Fn(Submission) -> Result<(), SubmitError> + Send + Sync;

/// Subscriptions that cost more than others, and are only there if the operator wants them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PubsubConfig {
    pub blocks: bool,
    pub votes: bool,
}

/// One line of `getClusterNodes`.
#[derive(Clone, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterNode {
    #[serde(flatten)]
    pub info: RpcContactInfo,
    /// Agave 4.5 tells it no more.
    pub tpu_vote: Option<SocketAddr>,
}

pub struct Context {
    pub chain: Arc<ArcSwap<ChainView>>,
    pub nodes: Arc<ArcSwap<Vec<ClusterNode>>>,
    pub identity: Arc<ArcSwap<Pubkey>>,
    pub genesis_hash: Hash,
    pub shred_version: u16,
    /// First four bytes of the identifier of the feature set, as in gossip.
    pub feature_set: u32,
    pub history: Arc<History>,
    /// Whether transactions of the past are answered: the operator decides.
    pub transaction_history: bool,
    /// The highest slot of which a shred is here.
    pub highest_shred: Box<dyn Fn() -> Slot + Send + Sync>,
    pub health: Arc<dyn Fn() -> Health + Send + Sync>,
    /// Returns the word for `GET /verdict`, and whether the health verdict is red.
    pub verdict: Arc<dyn Fn() -> (&'static str, bool) + Send + Sync>,
    /// Returns whether clients should use this machine of a pair.
    pub is_serving: Arc<dyn Fn() -> bool + Send + Sync>,
    /// The text of `GET /metrics`.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// Sees to it that a leader gets the transaction.
    pub submit: Box<Submit>,
    pub events: broadcast::Sender<ChainEvent>,
    pub arrivals: broadcast::Sender<Arc<Arrived>>,
    pub votes: broadcast::Sender<Arc<VoteSeen>>,
    pub pubsub: PubsubConfig,
    pub account_index: AccountIndex,
    pub files: Files,
    pub scans: Scans,
    pub limits: Limits,
    pub faucet: Option<Keypair>,
}

/// Holds a bank together with its accounts, which later roots would otherwise replace.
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
    /// Returns the newest bank of a commitment.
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

    /// How a transaction on the chain that ends with `tip` did, if it is recent enough for that bank to remember.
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

    /// As `status`, for a transaction that only the history remembers.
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

    /// A transaction on the chain that ends with `tip`.
    pub fn transaction(&self, tip: &Arc<Bank>, signature: &Signature) -> Option<Found> {
        let found = self.history.transaction(signature, |slot| self.is_on_chain(tip, slot));
        found.filter(|found| found.slot <= tip.slot())
    }

    /// Agave's answer where transactions of the past are asked for, and the operator did not say that they are to be kept. What memory has is answered all the same.
    pub fn check_history(&self) -> Reply<()> {
        if self.transaction_history { Ok(()) } else { Err(no_transaction_history()) }
    }

    /// Slots in `range` of blocks that are `tip` or its ancestors, ascending, at most `limit`.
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

    /// Whether the block of `slot` is `tip` or one of its ancestors.
    pub fn is_on_chain(&self, tip: &Arc<Bank>, slot: Slot) -> bool {
        !self.blocks(tip, slot..=slot, 1).is_empty()
    }
}
