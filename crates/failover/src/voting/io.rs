//! The interface through which the voting driver reaches the node or the simulator.

use {
    crate::{store_worker::StoreRequest, voter::VoterInput},
    std::time::Duration,
    tandem_env::exit::Failure,
    tandem_fence::{error::RecordError, proofs::LeaderSlotClaim},
    tandem_identity::{SignedTowerVote, SignedVotes, VoteSigner},
    tandem_role::event::Event as RoleEvent,
    tandem_tower_storage::Claim,
    tandem_types::{MonoTime, Pubkey, Slot},
};

/// Why a vote that the voter has decided was not sent.
#[derive(Clone, Copy, Debug)]
pub enum MissedVote<'a> {
    /// This machine is not the identity's owner any more.
    NotOwner,
    /// The vote store has not recorded the vote.
    Refused(&'a RecordError),
    /// The vote is recorded in the vote store, but the authorized voter's key is missing or may no longer sign.
    NotSigned,
}

/// Performs the voting driver's effects. No method waits for the vote store. An error ends the node.
pub trait VotingIo {
    /// Reads the monotonic clock.
    fn now(&mut self) -> MonoTime;
    /// Hands a request to the store worker. Its result must come back as `VotingInput::Completed`.
    fn submit(&mut self, request: StoreRequest) -> Result<(), Failure>;
    /// Returns the authorized voter for a Tower vote in `slot`, according to the vote account in the tip's bank.
    fn authorized_voter(&mut self, vote_account: &Pubkey, slot: Slot) -> Option<Pubkey>;
    /// Returns which key signs Alpenglow votes in `slot`.
    fn vote_signer(&mut self, vote_account: &Pubkey, slot: Slot) -> Option<VoteSigner>;
    /// Writes a Tower vote to the log of sent votes, then sends it to the leaders and to gossip.
    fn send_tower_vote(&mut self, vote: SignedTowerVote) -> Result<(), Failure>;
    /// Writes Alpenglow votes to the log of sent votes, then sends them to all voters.
    fn send_votes(&mut self, votes: &SignedVotes) -> Result<(), Failure>;
    /// Sends an event to the role driver.
    fn send_to_role(&mut self, event: RoleEvent) -> Result<(), Failure>;
    /// Gives the role driver the vote store's answer to a successful claim of the identity.
    fn claimed(&mut self, claim: Claim) -> Result<(), Failure>;
    /// Sends an input to the voter. Each vote request with an id is answered exactly once.
    fn send_to_voter(&mut self, input: VoterInput) -> Result<(), Failure>;
    /// Tells the block producer whether the vote store has reserved the leader `slot` for it. `None` means no.
    fn answer_slot(&mut self, slot: Slot, claim: Option<LeaderSlotClaim>) -> Result<(), Failure>;
    /// Counts a write that the vote store has refused, for the metrics.
    fn refused(&mut self, error: &RecordError);
    /// Counts a vote that was decided but not sent, for the metrics.
    fn missed(&mut self, why: MissedVote<'_>);
    /// Reports a sent vote's latency: when its block was frozen, when it was queued, and how long recording it took.
    fn vote_took(&mut self, frozen_at: MonoTime, queued_at: MonoTime, record: Duration);
}
