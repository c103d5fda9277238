//! Picks which hard fork's vote history to use, from the vote account's record and without I/O.

use {
    super::{ChainFork, IMPORT_HOST, User},
    tandem_fence::{records::ChainRecord, view::StoreView, votes::HistoryHead},
    tandem_types::Slot,
};

/// The hard fork whose vote history a validator or tool will use.
#[derive(Clone, Debug, Default)]
pub(super) struct ResolvedChain {
    /// The chains to list in the vote store when the identity is claimed. Empty if none is stored and none was named.
    pub chains: Vec<ChainRecord>,
    /// The index in `chains` of the hard fork whose vote history is selected.
    pub index: usize,
    /// The last slot of imported votes, if it is unknown whether they were cast before or after the cluster restart.
    pub undecided_import: Option<Slot>,
}

impl ChainFork {
    /// Returns whether `chain` has our hard fork slot and, if there is a hard fork, exactly our shred version.
    pub(super) fn is_certainly(&self, chain: &ChainRecord) -> bool {
        chain.fork == self.last && (self.last.is_none() || chain.shred_version == self.shred_version)
    }

    /// Finds our hard fork in `chains`. An unknown shred version matches any hard fork at the same slot.
    fn position(&self, chains: &[ChainRecord]) -> Option<usize> {
        let may_be = |chain: &ChainRecord| {
            chain.fork == self.last && (chain.shred_version.is_none() || self.shred_version.is_none())
        };
        chains.iter().position(|chain| self.is_certainly(chain)).or_else(|| chains.iter().position(may_be))
    }
}

/// Returns the hard forks that the vote store lists for the vote account. Older Tandem releases list only slots.
pub(super) fn listed(view: &StoreView) -> Vec<ChainRecord> {
    let Some(account) = &view.account else { return Vec::new() };
    if !account.chains.is_empty() {
        return account.chains.clone();
    }
    let mut chains: Vec<_> =
        account.forks.iter().map(|fork| ChainRecord { fork: *fork, ..ChainRecord::default() }).collect();
    // An older version always imported into the last chain of the list.
    if let Some(last) = chains.last_mut() {
        last.is_unconfirmed = view.owner.as_ref().is_some_and(|owner| owner.host == IMPORT_HOST);
    }
    chains
}

/// Returns the index of the hard fork in which the identity was last claimed or, if that is unknown, last voted.
pub(super) fn current(chains: &[ChainRecord], heads: &[Option<HistoryHead>]) -> usize {
    let term = |index: &usize| heads.get(*index).copied().flatten().map(|head| head.term);
    chains.iter().position(|chain| chain.is_current).or_else(|| (0..chains.len()).max_by_key(term)).unwrap_or(0)
}

/// Picks the hard fork whose vote history a validator or tool will use. `saw_later_chain` is whether this machine has
/// already used a vote history that began at a hard fork.
pub(super) fn resolve(
    user: User,
    view: &StoreView,
    heads: &[Option<HistoryHead>],
    saw_later_chain: bool,
) -> ResolvedChain {
    let mut chains = listed(view);
    let (own, is_validator) = match user {
        User::Validator(own) => (own, true),
        User::Tool(own) | User::Follower(own) => (own, false),
        User::ToolWithoutChain => {
            let index = current(&chains, heads);
            if let Some(chain) = chains.get_mut(index) {
                chain.is_unconfirmed = true;
            }
            return ResolvedChain { chains, index, undecided_import: None };
        }
    };
    for chain in &mut chains {
        chain.is_current = false;
        // An operator who names a chain settles where the imported votes belong.
        chain.is_unconfirmed &= !matches!(user, User::Tool(_));
    }

    // Without a list, votes under the keys without a suffix come from an import that named no chain.
    let mut unnamed = heads.first().copied().flatten().filter(|_| chains.is_empty());
    if let Some(fork) = own.last.filter(|_| chains.is_empty()) {
        let ends_before_fork = |head: HistoryHead| head.closed <= fork && head.newest <= Some(fork);
        if unnamed.map_or(own.is_new || saw_later_chain, ends_before_fork) {
            let is_unconfirmed = unnamed.take().is_some();
            let earlier = ChainRecord { fork: own.previous, is_import_only: true, ..ChainRecord::default() };
            chains.push(ChainRecord { is_unconfirmed, ..earlier });
        }
    }
    let adopted_in_restart = unnamed.filter(|_| is_validator && own.is_new);

    let index = own.position(&chains).unwrap_or_else(|| {
        let new = ChainRecord { fork: own.last, shred_version: own.shred_version, ..ChainRecord::default() };
        chains.push(ChainRecord { is_import_only: true, ..new });
        chains.len() - 1
    });
    // A history without a shred version is this chain's own unless another restart may have used the slot: the hard
    // fork was applied twice, or the history followed another chain than this one does.
    let has_same_parent = index == 0 || chains[index - 1].fork == own.previous;
    let chain = &mut chains[index];
    chain.is_current = true;
    if !own.is_repeated && (has_same_parent || matches!(user, User::Tool(_))) {
        chain.shred_version = chain.shred_version.or(own.shred_version);
    }
    chain.is_import_only &= !is_validator;
    chain.is_unconfirmed = matches!(user, User::Follower(_));
    let undecided_import = adopted_in_restart.filter(|head| Some(head.closed) < own.last).and_then(|head| head.newest);
    ResolvedChain { chains, index, undecided_import }
}
