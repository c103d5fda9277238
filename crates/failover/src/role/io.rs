//! The interface through which the role driver, which switches a node between voting and standby, acts on the node.

use {
    super::AutoSetup,
    crate::{background_request::BackgroundRequest, inputs::StoreCommand, voter::VoterInput},
    tandem_env::exit::Failure,
    tandem_fence::tower::{StoredTower, decision::Tower},
    tandem_identity::{Key, Permit},
    tandem_monitor::chain::Candidate,
    tandem_role::{
        ExitStatus,
        event::{HandoverReport, RequestId, RoleRefusal, Transition},
    },
    tandem_types::{MonoTime, Pubkey, Slot, UnixMillis},
    tandem_vote::AdoptedTower,
};

/// The role driver's interface to the node or the simulator. An error ends the node.
pub trait RoleIo {
    fn wall_clock(&self) -> UnixMillis;
    /// Returns the slot of this node's tip, the block on which the next block would be built.
    fn tip(&self) -> Slot;
    /// Returns whether this node could vote for its vote account, assuming that it also had the keypair `with`.
    fn candidate(&self, with: Option<&Key>) -> Candidate;
    /// Converts a stored tower into the voter's type.
    fn adopted(&self, stored: &StoredTower) -> AdoptedTower;
    /// Returns the on-chain tower in the voter's and the vote store's types, or why it cannot be used.
    fn chain_tower(&self) -> Result<(AdoptedTower, Tower), String>;

    /// Sets up the vote store watch and background requests for `identity`. Returns `None` if the store is not shared.
    fn watch_identity(&mut self, identity: Pubkey) -> Result<Option<AutoSetup>, Failure>;
    /// Sends a vote store command to the voting driver, which answers with an event.
    fn store(&mut self, command: StoreCommand) -> Result<(), Failure>;
    /// Starts a background request. Returns false if it was dropped because earlier ones are still pending.
    fn request(&mut self, request: BackgroundRequest) -> bool;

    /// Sends an input to the voter.
    fn send_to_voter(&mut self, input: VoterInput) -> Result<(), Failure>;
    /// Starts block production. The identity's previous owner produces the blocks up to the slot `after`.
    fn allow_lead(&mut self, identity: Pubkey, permit: Permit, after: Option<Slot>) -> Result<(), Failure>;
    /// Stops block production. `Event::LeaderSlotDone` reports when it has stopped.
    fn halt_lead(&mut self, abandon: bool) -> Result<(), Failure>;

    /// Tells the other stages that the node's gossip identity has changed to `node`.
    fn set_gossip_identity(&mut self, node: Pubkey) -> Result<(), Failure>;
    /// Announces this node in gossip with a new start time, so that it counts as the identity's newest instance.
    fn announce(&mut self) -> Result<(), Failure>;

    /// Records the end of one phase of a takeover.
    fn phase(&mut self, name: &'static str);
    fn transition(&mut self, transition: Transition);
    fn alarm(&mut self, now: MonoTime, reason: String);
    fn count(&mut self, counter: RoleCounter);
    /// Answers a `set-identity` request. It is called once for each request.
    fn answer(&mut self, request: RequestId, outcome: Result<HandoverReport, RoleRefusal>);
    fn end(&mut self, status: ExitStatus, reason: String);
}

/// An event that the role driver counts for the metrics.
#[derive(Clone, Copy, Debug)]
pub enum RoleCounter {
    AutomaticPromotions,
    Quarantines,
}
