//! Decides which chain's vote history a validator or a tool reads and writes. Every user of the store goes through it.
//!
//! A hard fork changes the shred version, so earlier votes mean nothing in the new chain and must not bind there. The
//! vote account therefore has one history for each chain, and its record lists them. Ownership is common to all chains.
//! Where it is unknown whether stored votes belong to a validator's chain, they either bind it or stop it from
//! claiming. They are never ignored.

mod resolve;
#[cfg(test)]
mod stored_data_tests;
#[cfg(test)]
mod tests;

use {
    super::{Comparison, VoteStore},
    crate::error::StoreError,
    resolve::{ResolvedChain, listed, resolve},
    serde::{Deserialize, Serialize},
    tandem_bls::VoteHistory,
    tandem_fence::{
        protocol::{ReadHistoryHead, StoreView},
        records::{ChainKey, ChainRecord},
        votes::HistoryHead,
    },
    tandem_types::Slot,
};

/// The host name that the import command records when it temporarily claims the identity.
pub const IMPORT_HOST: &str = "validator promises import";

/// The hard forks that identify the chain a machine votes in under Alpenglow. The default has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ChainFork {
    /// The slot of the chain's last hard fork.
    pub last: Option<Slot>,
    /// The slot of the chain's second-to-last hard fork.
    pub previous: Option<Slot>,
    /// Whether the cluster is restarting at the last hard fork, and this machine has not rooted a later block.
    pub is_new: bool,
    /// The shred version, which tells two cluster restarts at one slot apart. A chain without hard forks needs none.
    pub shred_version: Option<u16>,
    /// Whether another cluster restart may have used the same hard fork slot. A stored vote history of unknown shred
    /// version may then belong to that restart.
    pub is_repeated: bool,
}

/// A chain, identified by its last hard fork, for which the vote store has a vote history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredChain {
    pub fork: Option<Slot>,
    pub shred_version: Option<u16>,
    pub last_vote: Option<Slot>,
    /// Whether this `VoteStore` reads and writes this chain's vote history.
    pub is_selected: bool,
    /// Whether this is the chain in which the identity was last used.
    pub is_current: bool,
}

/// The kind of program that opened the vote store, with the hard fork that it expects.
#[derive(Clone, Copy, Debug, Default)]
enum User {
    Validator(ChainFork),
    /// A command-line tool whose operator has named the hard fork to use.
    Tool(ChainFork),
    /// A command-line tool that uses the same hard fork as the local validator.
    Follower(ChainFork),
    /// A command-line tool that uses the hard fork under which the identity was last used.
    #[default]
    ToolWithoutChain,
}

/// The state for choosing which hard fork's vote history to use.
#[derive(Clone, Default)]
pub(super) struct Selection {
    user: User,
    /// The head record of each hard fork's vote history, or only of the default history if no hard fork is stored.
    heads: Vec<Option<HistoryHead>>,
    /// Whether the vote histories' head records (`heads`) were fetched for the `StoreView` that is examined next.
    has_fresh_heads: bool,
    resolved: ResolvedChain,
}

impl Selection {
    /// Returns whether choosing a vote history needs those of other hard forks. That is rare, and costs a read each.
    fn needs_heads(&self, view: &StoreView) -> bool {
        let chains = listed(view);
        view.account.is_some()
            && match self.user {
                User::ToolWithoutChain => chains.len() > 1 && !chains.iter().any(|chain| chain.is_current),
                User::Validator(chain) | User::Tool(chain) | User::Follower(chain) if chains.is_empty() => {
                    chain.last.is_some()
                }
                User::Tool(_) | User::Follower(_) => false,
                User::Validator(own) => {
                    (own.is_new && view.votes.is_none())
                        || chains.iter().any(|chain| chain.is_unconfirmed && !own.is_certainly(chain))
                }
            }
    }

    /// Returns whether the vote store has votes up to the current cluster restart, which satisfies `--require-tower`.
    /// Imported votes do not count, and neither does a backup whose votes end before the hard fork.
    pub(super) fn has_earlier_chain(&self) -> bool {
        let User::Validator(ChainFork { last: Some(fork), is_new: true, .. }) = self.user else { return false };
        self.other_histories().any(|(chain, head)| !chain.is_import_only && head.newest >= Some(fork))
    }

    /// Returns the vote history heads that were read for hard forks other than the selected one.
    fn other_histories(&self) -> impl Iterator<Item = (&ChainRecord, &HistoryHead)> {
        let ResolvedChain { chains, index, .. } = &self.resolved;
        let all = chains.iter().zip(&self.heads).enumerate();
        all.filter(move |(at, _)| at != index).filter_map(|(_, (chain, head))| Some((chain, head.as_ref()?)))
    }

    /// Returns an error text if the vote store has imported votes that may or may not belong to our hard fork.
    fn unplaced_import(&self) -> Option<String> {
        let User::Validator(own) = self.user else { return None };
        let is_after_fork = |head: &HistoryHead| head.newest > own.last;
        let elsewhere = self.other_histories().find(|(chain, head)| chain.is_unconfirmed && is_after_fork(head));
        let newest = elsewhere.and_then(|(_, head)| head.newest).or(self.resolved.undecided_import)?;
        Some(format!(
            "it has a vote history up to slot {newest} that was imported without naming its chain. If those votes were \
             cast in this validator's chain, run `validator vote-history import {}` with the same file. Otherwise name \
             their chain with `validator vote-history assign --hard-fork SLOT --shred-version VERSION` (or \
             `--hard-fork none`). Then restart the validator",
            chain_flags(own.last, own.shred_version)
        ))
    }
}

/// Returns the flags of `validator vote-history` that select this hard fork's vote history.
pub fn chain_flags(fork: Option<Slot>, shred_version: Option<u16>) -> String {
    match (fork, shred_version) {
        (None, _) => "--hard-fork none".to_owned(),
        (Some(fork), Some(version)) => format!("--hard-fork {fork} --shred-version {version}"),
        (Some(fork), None) => format!("--hard-fork {fork} --shred-version VERSION"),
    }
}

impl VoteStore {
    /// Selects a hard fork's vote history for a validator, or a reader that must see the same. Call before any read.
    pub fn in_chain(mut self, chain: ChainFork) -> Self {
        self.chain.user = User::Validator(chain);
        self
    }

    /// Selects the vote history of the hard fork that a tool's operator has named. Call it before the first read.
    /// Otherwise a tool gets the last used history, and marks its hard fork as unconfirmed on claiming the identity.
    pub fn in_named_chain(mut self, chain: ChainFork) -> Self {
        self.chain.user = User::Tool(chain);
        self
    }

    /// Selects the vote history of the local validator's hard fork for a tool. Call it before the first read. If the
    /// tool claims the identity, that history's hard fork counts as unconfirmed until a validator claims it there.
    pub fn in_chain_of_validator(mut self, chain: ChainFork) -> Self {
        self.chain.user = User::Follower(chain);
        self
    }

    /// Lists the chains, one per hard fork, that the vote store knows, including the selected one.
    pub fn chains(&mut self) -> Result<Vec<StoredChain>, StoreError> {
        let view = self.read_all()?;
        let ResolvedChain { chains, index, .. } = self.chain.resolved.clone();
        let heads = self.read_heads(&chains)?;
        let stored = listed(&view);
        let current = (!stored.is_empty()).then(|| resolve::current(&stored, &heads));
        let describe = |(at, (chain, head)): (usize, (&ChainRecord, Option<HistoryHead>))| StoredChain {
            fork: chain.fork,
            shred_version: stored.get(at).unwrap_or(chain).shred_version,
            last_vote: head.and_then(|head| head.newest),
            is_selected: at == index,
            is_current: Some(at) == current,
        };
        Ok(chains.iter().zip(heads).enumerate().map(describe).collect())
    }

    /// Returns whether `history` is an export of another hard fork's votes, as left by an exit before a hard fork.
    pub fn is_export_of_other_chain(&mut self, history: &VoteHistory) -> Result<bool, StoreError> {
        let ResolvedChain { chains, index, .. } = self.chain.resolved.clone();
        for other in (0..chains.len()).filter(|other| *other != index) {
            let keys = self.keys.clone().of_chain(ChainKey::of(&chains, other));
            let recorded = self.inspect_history_at(&keys)?.filter(|recorded| recorded.closed == history.root);
            if recorded.is_some_and(|recorded| recorded.compare(history) == Comparison::Same) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the hard forks to store on claiming the identity. Warns if our vote history may be another restart's.
    pub(super) fn chains_to_claim(&self) -> Vec<ChainRecord> {
        let ResolvedChain { chains, index, .. } = &self.chain.resolved;
        if let User::Validator(ChainFork { last: Some(fork), is_new: true, .. }) = self.chain.user
            && chains.get(*index).is_some_and(|chain| chain.shred_version.is_none())
        {
            tracing::warn!(
                "the vote history for the hard fork at slot {fork} has no shred version, and may be that of an earlier \
                 restart at this slot. It binds this validator, which may therefore be unable to vote. If the identity \
                 has never voted in this restart, stop both machines and run `validator vote-history assign \
                 --hard-fork {fork} --shred-version VERSION` with the shred version of the earlier restart"
            );
        }
        chains.clone()
    }

    /// Returns whether `view` has the vote history of the selected hard fork. If not, the next read will.
    pub(super) fn is_of_chain(&mut self, view: &StoreView) -> bool {
        let has_fresh_heads = std::mem::take(&mut self.chain.has_fresh_heads);
        if self.chain.needs_heads(view) && !has_fresh_heads {
            return false;
        }
        let before = self.keys.chain();
        let resolved = resolve(self.chain.user, view, &self.chain.heads, before.fork.is_some());
        let key = ChainKey::of(&resolved.chains, resolved.index);
        let own = resolved.chains.get(resolved.index).copied().unwrap_or_default();
        self.chain.resolved = resolved;
        if key == before {
            return true;
        }
        self.keys = self.keys.clone().of_chain(key);
        // One chain gets another key only in a store that has lost its list. What was seen in it then still counts.
        let is_same_chain = before.fork.is_some()
            && before.fork == own.fork
            && before.shred_version.map_or(key.fork.is_none(), |version| Some(version) == own.shred_version);
        if !is_same_chain {
            (self.newest_vote, self.highest_watermark, self.accepted) = (None, None, None);
        }
        false
    }

    /// Selects the vote history of this validator's hard fork again, after the last-seen state was reset.
    pub(super) fn select_chain(&mut self) -> Result<(), StoreError> {
        match self.chain.user {
            User::Validator(ChainFork { last: Some(_), .. }) => self.read_all().map(drop),
            _ => Ok(()),
        }
    }

    /// Reads the vote history heads of all hard forks, if they are needed to choose the history to use for `view`.
    pub(super) fn prepare_choice(&mut self, view: &StoreView) -> Result<(), StoreError> {
        let heads = if self.chain.needs_heads(view) { self.read_heads(&listed(view))? } else { Vec::new() };
        (self.chain.heads, self.chain.has_fresh_heads) = (heads, true);
        Ok(())
    }

    /// Fails while the hard fork of imported votes is unknown. The failure ends once an operator names it.
    pub(super) fn check_imports(&mut self) -> Result<(), StoreError> {
        let Some(reason) = self.chain.unplaced_import() else { return Ok(()) };
        self.seen = None;
        Err(StoreError::Quarantined { store: self.kv.describe(), reason })
    }

    fn read_heads(&mut self, chains: &[ChainRecord]) -> Result<Vec<Option<HistoryHead>>, StoreError> {
        let read = |index| {
            let keys = self.keys.clone().of_chain(ChainKey::of(chains, index));
            self.answered(ReadHistoryHead::new(&keys)).map(|head| head.map(|head| head.value))
        };
        (0..chains.len().max(1)).map(read).collect()
    }
}
