//! How far the exploration goes.

use super::process::Deed;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Bound {
    /// What each node may do, in all its lives together.
    pub nodes: Vec<Wishes>,
    /// How many processes of an agave 2.3 node there may be beside them, one after the other.
    pub agaves: u8,
    /// Answers lost, requests lost or delayed, members that cannot be reached.
    pub faults: u8,
    pub crashes: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Wishes {
    /// Under which identity: all of them are the vote account's, one after the other.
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
    /// What a node may do next that owns the identity, or does not.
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
