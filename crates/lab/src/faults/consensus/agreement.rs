//! Checks consensus safety: all nodes have finalized the same chain, and no Tandem node has contradicted itself.

use {
    crate::{
        faults::{lab::Audit, table::Row},
        harness::{Cluster, Node, until},
    },
    serde_json::{Value, json},
    std::{collections::BTreeMap, time::Duration},
    tandem_env::exit::Failure,
    tandem_types::{Hash, Slot},
};

/// Checks that all nodes finalize the same chain, and that blocks finalized before a node stopped stay in it.
#[derive(Default)]
pub(super) struct Agreement {
    compared_until: Slot,
    must_keep: Vec<(Slot, Hash)>,
}

/// One node's finalized chain: the bank hash of each block, and its parent slot, blockhash and signatures.
type FinalizedChain = BTreeMap<Slot, (Hash, Value)>;

impl Agreement {
    /// Notes a node's newest finalized block, so that `judge` can later check that the chain still contains it.
    pub(super) fn remember(&mut self, client: &Node) -> Result<(), Failure> {
        let slot = client.finalized_slot()?;
        self.must_keep.extend(client.bank_hashes().get(&slot).map(|hash| (slot, *hash)));
        Ok(())
    }

    /// Records in `row` whether all nodes agree on the newly finalized blocks. Fails if a node cannot be queried.
    pub(super) fn judge(&mut self, cluster: &Cluster, row: &mut Row) -> Result<(), Failure> {
        row.judge(&Audit { verdict: cluster.audit()?, voter: None, wire: None });

        let last = lowest_finalized(cluster)?;
        let mut chains = Vec::new();
        for node in &cluster.nodes {
            chains.push((node.name.as_str(), finalized(node, self.compared_until.max(1), last)?));
        }
        if let Some(difference) = self.difference(&chains, last) {
            row.safe = false;
            row.failures.push(difference);
        }
        if let Some((_, chain)) = chains.first() {
            row.blocks_compared += chain.range(self.compared_until + 1..).count() as u64;
            self.must_keep.retain(|(slot, _)| *slot > last);
            self.must_keep.extend(chain.get(&last).map(|(hash, _)| (last, *hash)));
        }
        self.compared_until = last;
        Ok(())
    }

    fn difference(&self, chains: &[(&str, FinalizedChain)], last: Slot) -> Option<String> {
        let ((first_name, first), others) = chains.split_first()?;
        for (name, chain) in others {
            if let Some(slot) = first.keys().chain(chain.keys()).find(|slot| first.get(slot) != chain.get(slot)) {
                let (one, other) = (first.get(slot), chain.get(slot));
                return Some(format!("slot {slot}: {first_name} finalized {one:?}, but {name} {other:?}"));
            }
        }
        let is_lost = |(slot, hash): &&(Slot, Hash)| *slot <= last && first.get(slot).is_none_or(|it| it.0 != *hash);
        let (slot, hash) = self.must_keep.iter().find(is_lost)?;
        Some(format!("slot {slot} was finalized with bank hash {hash}, and is no longer in the chain"))
    }
}

/// Returns the newest slot that every node has finalized.
pub(super) fn lowest_finalized(cluster: &Cluster) -> Result<Slot, Failure> {
    cluster
        .nodes
        .iter()
        .filter(|node| node.is_started())
        .try_fold(Slot::MAX, |lowest, client| Ok(lowest.min(client.finalized_slot()?)))
}

/// Reads a node's chain by following the parents from its root, so that no block can be left out.
fn finalized(client: &Node, first: Slot, last: Slot) -> Result<FinalizedChain, Failure> {
    let options = json!({ "commitment": "finalized", "transactionDetails": "signatures", "rewards": false });
    let (mut slot, mut chain) = (client.finalized_slot()?, FinalizedChain::new());
    let hashes = client.bank_hashes();
    while slot >= first {
        let block = until(&format!("{} serves block {slot}", client.name), Duration::from_secs(10), &mut [], || {
            client.rpc().call::<Value>("getBlock", json!([slot, options])).map_err(|error| error.to_string())
        })?;
        let (Some(hash), Some(parent)) = (hashes.get(&slot), block["parentSlot"].as_u64()) else {
            return Err(Failure::failed(format!("{} has no bank hash or no parent for slot {slot}", client.name)));
        };
        if slot <= last {
            chain.insert(slot, (*hash, json!([parent, block["blockhash"], block["signatures"]])));
        }
        slot = parent;
    }
    Ok(chain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_bank_hash_another_slot_and_a_lost_block_are_differences() {
        let hash = |byte| Hash::new_from_array([byte; 32]);
        let chain = |blocks: &[(Slot, u8)]| blocks.iter().map(|(slot, it)| (*slot, (hash(*it), Value::Null))).collect();
        let agreement = Agreement { compared_until: 4, must_keep: vec![(4, hash(1)), (10, hash(9))] };
        let differ = |one, other| agreement.difference(&[("a", chain(one)), ("b", chain(other))], 9).is_some();
        assert!(!differ(&[(4, 1), (9, 2)], &[(4, 1), (9, 2)]));
        assert!(differ(&[(4, 1), (9, 2)], &[(4, 1), (9, 3)]));
        assert!(differ(&[(4, 1), (9, 2)], &[(4, 1), (5, 5), (9, 2)]));
        assert!(differ(&[(4, 7), (9, 2)], &[(4, 7), (9, 2)]));
        assert!(differ(&[(9, 2)], &[(9, 2)]));
    }
}
