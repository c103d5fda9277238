//! The rules for a hot spare, which gets the identity's votes as a copied file and not through a shared store.

use {
    super::{Machine, State, standby::Objection},
    crate::{
        config::ConfiguredRole,
        event::{FileFacts, RefusedKind, StoreFacts},
    },
};

impl Machine {
    /// Returns the quarantine that an operator must hear of. A spare's own store is always behind the chain while the
    /// other machine votes, and that is no fault: the vote history arrives with the switch.
    pub fn reported_quarantine(&self) -> Option<&str> {
        let is_spare = self.config.role == ConfiguredRole::Secondary || self.has_stepped_down;
        self.quarantine().filter(|_| !(is_spare && self.config.store_is_exclusive && self.is_behind_chain))
    }

    /// Returns why a seal, or the file in the ledger folder, forbids a claim.
    pub(super) fn exchange_objection(&self, facts: &StoreFacts) -> Option<Objection> {
        let (reason, remedy) = match &facts.file {
            _ if facts.is_sealed => (SEALED, "nothing was claimed"),
            FileFacts::Nothing | FileFacts::Adds { .. } => return None,
            FileFacts::Outdated(_) if !facts.has_record && self.may_adopt() => return None,
            FileFacts::Outdated(reason) | FileFacts::Unusable(reason) => (reason.as_str(), COPY_AGAIN),
        };
        Some(Objection { kind: RefusedKind::Quarantined, reason: reason.to_owned(), remedy })
    }

    /// Returns whether the operator allows a claim without a vote history, although the identity has voted.
    pub(super) fn may_adopt(&self) -> bool {
        let is_asked = matches!(&self.state, State::Standby(Some(pursuit)) if pursuit.may_adopt);
        self.config.adopt_chain_tower || self.accepted || is_asked
    }
}

/// Says why nothing may be claimed in a sealed store.
pub const SEALED: &str = "the vote store is sealed, because the identity has moved to another validator; when that one \
    has stopped voting, `validator vote-history unseal` lifts the seal";

const COPY_AGAIN: &str = "stop the votes of the machine that voted last, copy its file again, and repeat \
    set-identity; if that file is lost, remove this copy and see `failover recover`; nothing was claimed";

pub(super) const ADOPT: &str = "copy vote_history-<identity>.bin (tower-1_9-<identity>.bin under Tower BFT) from the machine \
    that voted last into the ledger folder, use `validator vote-history import`, or point this node at the right store; \
    if there is no such file, start once with --adopt-chain-tower; if this store has lost the votes, see `failover \
    recover`; nothing was claimed";

pub(super) const BRING_NEWER: &str = "if another validator voted last, copy its vote history or tower file into the ledger folder \
    and repeat set-identity; otherwise `failover recover` shows the slot from which voting is safe again";
