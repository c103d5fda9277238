//! Lists everything that forbids a claim. These checks change nothing, so a refused node stays as it was.

use {super::*, tandem_coordination::facts::FileFacts};

/// Returns why the vote account at the root does not accept this identity's votes.
pub(super) fn vote_account_objection(identity: &Pubkey, candidate: &Candidate) -> Option<RoleRefusal> {
    let root = candidate.root;
    let (reason, remedy) = match (candidate.vote_account, candidate.vote_account_node) {
        (None, _) => (
            "this node votes for no vote account".into(),
            "start it with --vote-account, and without --no-voting; nothing was claimed",
        ),
        (Some(account), None) => (
            format!("vote account {account} does not exist at root {root} yet"),
            "this node stands by until it does: create it, or check --vote-account and the genesis; nothing was claimed",
        ),
        (Some(_), Some(node)) if node == *identity => return None,
        (Some(account), Some(node)) if candidate.node_at_tip == Some(*identity) => (
            format!(
                "vote account {account} is given to {identity}, and votes still count as those of {node} at root {root}"
            ),
            "ask again in a few seconds, or, under Alpenglow, in the epoch that `validator monitor` names; nothing was \
             claimed",
        ),
        (Some(account), Some(node)) => (
            format!("vote account {account} belongs to identity {node} at root {root}, not to {identity}"),
            "give the key of that identity, or the right --vote-account; a secondary is started with \
             --no-check-vote-account; nothing was claimed",
        ),
    };
    Some(RefusalKind::WrongVoteAccount.because(reason, remedy))
}

impl Machine {
    /// Returns true if replay is near the cluster's tip. Until then the root is too old to judge the vote account by.
    pub fn is_near_the_tip(&self) -> bool {
        self.chain.slots_behind <= self.config.caught_up_slots_max
    }

    /// Returns true if this node follows the cluster closely enough to vote.
    pub fn is_caught_up(&self) -> bool {
        let chain = &self.chain;
        let owner = chain.owner.filter(|owner| self.term().is_none_or(|term| owner.term > term));
        // If the owner sees blocks finalized and this node does not, this node is the one that is cut off.
        let is_needed = (chain.root_needs_us || chain.is_halted) && owner.is_none_or(|owner| !owner.finalizes);
        (self.is_near_the_tip() && !chain.arrives || chain.is_silent && is_needed)
            && (chain.root_advancing || is_needed)
            && owner.is_none_or(|owner| owner.tip <= chain.tip.saturating_add(self.config.caught_up_slots_max))
    }

    /// Returns why this node could not vote for `identity`, whatever the store holds.
    pub fn node_objection(&self, identity: &Pubkey, candidate: &Candidate) -> Option<RoleRefusal> {
        vote_account_objection(identity, candidate)
            .or_else(|| (!candidate.authorized_voter_held).then(no_voter))
            .or_else(|| (!self.is_caught_up()).then(|| self.not_caught_up()))
    }

    fn not_caught_up(&self) -> RoleRefusal {
        let behind = match self.chain.slots_behind {
            u64::MAX => "the cluster's tip is not known yet".to_owned(),
            slots => format!("{slots} slots behind"),
        };
        let root = if self.chain.root_advancing { "advancing" } else { "not advancing" };
        let owner = self.chain.owner.map_or(String::new(), |owner| {
            let finality = if owner.finalizes { " and sees blocks become final" } else { "" };
            format!("; the owner is at slot {}{finality}, this node at {}", owner.tip, self.chain.tip)
        });
        let reason = format!("this node has not caught up: {behind}, root {root}{owner}");
        RefusalKind::NotCaughtUp.because(reason, "wait until `catchup` reports 0 and ask again; nothing was claimed")
    }

    /// Returns what in the store forbids a claim. `voted` is the newest vote that was known before the read.
    pub fn store_objection(&self, facts: &StoreFacts, node: &Candidate, voted: Option<Slot>) -> Option<RoleRefusal> {
        let is_unused = !facts.has_record && !facts.has_earlier_chain;
        let has_history = facts.has_record && facts.last_vote >= voted;
        if let Err(reason) = &facts.directives {
            return Some(RefusalKind::WrongStore.because(reason, "nothing was claimed"));
        } else if self.requires_tower() && is_unused && self.file_objection(facts).is_none() {
            let reason = "the store has no votes of this identity on record";
            return Some(RefusalKind::TowerMissing.because(reason, COPY_HISTORY));
        } else if let Some(objection) = self.history_objection(facts, voted) {
            return Some(objection);
        } else if let Some(reason) = self.unknown_history().filter(|_| !has_history) {
            return Some(RefusalKind::NoRecord.because(reason, LISTEN));
        }
        // If an epoch's first slots are skipped, the votes reach that epoch before the tip does.
        if node.voter_held_until.is_some_and(|last| facts.last_vote >= Some(last)) {
            return Some(no_voter());
        }
        let tip = self.chain.tip;
        let vote = facts.builds_on.filter(|vote| *vote > tip.saturating_add(self.config.caught_up_slots_max))?;
        let reason = format!("the tower's last vote is for slot {vote}, this node has replayed to {tip}");
        let remedy = "wait until this node has caught up and ask again; nothing was claimed";
        Some(RefusalKind::NotCaughtUp.because(reason, remedy))
    }

    /// Returns why the store and the ledger's vote file cannot be the identity's complete vote history.
    pub(super) fn history_objection(&self, facts: &StoreFacts, known_vote: Option<Slot>) -> Option<RoleRefusal> {
        self.file_objection(facts).or_else(|| self.lost_votes(facts.has_record, facts.last_vote, known_vote))
    }

    fn file_objection(&self, facts: &StoreFacts) -> Option<RoleRefusal> {
        let (reason, remedy) = match &facts.file {
            _ if facts.is_sealed => (facts.seal_reason(), "nothing was claimed"),
            FileFacts::Nothing | FileFacts::Adds { .. } => return None,
            FileFacts::Outdated(_) if self.may_adopt(facts.has_record) => return None,
            FileFacts::Outdated(reason) | FileFacts::Unusable(reason) => (reason.as_str(), COPY_AGAIN),
        };
        Some(RefusalKind::Quarantined.because(reason, remedy))
    }

    /// Returns true if the operator allows a claim although votes may be missing. A file store falls behind whenever
    /// another machine votes, so it is excused like an empty one. etcd falls behind only by losing data.
    fn may_adopt(&self, has_record: bool) -> bool {
        let is_asked = self.config.adopt_chain_tower || self.commands.takeover.is_some_and(|it| it.may_adopt);
        let may_be_outdated = self.config.store_is_exclusive && !self.requires_tower();
        if has_record { is_asked && may_be_outdated } else { is_asked || self.store.seen.is_loss_accepted }
    }

    /// Returns an objection unless the store's `last` vote covers the newest one that is `known` from anywhere (I6).
    pub(super) fn lost_votes(&self, has_record: bool, last: Option<Slot>, known: Option<Slot>) -> Option<RoleRefusal> {
        let seen = self.store.seen.last_vote;
        let known = if has_record { known } else { seen.or(known) };
        let slot = known.filter(|_| last < known && (last < seen || !self.may_adopt(has_record)))?;
        let found = last.map_or("has no vote".to_string(), |vote| format!("ends with slot {vote}"));
        let reason = match (has_record, seen) {
            (true, _) => format!("the store is older than the chain: it {found}, and this identity voted for {slot}"),
            (false, Some(_)) => format!("the store has lost its tower, whose last vote was for slot {slot}"),
            (false, None) => format!("the store has no record, but this identity has voted up to slot {slot}"),
        };
        let is_damaged = last < seen || has_record && !self.config.store_is_exclusive;
        Some(RefusalKind::Quarantined.because(reason, if is_damaged { BRING_NEWER } else { ADOPT }))
    }

    /// Returns why the cluster cannot stand in for a missing vote history. A cluster that waits for this identity looks
    /// like one that has not begun, and it waits for votes that may contradict the lost ones.
    pub(super) fn unknown_history(&self) -> Option<&'static str> {
        let chain = &self.chain;
        let goes_on = chain.root_advancing && !chain.is_indispensable || !chain.under_alpenglow;
        if self.is_new_cluster() || self.store.seen.is_loss_accepted {
            None
        } else if self.has_unknown_block() && !goes_on {
            Some("the store has no record of this identity, and there is a block that it has made")
        } else if chain.is_silent {
            Some("the store has no record of this identity, and no peer has reported the cluster's tip")
        } else {
            (!goes_on).then_some("the store has no record of this identity, and no block is finalized without it")
        }
    }

    /// Returns true if the cluster has finalized nothing yet, and nothing suggests that this identity has voted.
    pub(super) fn is_new_cluster(&self) -> bool {
        self.chain.begins && self.newest_known_vote().is_none() && !self.has_unknown_block()
    }

    /// Returns whether the identity has made a block without this store, in which case it has probably voted too.
    fn has_unknown_block(&self) -> bool {
        self.chain.own_block > self.store.seen.watermark
    }
}

fn no_voter() -> RoleRefusal {
    let remedy = "add it with `authorized-voter add` (`validator doctor` says which); nothing was claimed";
    RefusalKind::NoAuthorizedVoter.because("no key given to this node may vote for its vote account now", remedy)
}

/// The remedy for a quarantined store.
pub const RECOVER: &str =
    "no vote is signed with this store; `failover recover` shows the slot from which voting is safe again";

const COPY_HISTORY: &str = "copy its vote history or tower file into the ledger folder (or use `validator vote-history \
    import`), or leave --require-tower out; nothing was claimed";

const COPY_AGAIN: &str = "stop the votes of the machine that voted last, copy its file again, and repeat \
    set-identity; if that file is lost, remove this copy first; nothing was claimed";

const ADOPT: &str = "copy vote_history-<identity>.bin (tower-1_9-<identity>.bin under Tower BFT) from the machine \
    that voted last into the ledger folder, use `validator vote-history import`, or point this node at the right store; \
    if there is no such file, make sure that machine stays off, and add --do-not-require-vote-history or start once \
    with --adopt-chain-tower; if this store has lost the votes, see `failover recover`; nothing was claimed";

const BRING_NEWER: &str = "if another validator voted last, copy its vote history or tower file into the ledger folder \
    and repeat set-identity; otherwise `failover recover` shows the slot from which voting is safe again";

const LISTEN: &str = "a vote now could contradict an earlier one; it claims by itself once others finalize blocks; \
    if the cluster waits for it, bring its store back, or see `failover recover`; nothing was claimed";
