//! Checks in every simulation of a pair that once a command for silence has succeeded, no machine votes until an
//! operator asks. `set-identity` with the staked key asks, and so does the start of a primary with
//! `--on-restart by-role`. A command that names another living owner has no effect.

use {
    crate::{profile::Fault, time::Time, world::World},
    std::collections::BTreeMap,
    tandem_role::{ConfiguredRole, OnRestart, event::RequestId},
    tandem_types::Slot,
};

/// The operators' commands that decide whether the identity may vote.
#[derive(Default)]
pub struct SilenceOracle {
    /// Each machine's unanswered `set-identity` commands: whether one asks for votes, and when it was given.
    pending: BTreeMap<(usize, RequestId), (bool, Time)>,
    /// The last moment at which a request for votes was under way.
    asked_at: Time,
    /// The newest stored vote when a command for silence succeeded, while that silence is in force.
    last_vote: Option<Option<Slot>>,
    pub was_requested: bool,
}

impl World {
    /// Notes that an operator runs `set-identity`.
    pub fn note_command(&mut self, node: usize, request: RequestId, asks_for_votes: bool) {
        self.silence.pending.insert((node, request), (asks_for_votes, self.now));
        self.silence.was_requested |= !asks_for_votes;
        if asks_for_votes {
            self.end_silence();
        }
    }

    /// Notes that a machine's validator starts. The commands of its last process are never answered.
    pub fn note_start(&mut self, node: usize) {
        let lost = self.silence.pending.extract_if(.., |(machine, _), _| *machine == node);
        if lost.filter(|(_, (asks_for_votes, _))| *asks_for_votes).count() > 0 || self.start_asks(node) {
            self.end_silence();
        }
    }

    /// Notes the answer to `set-identity`. `is_silent` says that it has succeeded and names no other owner.
    pub fn note_answer(&mut self, node: usize, request: RequestId, is_silent: bool) {
        let Some((asks_for_votes, given_at)) = self.silence.pending.remove(&(node, request)) else { return };
        if asks_for_votes {
            return self.end_silence();
        }
        // Two commands that overlap may take effect in either order.
        let is_contested = self.silence.asked_at >= given_at || self.silence.pending.values().any(|(asks, _)| *asks);
        // A primary that has not read the store yet can tell only by its clock whether it started before a silence.
        let may_misjudge = |node: usize| {
            self.start_asks(node) && (self.profile.has(Fault::WallJump) || self.hosts[node].spec.clock_ppm != 0)
        };
        if is_silent && !is_contested && !(0..self.hosts.len()).any(may_misjudge) {
            self.count("silences checked");
            self.silence.last_vote.get_or_insert(self.oracle.last_stored());
        }
    }

    /// Reports a violation if a vote was recorded under a silence. A store from a backup can have lost the silence.
    pub fn check_silence(&mut self) {
        if self.silence.last_vote.is_some_and(|last| self.oracle.last_stored() > last)
            && self.oracle.owner().is_some()
            && !self.oracle.has_lost_history()
        {
            self.oracle.violate("silence", "a machine votes although a command for silence has succeeded".into());
        }
    }

    /// Returns whether a command for silence has succeeded, and no operator has asked for votes since.
    pub fn is_silenced(&self) -> bool {
        self.silence.last_vote.is_some()
    }

    /// Notes that an operator asks for votes.
    pub fn end_silence(&mut self) {
        (self.silence.asked_at, self.silence.last_vote) = (self.now, None);
    }

    fn start_asks(&self, node: usize) -> bool {
        let config = &self.hosts[node].spec.config;
        config.role == ConfiguredRole::Primary && config.on_restart == OnRestart::ByRole
    }
}
