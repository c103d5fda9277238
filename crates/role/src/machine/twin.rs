//! Detects a twin (I7): a process with the same keys and another store. The fence cannot reach a twin, so only its
//! votes and its contact info in gossip give it away.
//!
//! A node with a file store cannot tell who is right, and exits as agave does. With etcd the rightful owner raises an
//! alarm and goes on, unless the twin is ahead of the store: then its next vote could contradict one of the twin's.

use {super::*, active::StopCause, takeover::Takeover};

/// A vote that a new owner has seen before its first signature, and that is not in its vote history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ForeignVote {
    /// Whether no earlier owner can have cast it.
    pub is_after_claim: bool,
    pub slot: Slot,
}

impl Machine {
    pub(super) fn foreign_vote(&mut self, slot: Slot, has_voter_stopped: bool) {
        match &mut self.state {
            State::Takeover(_) if has_voter_stopped => {
                self.check_foreign_vote(ForeignVote { is_after_claim: true, slot })
            }
            State::Active(active) if !has_voter_stopped && Some(slot) <= active.inherited_until => {}
            State::Active(_) if self.config.store_is_exclusive => self.yield_to_twin(&voted(slot)),
            State::Active(active) => match active.doubt {
                Some(StopCause::History(_)) => {}
                Some(StopCause::Twin(known, had_stopped)) if slot <= known && (had_stopped || !has_voter_stopped) => {}
                Some(StopCause::Twin(..)) | None => {
                    active.doubt = Some(StopCause::Twin(slot, has_voter_stopped));
                    self.read_store();
                }
            },
            _ => {}
        }
    }

    /// Asks etcd whether the vote is a successor's, because this process may have been paused or cut off.
    pub(super) fn check_foreign_vote(&mut self, vote: ForeignVote) {
        let State::Takeover(takeover) = &mut self.state else { return };
        let is_first = takeover.foreign_vote.is_none();
        takeover.foreign_vote = takeover.foreign_vote.max(Some(vote));
        if self.config.store_is_exclusive {
            self.yield_to(vote);
        } else if is_first {
            self.read_store();
        }
    }

    pub(super) fn takeover_read(&mut self, facts: &StoreFacts) {
        let State::Takeover(Takeover { foreign_vote: Some(vote), .. }) = self.state else { return };
        if self.confirm_term(facts) {
            self.yield_to(vote);
        }
    }

    pub(super) fn takeover_unavailable(&mut self, error: &str) {
        let State::Takeover(Takeover { foreign_vote: Some(vote), .. }) = self.state else { return };
        let reason = format!("somebody has voted for slot {}, and the store does not tell who: {error}", vote.slot);
        self.cancel_takeover(RefusalKind::TakenMeanwhile.because(reason, step_down::ASK_AGAIN));
    }

    fn yield_to(&mut self, ForeignVote { is_after_claim, slot }: ForeignVote) {
        if is_after_claim {
            return self.yield_to_twin(&voted(slot));
        }
        let reason = format!("a vote of this identity for slot {slot} turned up, newer than the tower");
        self.cancel_takeover(RefusalKind::Quarantined.because(reason, RECOVER));
    }

    pub(super) fn yield_to_twin(&mut self, evidence: &str) {
        if self.role() == RoleState::Active {
            return self.stop_at_once(ExitStatus::Twin, &with_remedy(evidence));
        }
        self.cancel_takeover(RefusalKind::Twin.because(evidence, REMEDY));
        let State::StepDown(down) = &mut self.state else { return };
        if self.config.store_is_exclusive {
            down.end = End::Exit(ExitStatus::Twin, with_remedy(evidence));
        } else if down.refusal.is_none() {
            // No operator waits for an answer, so only an alarm reports the twin.
            self.out.push(Effect::Alarm { reason: with_remedy(evidence) });
        }
    }

    /// Reports a twin that is behind the store.
    pub(super) fn raise_alarm(&mut self, slot: Slot) {
        let State::Active(active) = &mut self.state else { return };
        if active.alarmed_at.is_none_or(|at| self.now.since(at) >= ALARM_EVERY) {
            (active.alarmed_at, active.must_announce) = (Some(self.now), true);
            self.out.push(Effect::Alarm { reason: with_remedy(&voted(slot)) });
        }
    }

    pub(super) fn seen_in_gossip(&mut self, is_alive: bool) {
        let evidence = "this identity is in gossip from another address, and began later than this node";
        match &mut self.state {
            State::Active(active) if !self.config.store_is_exclusive => {
                active.must_announce = true;
                self.read_store();
            }
            _ if !self.config.store_is_exclusive || !is_alive => {}
            State::Standby | State::Attempt(_) if self.config.role == ConfiguredRole::Primary => {
                self.answer_takeover(Err(RefusalKind::Twin.because(evidence, REMEDY)));
                self.exit_now(ExitStatus::Twin, with_remedy(evidence));
            }
            State::Takeover(_) | State::Active(_) => self.yield_to_twin(evidence),
            _ => {}
        }
    }
}

pub(super) fn voted(slot: Slot) -> String {
    format!("another process has voted for slot {slot} with this identity's keys, and not through this node's store")
}

pub(super) fn with_remedy(evidence: &str) -> String {
    format!("{evidence}; {REMEDY}")
}

pub(super) const REMEDY: &str = "find the other process and stop it: was one started without `--tower-storage etcd`, \
    with another etcd, or from a copy of the ledger folder? Both machines of a pair must use the same store";

const ALARM_EVERY: Duration = Duration::from_secs(10);
