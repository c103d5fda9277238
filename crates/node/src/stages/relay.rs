//! The relay between the two machines of a pair, under Alpenglow.
//!
//! Other validators keep sending to the old owner for a while after a handover. The machine that receives their
//! certificates, votes and shreds therefore forwards them to the other machine, which verifies them like anything else
//! from the network. Senders of transactions keep an address for minutes, so a machine that is not the owner relays
//! their transactions without a time limit.
//!
//! The stages hand data to a [`Relay`] and never wait for it. `policy.rs` decides what is forwarded, `frame.rs` is the
//! wire format, `link.rs` runs one connection, and `drain.rs` keeps forwarding after this node has lost the identity.

mod drain;
mod frame;
mod link;
mod policy;
#[cfg(test)]
mod tests;

use {
    crate::topology::{EarningsMessage, RelayedMessage},
    bytes::Bytes,
    frame::Frame,
    std::{
        collections::HashSet,
        sync::{
            Arc, Mutex, MutexGuard, PoisonError,
            atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
        },
    },
    tandem_bls::CertificateType,
    tandem_shred::Shred,
    tandem_types::{Pubkey, Slot},
    tokio::sync::broadcast,
};
pub use {
    drain::drain,
    frame::Hello,
    link::{RelayLink, UNSENT_BYTES_MAX},
    policy::{Ownership, is_own_leader, relays_everything},
};

/// The sending side of the relay. Clones share the queues. It does nothing while no machine has subscribed.
#[derive(Clone, Default)]
pub struct Relay(Arc<State>);

struct State {
    /// Certificates and votes have their own queue, so that they do not wait behind a large block.
    messages: broadcast::Sender<Frame>,
    shreds: broadcast::Sender<Frame>,
    /// The queue of transactions and earnings records. It is served last, and only to peers that accept long frames.
    transactions: broadcast::Sender<Frame>,
    subscribers: AtomicUsize,
    /// Whether all votes and shreds are forwarded at the moment.
    everything: AtomicBool,
    draining: AtomicBool,
    /// The certificates already sent to or received from the failover partner. Only the Votor stage locks this.
    exchanged: Mutex<HashSet<CertificateType>>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            messages: broadcast::Sender::new(QUEUE_MAX),
            shreds: broadcast::Sender::new(QUEUE_MAX),
            transactions: broadcast::Sender::new(TRANSACTIONS_MAX),
            subscribers: AtomicUsize::new(0),
            everything: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            exchanged: Mutex::default(),
        }
    }
}

impl Relay {
    /// Returns true while another machine receives what this one forwards.
    pub fn has_subscriber(&self) -> bool {
        self.0.subscribers.load(Relaxed) > 0
    }

    /// Returns true once this node has lost the identity and only forwards until it exits.
    pub fn is_draining(&self) -> bool {
        self.0.draining.load(Relaxed)
    }

    /// Turns the forwarding of all votes and of other leaders' shreds on or off.
    pub fn set_relay_all(&self, everything: bool) {
        self.0.everything.store(everything, Relaxed);
    }

    /// Forwards a certificate, unless it was forwarded before or came from the other machine.
    pub fn certificate(&self, proves: CertificateType, bytes: &[u8]) {
        if self.has_subscriber() && self.exchanged().insert(proves) {
            self.message(None, bytes);
        }
    }

    /// Relays to the failover partner a vote that `voter` sent to this machine, or that this machine cast as `voter`.
    /// `is_rewarded` says that one of our blocks will reward it; such a vote is always relayed.
    pub fn vote(&self, voter: Pubkey, bytes: &[u8], is_rewarded: bool) {
        if self.has_subscriber() && (is_rewarded || self.0.everything.load(Relaxed)) {
            self.message(Some(voter), bytes);
        }
    }

    /// Forwards shreds of a block that this machine produces.
    pub fn own_shreds(&self, shreds: &[Shred]) {
        self.shreds(shreds);
    }

    /// Relays verified Turbine shreds to the failover partner, if `set_relay_all` is on.
    pub fn turbine_shreds(&self, shreds: &[Shred]) {
        if self.0.everything.load(Relaxed) {
            self.shreds(shreds);
        }
    }

    /// Relays a transaction to the failover partner. Returns false if no machine takes it.
    pub fn transaction(&self, bytes: Bytes, is_staked: bool) -> bool {
        self.0.transactions.send(Frame::Transaction { bytes, is_staked }).is_ok()
    }

    /// Sends a message to the earnings stage of the failover partner, if that machine is connected.
    pub fn earnings(&self, message: EarningsMessage) {
        let _no_machine_takes_it = self.0.transactions.send(Frame::Earnings(message));
    }

    /// Returns whether this certificate was already sent to or received from the failover partner.
    pub fn was_exchanged(&self, proves: CertificateType) -> bool {
        self.exchanged().contains(&proves)
    }

    /// Records a verified certificate from the other machine, so that it is not sent back.
    pub fn note_received(&self, proves: CertificateType) {
        self.exchanged().insert(proves);
    }

    /// Forgets the certificates of slots below `root`.
    pub fn forget(&self, root: Slot) {
        self.exchanged().retain(|proves| proves.slot() >= root);
    }

    fn exchanged(&self) -> MutexGuard<'_, HashSet<CertificateType>> {
        self.0.exchanged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn message(&self, voter: Option<Pubkey>, bytes: &[u8]) {
        let _subscriber_left = self.0.messages.send(Frame::Message(RelayedMessage { voter, bytes: bytes.to_vec() }));
    }

    /// Relays data shreds, recovered ones too, to the failover partner. Over TCP it needs no coding shreds.
    fn shreds(&self, shreds: &[Shred]) {
        if self.has_subscriber() {
            for shred in shreds.iter().filter(|shred| shred.is_data()) {
                let _subscriber_left = self.0.shreds.send(Frame::Shred(shred.clone()));
            }
        }
    }
}

/// The frames that each queue holds. A subscriber that falls further behind loses the oldest.
const QUEUE_MAX: usize = 8_192;
const TRANSACTIONS_MAX: usize = 16_384;
