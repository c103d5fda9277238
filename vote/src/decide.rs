//! Runs after each Tower BFT voter event: updates the root and the block to build on, and picks at most one vote.

use {
    crate::{
        ClockReadings, Decision, DecisionId, DecisionKind, Effect,
        choice::{Choice, ChoiceContext, Vote},
        voter::{ActiveState, PendingVote, Role, Voter},
    },
    tandem_types::{BlockKey, UnixMillis, UnixTimestamp},
};

impl Voter {
    pub(crate) fn decide(&mut self, now: ClockReadings, out: &mut Vec<Effect>) {
        self.follow_finality(out);
        self.refresh_at = None;
        self.recheck_at = None;
        let choice = self.choose();
        if let Some(to) = choice.reset {
            let is_new = self.reset != Some(to);
            // Repeat the reset once our block has propagated, because no other block may come to trigger one.
            let may_lead = self.may_lead(to.slot.saturating_add(1), &to);
            if is_new || (may_lead && !self.reset_may_lead) {
                out.push(Effect::Reset { to });
            }
            (self.reset, self.reset_may_lead) = (Some(to), may_lead);
        }
        if self.hold != choice.hold {
            self.hold = choice.hold;
            out.extend(choice.hold.map(Effect::Held));
        }
        let Role::Active(active) = &self.role else { return };
        if active.pending.is_some() {
            // Only one vote is pending at a time. After the reply we vote for the newest block, and skip any others.
            return;
        }
        let vote = choice.vote.filter(|vote| active.refused.is_none_or(|refused| vote.block.slot > refused));
        let pending = match vote {
            Some(vote) => self.vote(active, &vote, now.wall),
            None => {
                let refresh = choice.same_fork.and_then(|tip| self.refresh(active, &tip));
                self.refresh_at = refresh.is_some().then_some(active.refresh_after);
                refresh.filter(|_| now.mono >= active.refresh_after)
            }
        };
        if let (Some(pending), Role::Active(active)) = (pending, &mut self.role) {
            self.next_id = DecisionId(self.next_id.0 + 1);
            out.push(Effect::Decide(pending.decision.clone()));
            active.pending = Some(pending);
            self.refresh_at = None;
        }
    }

    /// Tracks the root of a supermajority of the stake. A standby makes that its own root, because it has no tower to
    /// give it one, and still must prune its forks and blockstore. A voting node uses its tower's root instead.
    fn follow_finality(&mut self, out: &mut Vec<Effect>) {
        let block = self.follow(out, |follower, effects| follower.final_block(effects));
        if let (Role::Standby | Role::Quarantined, Some(root)) = (&self.role, block) {
            self.set_root(root, out);
        }
    }

    fn choose(&mut self) -> Choice {
        let heaviest = self.forks().heaviest();
        let Role::Active(active) = &self.role else {
            return Choice { vote: None, reset: Some(heaviest), same_fork: None, hold: None };
        };
        let situation = ChoiceContext {
            config: &self.config,
            forks: self.follower.forks(),
            voters: self.follower.voters(),
            rooted: &self.rooted,
            tower: &active.tower,
            last: active.last.as_ref(),
            last_height: active.last_height,
        };
        situation.choose(&mut self.propagation)
    }

    fn vote(&self, active: &ActiveState, vote: &Vote, wall: UnixMillis) -> Option<PendingVote> {
        let info = &self.forks().get(&vote.block)?.info;
        let decision = Decision {
            id: self.next_id,
            kind: DecisionKind::Vote,
            slot: vote.block.slot,
            hash: vote.block.hash,
            block_id: info.block_id,
            tower: active.tower.after_vote(vote.block.slot),
            timestamp: active.timestamp(vote, wall),
            recent_blockhash: info.last_blockhash,
            switch: vote.switch,
        };
        Some(PendingVote { decision, sent_height: info.block_height })
    }

    /// Returns a refresh of the last vote if an earlier vote has landed, this one has not, and its blockhash is old
    /// (agave replay_stage.rs:maybe_refresh_last_vote). `tip` is the tip of the last vote's fork.
    fn refresh(&self, active: &ActiveState, tip: &BlockKey) -> Option<PendingVote> {
        let last = active.last?;
        let info = &self.forks().get(tip)?.info;
        let is_landed = info.our_last_landed? >= last.block.slot;
        let is_fresh = active.sent_height.is_some_and(|sent| info.block_height.saturating_sub(sent) <= REFRESH_BLOCKS);
        if is_landed || is_fresh || tip.slot <= last.block.slot {
            return None;
        }
        // Add one second to the timestamp, or deduplication would take it for the previous vote.
        let before = last.timestamp.or(active.last_timestamp.map(|time| time.unix));
        let decision = Decision {
            id: self.next_id,
            kind: DecisionKind::Refresh,
            slot: last.block.slot,
            hash: last.block.hash,
            block_id: last.block_id,
            tower: active.tower.clone(),
            timestamp: before.map(|unix| unix.saturating_add(1)),
            recent_blockhash: info.last_blockhash,
            switch: false,
        };
        Some(PendingVote { decision, sent_height: info.block_height })
    }
}

impl ActiveState {
    /// Returns the vote's timestamp, or `None` if the clock went back, since a voter's timestamps must not decrease.
    fn timestamp(&self, vote: &Vote, wall: UnixMillis) -> Option<UnixTimestamp> {
        let unix = wall.as_secs();
        let fits = self.last_timestamp.is_none_or(|last| vote.block.slot > last.slot && unix >= last.unix);
        fits.then_some(unix)
    }
}

/// The number of blocks after which a vote that has not landed is resent (agave's `REFRESH_VOTE_BLOCKHEIGHT`).
const REFRESH_BLOCKS: u64 = 16;
