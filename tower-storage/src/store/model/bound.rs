//! Limits the states that the model checker explores.

use super::process::Deed;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Bound {
    /// The action budget of each node, over all its restarts.
    pub nodes: Vec<Wishes>,
    /// The number of times that an agave 2.3 node may start beside the Tandem nodes.
    pub agaves: u8,
    /// The total number of lost replies, lost or delayed requests, and unreachable members.
    pub faults: u8,
    pub crashes: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Wishes {
    /// The index of the node's identity. All identities share one vote account.
    pub identity: usize,
    pub claims: u8,
    pub votes: u8,
    pub slots: u8,
    pub releases: u8,
    pub seals: u8,
    /// Each claim of leader slots covers one more slot than is begun, and a release may give that slot back.
    pub claims_ahead: bool,
    /// Each claim of the identity is a planned handover.
    pub hands_over: bool,
}

impl Wishes {
    /// Returns the commands that a node may run next, depending on whether it owns the identity.
    pub fn possible(self, owns: bool) -> Vec<Deed> {
        let all = [
            (Deed::TakeOver, self.claims, !owns && !self.hands_over),
            (Deed::HandOver, self.claims, !owns && self.hands_over),
            (Deed::Vote, self.votes, owns),
            (Deed::Lead, self.slots, owns && !self.claims_ahead),
            (Deed::LeadAndClaimAhead, self.slots, owns && self.claims_ahead),
            (Deed::GiveBackAndRelease, self.releases, owns && self.claims_ahead),
            (Deed::Release, self.releases, owns),
            (Deed::Seal, self.seals, !owns),
        ];
        all.into_iter().filter(|(_, left, may)| *left > 0 && *may).map(|(deed, _, _)| deed).collect()
    }

    /// Returns the budget that is left after this command.
    pub fn less(mut self, deed: Deed) -> Self {
        match deed {
            Deed::TakeOver | Deed::HandOver => self.claims -= 1,
            Deed::Vote => self.votes -= 1,
            Deed::Seal => self.seals -= 1,
            Deed::Lead | Deed::LeadAndClaimAhead => self.slots -= 1,
            Deed::Release | Deed::GiveBackAndRelease => self.releases -= 1,
        }
        self
    }
}
