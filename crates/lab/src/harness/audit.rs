//! The checks at the end of a test: no validator sent conflicting votes or blocks, and all bank hashes agree.

use {
    super::{Client, Cluster, LIMIT, Node, NodeId, Process, Signal, Slots, node::Role},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        path::PathBuf,
    },
    tandem_audit::{Auditor, Verdict, read_log},
    tandem_env::exit::Failure,
    tandem_types::{Hash, Slot},
};

impl Cluster {
    /// Stops all nodes, audits what they signed and compares bank hashes. The test's folder is removed only on success.
    pub fn finish(self) -> Result<(), Failure> {
        self.finish_below(Slot::MAX)
    }

    /// Stops and audits the cluster, but compares bank hashes only below `slot`, where the test made nodes diverge.
    pub fn finish_below(mut self, slot: Slot) -> Result<(), Failure> {
        self.check_that_pairs_vote()?;
        self.stop_all()?;
        let verdict = self.audit()?;
        let started = Vec::from_iter(self.nodes.iter().filter(|node| node.log.exists()));
        let has_tandem_voter = started.iter().any(|node| node.client != Client::Agave && node.role == Role::Voter);
        if !verdict.clean() || verdict.votes_checked == 0 && has_tandem_voter {
            return Err(Failure::failed(format!("the audit failed: {verdict:?}")));
        }
        if let Some(node) = started.iter().find(|it| it.client != Client::Agave && it.read_log().contains("panicked")) {
            return Err(Failure::failed(format!("{} has panicked", node.name)));
        }
        let hashes = |node: &Node| node.bank_hashes().into_iter().filter(|(frozen, _)| *frozen < slot).collect();
        let banks = compare(&Vec::from_iter(started.iter().map(|node| (node.name.as_str(), hashes(node)))))?;
        if banks == 0 && started.len() > 1 {
            return Err(Failure::failed("no two nodes have frozen the same slot"));
        }
        let Verdict { votes_checked, shreds_checked, .. } = verdict;
        println!(
            "audit: {votes_checked} votes and {shreds_checked} shreds, no conflict; {banks} bank hashes are equal"
        );
        self.has_passed = true;
        Ok(())
    }

    /// Checks at the end of a test that a validator with `--failover auto` still lands votes, if any of its nodes runs.
    fn check_that_pairs_vote(&mut self) -> Result<(), Failure> {
        let is_automatic = |node: &usize| self.status(*node).is_ok_and(|status| status.failover.auto);
        let machine = (0..self.nodes.len()).find(is_automatic);
        machine.map_or(Ok(()), |machine| self.wait_for_counted_vote(machine, Slots(200)))
    }

    fn stop_all(&mut self) -> Result<(), Failure> {
        self.check_exits()?;
        for node in &mut self.nodes {
            node.supervisor.take().map(|supervisor| supervisor.stop(Signal::TERM));
            match node.client {
                Client::Agave => node.process.take().iter_mut().for_each(Process::kill),
                Client::Tandem | Client::OlderTandem => node.process.iter_mut().for_each(Process::ask_to_end),
            }
        }
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            process.wait(LIMIT).ok_or_else(|| Failure::failed(format!("{} does not stop", process.name)))?;
        }
        self.check_exits()
    }

    /// Looks for conflicting votes and duplicate blocks in the logs of what nodes sent, and in saved vote histories.
    pub fn audit(&self) -> Result<Verdict, Failure> {
        let mut verdict = Verdict::default();
        // Each validator has its own judge, because an Alpenglow vote does not name its voter.
        for validator in BTreeSet::from_iter(self.nodes.iter().map(|node| &node.validator)) {
            let mut judge = Auditor::default();
            for node in self.nodes.iter().filter(|node| node.validator == *validator && node.release_log.exists()) {
                judge.add_machine(read_log(&node.release_log).map_err(Failure::failed)?);
            }
            for file in fs::read_dir(self.evidence_folder(validator)).into_iter().flatten().flatten() {
                judge.add_path(&file.path()).map_err(Failure::failed)?;
            }
            verdict.join(judge.verdict());
        }
        Ok(verdict)
    }

    /// Returns the folder where a test saves agave's vote history files, which `audit` checks for conflicting votes.
    pub fn evidence_folder(&self, validator: &str) -> PathBuf {
        self.dir.join(format!("{validator}-vote-histories"))
    }

    /// Returns the number of slots that both nodes have frozen so far. Fails if a bank hash differs.
    pub fn equal_banks(&self, one: impl NodeId, other: impl NodeId) -> Result<usize, Failure> {
        compare(&[self.node(one), self.node(other)].map(|node| (node.name.as_str(), node.bank_hashes())))
    }
}

/// Returns the number of slots that at least two nodes have frozen. Fails if their bank hashes differ.
fn compare(nodes: &[(&str, BTreeMap<Slot, Hash>)]) -> Result<usize, Failure> {
    let (mut first, mut compared) = (BTreeMap::new(), BTreeSet::<&Slot>::new());
    for (name, hashes) in nodes {
        // Every node derives slot 0 from the genesis, so it does not show that the nodes have met.
        for (slot, hash) in hashes.range(1..) {
            let (other, expected) = *first.entry(slot).or_insert((name, hash));
            if hash != expected {
                return Err(Failure::failed(format!(
                    "slot {slot} has the bank hash {expected} on {other}, {hash} on {name}"
                )));
            }
            compared.extend((other != name).then_some(slot));
        }
    }
    Ok(compared.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bank_hash_that_differs_between_any_two_nodes_is_named() {
        let banks =
            |banks: &[(Slot, u8)]| banks.iter().map(|(slot, it)| (*slot, Hash::new_from_array([*it; 32]))).collect();
        let (a, b) = (("a", banks(&[(0, 9), (1, 1), (2, 2)])), ("b", banks(&[(0, 9), (2, 2), (3, 3)])));
        assert_eq!(compare(&[a.clone(), b.clone(), ("c", banks(&[(3, 3), (4, 4)]))]).unwrap(), 2);
        assert_eq!(compare(&[a.clone(), ("c", banks(&[(0, 9)]))]).unwrap(), 0);
        let failure = compare(&[a, b, ("c", banks(&[(3, 7)]))]).unwrap_err().to_string();
        assert!(failure.starts_with("slot 3 ") && failure.contains("on b") && failure.contains("on c"), "{failure}");
    }
}
