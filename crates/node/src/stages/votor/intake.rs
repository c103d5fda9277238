//! Receives other validators' votes and certificates. An invalid one is dropped, and its sender is banned for a while.

mod votes;

pub use votes::Counted;

use {
    super::{
        handover::HandoverWatch,
        sigverify::{PendingVote, Stakes, VoteVerifier},
        voters::SLOTS_AHEAD_MAX,
    },
    crate::{
        stages::relay::is_own_leader,
        topology::{RelayedMessage, Shared},
    },
    std::{
        collections::{HashMap, HashSet},
        sync::atomic::Ordering::Relaxed,
        time::{Duration, Instant},
    },
    tandem_bank::Bank,
    tandem_bls::{AggregateError, AggregateSignature, Certificate, Certified, Message, MessageError, Vote},
    tandem_env::Rx,
    tandem_epoch::CertificateError,
    tandem_net::{DatagramPeers, PeerDatagram},
    tandem_types::{BlockKey, Hash, Pubkey, Slot, Tick},
    tandem_votor::{Certificate as Proof, Event, PAID_AFTER, earns},
};

pub struct Intake {
    shared: Shared,
    peers: DatagramPeers,
    /// The certificates verified from the root on. Every voter rebroadcasts them, and those copies are skipped.
    proven: HashSet<Certified>,
    /// The newest slot for which another machine cast a vote of our vote account.
    own: Option<Slot>,
    pub verifier: VoteVerifier,
    /// Says when each peer was banned. Its datagrams that were already queued then are dropped.
    banned_at: HashMap<Pubkey, Instant>,
    /// Messages from the other machine of the pair.
    pub relayed: Option<Rx<RelayedMessage>>,
    handover: HandoverWatch,
}

/// The reason for dropping a message. Only the last one bans the sender, which may just be ahead or behind otherwise.
enum Refused {
    Message(MessageError),
    /// The sender is not in the validator set of that slot's epoch.
    NoVoter,
    Old,
    Ahead,
    /// The stakes of that slot's epoch are not known here yet.
    Epoch,
    Untrue(CertificateError),
}

impl Intake {
    /// Creates the intake. It bans senders of invalid messages through `peers`.
    pub fn new(shared: Shared, peers: DatagramPeers, verifier: VoteVerifier) -> Self {
        Self {
            shared,
            peers,
            proven: HashSet::new(),
            own: None,
            verifier,
            banned_at: HashMap::new(),
            relayed: None,
            handover: HandoverWatch::default(),
        }
    }

    /// Prunes the verified certificates below `root`, and old ban times.
    pub fn forget(&mut self, root: Slot) {
        self.proven.retain(|proven| proven.slot() >= root);
        self.banned_at.retain(|_, at| at.elapsed() < QUEUED_FOR_MAX);
        self.shared.relay.forget(root);
    }

    /// Returns the newest slot for which another machine's vote of our vote account was seen since the last call.
    pub fn take_own(&mut self) -> Option<Slot> {
        self.own.take()
    }

    /// Reads a batch of messages, and returns the verified votes and certificates. Returns `None` if it had no work.
    pub fn read(
        &mut self,
        now: Tick,
        root: &Bank,
        counted: Counted<'_>,
        packets: &Rx<PeerDatagram>,
    ) -> Option<Vec<Event<AggregateSignature>>> {
        self.handover.update(now, &self.shared);
        let (mut events, mut has_read) = (Vec::new(), false);
        for _ in 0..DATAGRAMS_AT_ONCE {
            let Some(datagram) = self.verifier.has_room().then(|| packets.pop()).flatten() else { break };
            has_read = true;
            if self.banned_at.get(&datagram.peer).is_some_and(|at| datagram.received_at < *at) {
                self.shared.views.counters.add("votes_of_banned_peers", 1);
                continue;
            }
            match self.take(now, (root, counted), &datagram) {
                Ok(event) => events.extend(event),
                Err(refused) => self.refuse(Some(datagram.peer), &refused),
            }
        }
        for _ in 0..DATAGRAMS_AT_ONCE {
            let relayed = self.relayed.as_ref().filter(|_| self.verifier.has_room());
            let Some(message) = relayed.and_then(Rx::pop) else { break };
            has_read = true;
            match self.take_relayed(now, (root, counted), &message) {
                Ok(event) => events.extend(event),
                Err(refused) => self.refuse(None, &refused),
            }
        }
        // A certificate is counted first: it may save us the votes.
        if events.is_empty() {
            if let Some(verified) = self.verifier.take() {
                has_read = true;
                events = self.take_verified(now, counted, verified);
            }
            if let dropped @ 1.. = self.verifier.dispatch(now, counted.pool.finalized()) {
                self.shared.views.counters.add("votes_dropped_unverified", dropped as u64);
            }
        }
        has_read.then_some(events)
    }

    fn take(
        &mut self,
        now: Tick,
        (root, counted): (&Bank, Counted<'_>),
        datagram: &PeerDatagram,
    ) -> Result<Option<Event<AggregateSignature>>, Refused> {
        let message = Message::read(&datagram.bytes, self.shared.views.shred_version).map_err(Refused::Message)?;
        self.shared.views.figures.alpenglow_received.add(kind(&message));
        match message {
            Message::Certificate(certificate) => self.take_certificate(now, root, certificate),
            Message::Vote { vote, signature } => {
                let pending = self.attribute(root, &datagram.peer, vote, signature)?;
                // A vote of our own account that arrives directly is a twin's, so it is not relayed.
                if !pending.is_own {
                    self.handover.direct_vote(now, &self.shared.views, &datagram.peer);
                    self.shared.relay.vote(datagram.peer, &datagram.bytes, pending.is_paid);
                }
                self.queue(now, counted, vote, PendingVote { received_at: Some(datagram.received_at), ..pending });
                Ok(None)
            }
        }
    }

    /// Verifies a message from the other machine of the pair. It says nothing about twins or about whether our votes
    /// reach the cluster, because that machine also forwards its own votes and the certificates that it built of them.
    fn take_relayed(
        &mut self,
        now: Tick,
        (root, counted): (&Bank, Counted<'_>),
        relayed: &RelayedMessage,
    ) -> Result<Option<Event<AggregateSignature>>, Refused> {
        let shred_version = self.shared.views.shred_version;
        match Message::read(&relayed.bytes, shred_version).map_err(Refused::Message)? {
            Message::Certificate(certificate) => {
                let proves = certificate.proves;
                is_near(root, proves.slot())?;
                if self.proven.contains(&proves) || self.shared.relay.was_exchanged(proves) {
                    return Ok(None);
                }
                let ranks = root.ranks(proves.slot()).map_err(|_| Refused::Epoch)?;
                ranks.certifiers(proves, certificate.votes(), shred_version).map_err(Refused::Untrue)?;
                self.shared.relay.note_received(proves);
                Ok(event_of(certificate))
            }
            Message::Vote { vote, signature } => {
                let voter = relayed.voter.ok_or(Refused::NoVoter)?;
                let pending = self.attribute(root, &voter, vote, signature)?;
                self.queue(now, counted, vote, PendingVote { is_own: false, ..pending });
                Ok(None)
            }
        }
    }

    /// Looks up the rank, BLS key and stake of the identity `node`, against which its vote is verified.
    fn attribute(&self, root: &Bank, node: &Pubkey, vote: Vote, signature: [u8; 192]) -> Result<PendingVote, Refused> {
        let is_paid = self.pays(root, vote);
        if !is_paid || !is_late(root, vote) {
            is_near(root, vote.slot())?;
        }
        let ranks = root.ranks(vote.slot()).map_err(|_| Refused::Epoch)?;
        let rank = ranks.rank_of(node).ok_or(Refused::NoVoter)?;
        let voter = &ranks.voters()[rank];
        let is_own = Some(voter.vote) == self.shared.views.vote_account;
        let stakes = Stakes { voter: voter.stake, total: ranks.total_stake() };
        Ok(PendingVote { rank, node: *node, key: voter.key, stakes, signature, received_at: None, is_own, is_paid })
    }

    /// Forwards a vote that this machine has sent, so that a block of the other machine can reward it after a handover.
    pub fn relay_own_vote(&self, root: &Bank, vote: Vote, signature: [u8; 192]) {
        let Shared { views, relay, .. } = &self.shared;
        if relay.has_subscriber() {
            let bytes = Message::Vote { vote, signature }.write(views.shred_version);
            relay.vote(**views.identity.load(), &bytes, self.pays(root, vote));
        }
    }

    /// Returns true if a block of the pair will reward this vote, whichever machine produces it.
    pub fn pays(&self, root: &Bank, vote: Vote) -> bool {
        let payer = root.leader_at(vote.slot().saturating_add(PAID_AFTER)).filter(|_| earns(vote));
        payer.is_some_and(|leader| is_own_leader(&self.shared.views, &leader))
    }

    fn take_certificate(
        &mut self,
        now: Tick,
        root: &Bank,
        certificate: Certificate,
    ) -> Result<Option<Event<AggregateSignature>>, Refused> {
        let proves = certificate.proves;
        let slot = proves.slot();
        is_near(root, slot)?;
        if self.proven.contains(&proves) {
            return Ok(None);
        }
        let views = &self.shared.views;
        let ranks = root.ranks(slot).map_err(|_| Refused::Epoch)?;
        let voters = ranks.certifiers(proves, certificate.votes(), views.shred_version).map_err(Refused::Untrue)?;
        self.proven.insert(proves);
        views.has_certificate.store(true, Relaxed);
        let (first, fallback) = proves.votes();
        let votes: Vec<Vote> = std::iter::once(first).chain(fallback).collect();
        if views.saw_certified(slot, &votes, voters.iter().map(|voter| &voter.vote)) {
            self.own = self.own.max(Some(slot));
        }
        if has_block(proves) {
            let key = BlockKey::new(slot, Hash::default());
            views.saw_votes(now, root, &voters.iter().map(|voter| (voter.vote, key)).collect::<Vec<_>>());
        }
        Ok(event_of(certificate))
    }

    fn refuse(&mut self, sender: Option<Pubkey>, refused: &Refused) {
        self.shared.views.figures.alpenglow_refused.add(reason(refused));
        if let (Refused::Untrue(error), Some(sender)) = (refused, sender) {
            tracing::info!(peer = %sender, "a peer sent an invalid vote or certificate ({error}), and is temporarily banned");
            self.peers.ban(&sender);
            self.banned_at.insert(sender, Instant::now());
        }
    }
}

/// Converts a verified certificate into the voter's event.
fn event_of(certificate: Certificate) -> Option<Event<AggregateSignature>> {
    let Certificate { proves, signature, signers } = certificate;
    let signature = AggregateSignature::of_verified(signature)?;
    Some(Event::Certificate(Proof { proves, signature, signers: signers.into() }))
}

/// Returns whether the vote is for a slot below the root that an upcoming block can still reward.
fn is_late(root: &Bank, vote: Vote) -> bool {
    (root.slot()..root.slot() + PAID_AFTER).contains(&vote.slot().saturating_add(PAID_AFTER))
}

fn is_near(root: &Bank, slot: Slot) -> Result<(), Refused> {
    if slot < root.slot() {
        return Err(Refused::Old);
    }
    if slot > root.slot() + SLOTS_AHEAD_MAX { Err(Refused::Ahead) } else { Ok(()) }
}

/// Returns whether this kind of certificate implies that its signers have a block for the slot.
fn has_block(proves: Certified) -> bool {
    match proves {
        Certified::Notarized { .. } | Certified::Finalized { .. } | Certified::FinalizedFast { .. } => true,
        Certified::NotarizedFallback { .. } | Certified::Skipped { .. } => false,
    }
}
/// Returns the message's value of the metric label `kind`.
fn kind(message: &Message) -> &'static str {
    match message {
        Message::Vote { vote, .. } => match vote {
            Vote::Notarize { .. } => "notarize",
            Vote::Finalize { .. } => "finalize",
            Vote::Skip { .. } => "skip",
            Vote::NotarizeFallback { .. } => "notarize_fallback",
            Vote::SkipFallback { .. } => "skip_fallback",
        },
        Message::Certificate(certificate) => match certificate.proves {
            Certified::Notarized { .. } => "notarized",
            Certified::NotarizedFallback { .. } => "notarized_fallback",
            Certified::FinalizedFast { .. } => "finalized_fast",
            Certified::Finalized { .. } => "finalized",
            Certified::Skipped { .. } => "skipped",
        },
    }
}

fn reason(refused: &Refused) -> &'static str {
    match refused {
        Refused::Message(MessageError::Version(_)) => "version",
        Refused::Message(MessageError::Kind(_)) => "kind",
        Refused::Message(MessageError::Migration) => "migration",
        Refused::Message(MessageError::ShredVersion(_)) => "shred_version",
        Refused::Message(MessageError::Length) => "length",
        Refused::NoVoter => "no_voter",
        Refused::Old => "old",
        Refused::Ahead => "ahead",
        Refused::Epoch => "epoch",
        Refused::Untrue(CertificateError::Aggregate(AggregateError::Signers)) => "signers",
        Refused::Untrue(CertificateError::Aggregate(AggregateError::Signature)) => "signature",
        Refused::Untrue(CertificateError::Stake) => "stake",
    }
}

const QUEUED_FOR_MAX: Duration = Duration::from_secs(10);
const DATAGRAMS_AT_ONCE: usize = 1_024;
