//! What the role shell wants of its surroundings.

use {
    super::AutoSetup,
    crate::{errand::Errand, orders::StoreCommand, voter::VoterInput},
    tandem_env::exit::Failure,
    tandem_identity::Permit,
    tandem_role::{
        ExitStatus,
        event::{Candidate, HandoverReport, Refused, RequestId, Transition},
    },
    tandem_tower_storage::{StoredTower, Tower},
    tandem_types::{Keypair, Pubkey, Slot, Tick, UnixMillis},
    tandem_vote::Adopted,
};

/// What the role shell needs of the node, or of the world, around it. An error ends the node.
pub trait RolePort {
    fn wall_clock(&self) -> UnixMillis;
    /// The block that the next one is built on.
    fn tip(&self) -> Slot;
    /// What the chain says of this node's vote account. `with`: a key that is about to be given to this node.
    fn candidate(&self, with: Option<&Keypair>) -> Candidate;
    /// A stored tower as the voter takes it.
    fn adopted(&self, stored: &StoredTower) -> Adopted;
    /// The vote account's own tower, for the voter and for the store. `Err`: why it cannot be used.
    fn chain_tower(&self) -> Result<(Adopted, Tower), String>;

    /// Makes ready for another identity: its watch, its hints. Nothing with a store that no other machine shares.
    fn meet(&mut self, identity: Pubkey) -> Result<Option<AutoSetup>, Failure>;
    /// To the promise shell; answered by an event.
    fn store(&mut self, command: StoreCommand) -> Result<(), Failure>;
    /// False: the errands before are not done yet, and this one was dropped.
    fn errand(&mut self, errand: Errand) -> bool;

    /// Sends an input to the voter.
    fn tell_voter(&mut self, input: VoterInput) -> Result<(), Failure>;
    /// Starts block production. The previous owner makes the blocks up to the slot `after`.
    fn allow_lead(&mut self, identity: Pubkey, permit: Permit, after: Option<Slot>) -> Result<(), Failure>;
    /// Answered by `Event::LeaderSlotDone`.
    fn halt_lead(&mut self, abandon: bool) -> Result<(), Failure>;

    /// The vault has another key for the node now: everybody is to see it.
    fn speaks_as(&mut self, node: Pubkey) -> Result<(), Failure>;
    /// Gossip shows us as started now.
    fn announce(&mut self) -> Result<(), Failure>;

    /// A phase of a takeover has ended.
    fn phase(&mut self, name: &'static str);
    fn transition(&mut self, transition: Transition);
    fn alarm(&mut self, now: Tick, reason: String);
    fn count(&mut self, what: &'static str);
    /// Each request is answered once.
    fn answer(&mut self, request: RequestId, outcome: Result<HandoverReport, Refused>);
    fn end(&mut self, status: ExitStatus, reason: String);
}
