//! The Votor shell's port: links to the other stages, and the connections to the other voters.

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
    /// `sender` reaches the other voters.
    pub fn new(shared: Shared, out: VotorOut, sender: DatagramSender) -> Self {
        Self { shared, out, sender }
    }

    /// A vote of our account that this process did not send. While we own the identity, that is a twin's.
    pub fn saw_own(&self, slot: Slot) {
        self.out.twins.offer(RoleInput::Event(RoleEvent::VoteElsewhere { slot, voter_stopped: false }));
    }

    /// To who makes our blocks.
    pub fn answer_producer(&self, answer: ProducerInput) -> Result<(), Failure> {
        self.out.producer.answer(answer)
    }

    /// Connections are kept to exactly these.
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

/// Which block the cluster agreed on, if that is what is proven.
fn certified(proves: Certified) -> Option<Block> {
    match proves {
        Certified::Notarized { slot, block }
        | Certified::NotarizedFallback { slot, block }
        | Certified::FinalizedFast { slot, block } => Some(Block { slot, id: block }),
        Certified::Finalized { .. } | Certified::Skipped { .. } => None,
    }
}
