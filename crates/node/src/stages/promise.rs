//! The voting stage runs the voting driver (`crates/failover`), which signs and sends the votes that the store stage
//! has recorded. This file is the driver's I/O: the links, the sockets, the release log and the tip's bank.

mod slow_store;
#[cfg(test)]
mod tests;

use {
    crate::{
        reasons,
        stage::{Progress, Stage},
        topology::{GossipCommand, ProducerInput, PromiseOut, RoleInput, Shared},
    },
    std::{net::SocketAddr, sync::Arc, time::Duration},
    tandem_bls::Message,
    tandem_env::{Rx, exit::Failure},
    tandem_failover::{
        MissedVote, PromisePort, PromiseSetup, PromiseShell, StoreRequest, VoterInput, orders::PromiseInput,
    },
    tandem_identity::{SignedTowerVote, SignedVotes, VoteKeys, VoteSigner},
    tandem_net::{DatagramSender, UdpPort},
    tandem_role::event::Event as RoleEvent,
    tandem_tower_storage::{Claim, LeaderSlotClaim, RecordError},
    tandem_types::{Pubkey, Slot, Tick},
    tandem_views::Views,
    tandem_wire::contact_info::SocketTag,
};

pub struct PromiseStage {
    inbox: Rx<PromiseInput>,
    shell: PromiseShell<Wires>,
    views: Arc<Views>,
    next_latency_check: Tick,
}

pub struct VoteSenders {
    /// Sends Tower votes to the leaders.
    pub tower: UdpPort,
    /// Sends Alpenglow votes to all voters.
    pub alpenglow: Option<DatagramSender>,
}

struct Wires {
    shared: Shared,
    out: PromiseOut,
    senders: VoteSenders,
}

/// A Tower vote goes to the leaders of this many slots from the tip on (solana-core 4.4.0, voting_service.rs:
/// UPCOMING_LEADER_FANOUT_SLOTS).
const LEADER_SLOTS: u64 = 3;
const LATENCY_CHECK_EVERY: Duration = Duration::from_secs(1);

impl PromiseStage {
    /// Creates the stage, which signs nothing until the role stage gives it a permit.
    pub fn new(shared: Shared, out: PromiseOut, inbox: Rx<PromiseInput>, senders: VoteSenders, keys: VoteKeys) -> Self {
        let views = shared.views.clone();
        let setup = PromiseSetup { keys, vote_account: views.vote_account, shred_version: views.shred_version };
        let shell = PromiseShell::new(Wires { shared, out, senders }, setup);
        Self { inbox, shell, views, next_latency_check: Tick::ZERO }
    }
}

impl Stage for PromiseStage {
    fn step(&mut self, now: Tick) -> Result<Progress, Failure> {
        // All waiting inputs are taken first, so that they share a transaction.
        while let Some(input) = self.inbox.pop() {
            self.shell.take(input)?;
        }
        self.shell.submit_next()?;
        if now >= self.next_latency_check {
            self.next_latency_check = now + LATENCY_CHECK_EVERY;
            let slot_nanos = u64::try_from(self.views.chain.load().processed.ns_per_slot()).unwrap_or(u64::MAX);
            let (problems, slot_time) = (&self.views.figures.problems, Duration::from_nanos(slot_nanos));
            slow_store::judge(problems, self.shell.write_latency(), slot_time);
        }
        Ok(if self.inbox.is_empty() { Progress::Idle(None) } else { Progress::Busy })
    }
}

impl PromisePort for Wires {
    fn now(&mut self) -> Tick {
        self.shared.clock.now()
    }

    fn submit(&mut self, request: StoreRequest) -> Result<(), Failure> {
        self.out.store.answer(request)
    }

    fn authorized_voter(&mut self, vote_account: &Pubkey, slot: Slot) -> Option<Pubkey> {
        let bank = self.shared.views.chain.load().processed.clone();
        let epoch = bank.epoch_schedule().get_epoch(slot);
        bank.vote_accounts().get(vote_account)?.state().authorized_voter(epoch).copied()
    }

    fn vote_signer(&mut self, vote_account: &Pubkey, slot: Slot) -> Option<VoteSigner> {
        let bank = self.shared.views.chain.load().processed.clone();
        let counted = bank.bls_key(vote_account, slot).map(VoteSigner::Key);
        counted.or_else(|| self.authorized_voter(vote_account, slot).map(VoteSigner::Authorized))
    }

    fn send_tower_vote(&mut self, vote: SignedTowerVote) -> Result<(), Failure> {
        let bytes = vote.bytes();
        self.shared.release.tower_vote(vote.at(), &bytes)?;
        // The vote is noted as ours before it can come back from anywhere.
        self.shared.views.own_tower_votes.releases(vote.slot(), vote.signature());
        for leader in self.leader_addresses() {
            if let Err(error) = self.senders.tower.send(leader, &bytes) {
                tracing::debug!("vote to {leader}: {error}");
            }
        }
        self.shared.views.counters.add("votes_released", 1);
        let (slot, transaction) = (vote.slot(), vote.into_transaction());
        self.out.gossip.send(GossipCommand::PublishVote { slot, transaction })
    }

    fn tell_role(&mut self, event: RoleEvent) -> Result<(), Failure> {
        self.out.role.answer(RoleInput::Event(event))
    }

    fn claimed(&mut self, claim: Claim) -> Result<(), Failure> {
        self.out.role.answer(RoleInput::Claimed(Box::new(claim)))
    }

    fn send_votes(&mut self, votes: &SignedVotes) -> Result<(), Failure> {
        for (vote, signature) in votes.votes() {
            let message = Message::Vote { vote: *vote, signature: *signature };
            let bytes = message.write(self.shared.views.shred_version);
            self.shared.release.vote(votes.at(), &bytes)?;
            // The vote is noted as ours before it can come back in a certificate.
            self.shared.views.own_votes.releases(*vote);
            self.senders.alpenglow.iter().for_each(|voters| voters.send(bytes.clone()));
            tracing::debug!(?vote, "vote sent");
            self.shared.views.counters.add("votes_released", 1);
        }
        Ok(())
    }

    fn tell_voter(&mut self, input: VoterInput) -> Result<(), Failure> {
        self.out.voter.send(input)
    }

    fn answer_slot(&mut self, slot: Slot, claim: Option<LeaderSlotClaim>) -> Result<(), Failure> {
        self.out.producer.answer(claim.map_or(ProducerInput::SlotRefused(slot), ProducerInput::SlotClaimed))
    }

    fn refused(&mut self, _error: &RecordError) {
        self.shared.views.counters.add("promises_refused", 1);
    }

    fn missed(&mut self, why: MissedVote<'_>) {
        self.shared.views.figures.votes_missed.add(match why {
            MissedVote::NotOwner => "not_owner",
            MissedVote::Refused(error) => reasons::of_refusal(error),
            MissedVote::NotSigned => "not_signed",
        });
    }

    fn vote_took(&mut self, frozen_at: Tick, queued_at: Tick, record: Duration) {
        let (views, now) = (&self.shared.views, self.shared.clock.now());
        views.vote_path.add(now.since(frozen_at), record);
        views.figures.decide.took(queued_at.since(frozen_at));
        views.figures.record.took(record);
        views.figures.send.took(now.since(queued_at).saturating_sub(record));
    }
}

impl Wires {
    fn leader_addresses(&self) -> Vec<SocketAddr> {
        let views = &self.shared.views;
        let bank = views.chain.load().processed.clone();
        let own = views.contact.load();
        let mut addresses = Vec::new();
        for slot in bank.slot().saturating_add(1)..=bank.slot().saturating_add(LEADER_SLOTS) {
            let Some(leader) = bank.leader_at(slot) else { continue };
            let address = if leader.identity == own.pubkey {
                own.socket(SocketTag::TpuVote)
            } else {
                views.peer(&leader.identity).and_then(|peer| peer.socket(SocketTag::TpuVote))
            };
            if let Some(address) = address.filter(|address| !addresses.contains(address)) {
                addresses.push(address);
            }
        }
        addresses
    }
}
