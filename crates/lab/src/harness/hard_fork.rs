//! Prepares a stopped cluster for a restart with a hard fork, following the operator's manual.

use {
    super::Cluster,
    std::{fs, path::Path},
    tandem_env::exit::Failure,
    tandem_types::Slot,
};

impl Cluster {
    /// Prepares a cluster restart: makes a hard-fork snapshot at the highest root among the nodes named in `asked`, and
    /// gives every node that snapshot and the restart flags. Returns the restart slot and the new shred version.
    pub fn hard_fork(&mut self, asked: &[&str]) -> Result<(Slot, u64), Failure> {
        self.hard_fork_with(asked, 0, "")
    }

    /// Prepares a cluster restart with the hard fork `fork_offset` slots after the last replayed block. `changes` has
    /// `create-snapshot` flags that change accounts. If there are any, the snapshot is one slot after that block.
    pub fn hard_fork_with(&mut self, asked: &[&str], fork_offset: u64, changes: &str) -> Result<(Slot, u64), Failure> {
        let mut newest = (0, asked[0]);
        for node in asked {
            let root = self.json(*node, "ledger latest-optimistic-slots")?["slots"][0]["slot"].as_u64();
            newest = newest.max((root.unwrap_or_default(), node));
        }
        let (last, node) = newest;
        let slot = last + u64::from(!changes.is_empty());
        let fork = last + fork_offset;
        let made =
            self.json(node, &format!("ledger create-snapshot {last} restart-{slot} --hard-fork {fork} {changes}"))?;
        let name = made["archive"].as_str().and_then(|archive| Path::new(archive).file_name());
        let (Some(name), Some(hash), Some(version), true) =
            (name, made["bank_hash"].as_str(), made["shred_version"].as_u64(), made["slot"] == slot)
        else {
            return Err(Failure::failed(format!("create-snapshot for slot {slot} printed {made}")));
        };
        // The old chain is compared now, because the new one uses its last slots again.
        for node in 1..self.nodes.len() {
            self.equal_banks(0, node)?;
        }
        for node in &mut self.nodes {
            let archive = self.dir.join(format!("restart-{slot}")).join(name);
            fs::copy(archive, node.ledger.join(name)).map_err(Failure::failed)?;
            node.chain_begins_at = node.read_log().len();
            node.changes.extend([
                ("--wait-for-supermajority", Some(slot.to_string())),
                ("--expected-shred-version", Some(version.to_string())),
                ("--expected-bank-hash", Some(hash.to_owned())),
            ]);
        }
        Ok((slot, version))
    }
}
