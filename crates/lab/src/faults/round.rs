//! Measures the downtime in one round of a fault scenario.

use {
    crate::{
        harness::cluster::{Cluster, PRIMARY, SECONDARY, VOTER_A},
        measure::voted_slot,
    },
    serde_json::json,
    std::collections::BTreeSet,
    tandem_audit::{Record, read_log},
    tandem_env::exit::Failure,
    tandem_types::Slot,
};

#[derive(Clone, Copy, Debug, Default)]
pub struct Round {
    /// The recovery time in ms: from the fault until a machine was ACTIVE, unless the scenario defines it otherwise.
    pub ms: f64,
    /// The time from the fault until the voting node's next vote.
    pub first_vote_ms: Option<f64>,
    /// The number of confirmed blocks that the identity never voted for, since its last vote before the fault.
    pub slots_missed: u64,
}

impl Round {
    /// Measures the gap in votes from the fault at `since` (Unix nanoseconds) until node `to` voted.
    pub fn measure(cluster: &Cluster, since: u64, to: usize, ms: f64) -> Result<Self, Failure> {
        let mut votes: Vec<(u64, usize, Slot)> = Vec::new();
        for index in [PRIMARY, SECONDARY] {
            let log = read_log(&cluster.nodes[index].release_log).map_err(Failure::failed)?;
            let account = cluster.vote_account.to_bytes();
            let voted = |record: &Record| Some((record.unix_nanos, index, voted_slot(record, &account)?));
            votes.extend(log.iter().filter_map(voted));
        }
        votes.sort_unstable();
        let first = votes.iter().find(|(nanos, index, _)| *nanos >= since && *index == to);
        let voted: BTreeSet<Slot> = votes.iter().map(|(_, _, slot)| *slot).collect();
        let before = votes.iter().filter(|(nanos, ..)| *nanos < since).map(|(_, _, slot)| *slot).max();
        let (from, end) = (before.map_or(0, |slot| slot + 1), voted.last().copied().unwrap_or_default());
        let chain: Vec<Slot> = match from <= end {
            true => cluster
                .rpc(VOTER_A)
                .call("getBlocks", json!([from, end, { "commitment": "confirmed" }]))
                .map_err(Failure::failed)?,
            false => Vec::new(),
        };
        Ok(Self {
            ms,
            first_vote_ms: first.map(|(nanos, ..)| (nanos - since) as f64 / 1e6),
            slots_missed: chain.iter().filter(|slot| !voted.contains(slot)).count() as u64,
        })
    }
}
