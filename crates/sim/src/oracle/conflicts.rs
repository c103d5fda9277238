//! Checks all votes and blocks of a finished simulation for conflicts with each other.

use {
    super::{Oracle, SentVote},
    crate::{chain::Chain, outside_voter::OUTSIDE_VOTER},
    tandem_audit::{Auditor, FindingKind, Record, RecordKind, Vote},
    tandem_types::{BlockKey, Slot, Term},
};

impl Oracle {
    /// Checks all sent votes and shreds for lockout violations and duplicate blocks, using `crates/audit`. A tower need
    /// not continue one that the vote store has lost, so the votes before and after each loss are audited separately. A
    /// second check compares the lockouts of all votes with the simulated chain's forks.
    pub fn judge(&mut self, chain: &Chain) {
        let released = std::mem::take(&mut self.released);
        let mut from = 0;
        for until in self.breaks.clone().into_iter().chain([u64::MAX]) {
            let here =
                |record: &&Record| record.kind == RecordKind::Vote && (from..=until).contains(&record.unix_nanos);
            self.judge_votes(&released, &here);
            from = until.saturating_add(1);
        }
        if let Some(what) = self.contradiction(chain) {
            self.violate("I1", what);
        }
        let mut judge = Auditor::default();
        for machine in released {
            judge.add_machine(machine.into_iter().filter(|record| record.kind == RecordKind::Shred).collect());
        }
        let verdict = judge.verdict();
        if verdict.duplicate_blocks > 0 {
            let finding = verdict.findings.iter().find(|finding| finding.kind == FindingKind::DuplicateBlock);
            self.violate("I2", finding.map(ToString::to_string).unwrap_or_default());
        }
        if verdict.unreadable > 0 {
            self.violate("I2", "a release that the auditor cannot read".into());
        }
    }

    /// Notes a Tower vote of agave, which is checked for conflicts like the pair's.
    pub fn agave_voted(&mut self, block: BlockKey, bytes: Vec<u8>) {
        let lockouts = Vote::from_transaction(&bytes).map(|vote| vote.lockouts).unwrap_or_default();
        self.voted_outside(bytes);
        self.casts.push(SentVote { order: self.order, by: (OUTSIDE_VOTER, Term(0)), block, lockouts });
    }

    /// Notes that agave's tower is lost. Later towers need not continue it, but must respect its lockouts.
    pub fn agave_lost_tower(&mut self) {
        self.breaks.push(self.order);
    }

    /// Returns the slot of the newest Tower vote that was sent since a tower was last lost.
    pub fn last_tower_vote(&self) -> Option<Slot> {
        self.casts.iter().filter(|cast| Some(&cast.order) > self.breaks.last()).map(|cast| cast.block.slot).max()
    }

    fn judge_votes(&mut self, released: &[Vec<Record>], here: &dyn Fn(&&Record) -> bool) {
        let mut judge = Auditor::default();
        for machine in released {
            judge.add_machine(machine.iter().filter(here).cloned().collect());
        }
        let verdict = judge.verdict();
        if verdict.conflicting_votes + verdict.lockout_violations + verdict.unreadable > 0 {
            let first = verdict.findings.first().map(ToString::to_string);
            self.violate("I1", first.unwrap_or_else(|| "a vote that the auditor cannot read".into()));
        }
    }

    /// Describes a vote that violates an earlier vote's lockout, if there is one. A violation is ignored only if the
    /// vote store has lost the earlier vote, and the later process had not seen that vote when it began voting.
    fn contradiction(&self, chain: &Chain) -> Option<String> {
        let places: Vec<Option<usize>> = self.casts.iter().map(|cast| chain.find(&cast.block)).collect();
        for (later, at) in self.casts.iter().zip(&places) {
            let active_from = self.active_from(later.by.0, later.by.1);
            for (earlier, place) in self.casts.iter().zip(&places).filter(|(cast, _)| cast.order < later.order) {
                let common = chain.common_slot(*place, *at);
                let (was, is) = (earlier.block.slot, later.block.slot);
                let locked =
                    |(slot, count): &(Slot, u32)| *slot > common && is <= slot.saturating_add(1 << count.min(&40));
                if earlier.block == later.block || is > was && !earlier.lockouts.iter().any(locked) {
                    continue;
                }
                let is_lost = self.lost.iter().any(|(after, until)| (after + 1..=*until).contains(&earlier.order));
                let heard = self.heard.get(&(later.by.0, earlier.block)).is_some_and(|at| *at < active_from);
                if !is_lost || heard {
                    return Some(format!("a vote for slot {is} contradicts an earlier one for {was}"));
                }
            }
        }
        None
    }
}
