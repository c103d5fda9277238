//! The Votor driver's I/O: links to the other stages, and the connections to the other voters.

use {
    crate::topology::{ChainInput, ProducerInput, RepairInput, RoleInput, Shared, VotorOut},
    tandem_bls::{AggregateSignature, Certificate as SentCertificate, Certified, Message},
    tandem_env::exit::Failure,
    tandem_failover::{
        VotorPort,
        orders::{Prepared, PromiseInput},
    },
    tandem_net::{DatagramSender, datagram_client::Voters},
    tandem_role::event::Event as RoleEvent,
    tandem_types::Slot,
    tandem_votor::{Block, Certificate, Ignored},
};

pub struct Wires {
    pub shared: Shared,
    out: VotorOut,
    sender: DatagramSender,
}

impl Wires {
    /// Creates the Votor stage's I/O. `sender` broadcasts to the other voters.
    pub fn new(shared: Shared, out: VotorOut, sender: DatagramSender) -> Self {
        Self { shared, out, sender }
    }

    /// Reports to the role stage a vote of our account that this process did not send, which may be a twin's.
    pub fn saw_own(&self, slot: Slot) {
        self.out.twins.offer(RoleInput::Event(RoleEvent::VoteElsewhere { slot, voter_stopped: false }));
    }

    /// Sends a reply to the producer stage without blocking.
    pub fn answer_producer(&self, answer: ProducerInput) -> Result<(), Failure> {
        self.out.producer.answer(answer)
    }

    /// Replaces the set of voters to which connections are kept open.
    pub fn connect(&self, voters: Voters) {
        self.sender.connect(voters);
    }
}

impl VotorPort for Wires {
    fn tell_promise(&mut self, input: PromiseInput) -> Result<(), Failure> {
        self.out.promise.answer(input)
    }

    fn prepared(&mut self, prepared: Prepared) -> Result<(), Failure> {
        self.out.role.answer(RoleInput::Prepared(prepared))
    }

    fn tell_role(&mut self, event: RoleEvent) -> Result<(), Failure> {
        self.out.role.answer(RoleInput::Event(event))
    }

    fn pass_on(&mut self, certificate: &Certificate<AggregateSignature>) -> Result<(), Failure> {
        let Certificate { proves, signature, signers } = certificate;
        if let Some(block) = certified(*proves) {
            self.out.repair.offer(RepairInput::Certified { block, is_final: false });
        }
        let (signature, signers) = (signature.to_bytes(), signers.to_vec());
        let message = Message::Certificate(SentCertificate { proves: *proves, signature, signers });
        let bytes = message.write(self.shared.views.shred_version);
        self.shared.relay.certificate(*proves, &bytes);
        if !self.shared.relay.is_draining() {
            self.sender.send_certificate(bytes);
        }
        Ok(())
    }

    fn finalized(&mut self, block: Block) -> Result<(), Failure> {
        self.out.follower.offer(ChainInput::Final(block));
        self.out.repair.offer(RepairInput::Certified { block, is_final: true });
        Ok(())
    }

    fn parent_ready(&mut self, first: Slot, parent: Block) -> Result<(), Failure> {
        self.out.producer.answer(ProducerInput::ParentReady { first, parent })?;
        self.out.follower.offer(ChainInput::ParentReady { first, parent });
        Ok(())
    }

    fn fetch(&mut self, block: Block) -> Result<(), Failure> {
        self.out.repair.offer(RepairInput::Candidate(block));
        Ok(())
    }

    fn ignored(&mut self, what: &Ignored) {
        tracing::trace!(?what, "the voter ignored");
        self.shared.views.counters.add("voter_ignored", 1);
        let is_conflicting = matches!(what, Ignored::Contradiction { .. });
        self.shared.views.counters.add("conflicting_votes_received", is_conflicting.into());
    }
}

/// Returns the block that a certificate names, or `None` if it names only a slot.
fn certified(proves: Certified) -> Option<Block> {
    match proves {
        Certified::Notarized { slot, block }
        | Certified::NotarizedFallback { slot, block }
        | Certified::FinalizedFast { slot, block } => Some(Block { slot, id: block }),
        Certified::Finalized { .. } | Certified::Skipped { .. } => None,
    }
}
