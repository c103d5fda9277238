//! Runs conflicting bundles and BAM batches in arrival order, using the same kind of dependency graph as replay.
//!
//! A bundle may run once all earlier conflicting ones are committed or dropped. A bundle dropped while it waits stays
//! in the graph, because its node makes later bundles wait for the earlier ones.

use {
    super::{IS_HELD, Scheduler, queue::Group},
    std::time::Duration,
    tandem_entry::DependencyGraph,
};

#[derive(Default)]
pub(super) struct Order {
    graph: DependencyGraph,
    ids: Vec<u64>,
    /// The number of nodes that the dependency graph had when it was last rebuilt.
    kept: usize,
}

impl Scheduler {
    /// Orders a new bundle or BAM batch behind those that it conflicts with.
    pub(super) fn line_up(&mut self, id: u64) {
        let mut ids = vec![id];
        // The graph never forgets a node, so it is built anew once most of them are done.
        if self.order.ids.len() >= 2 * self.order.kept + NODES_MIN {
            ids.splice(..0, self.order.ids.iter().copied().filter(|id| self.units.contains_key(id)));
            self.order = Order { kept: ids.len(), ..Order::default() };
        }
        for id in ids {
            let entry = self.units.get_mut(&id).expect(IS_HELD);
            entry.turn = None;
            self.order.graph.add(entry.unit.accounts());
            self.order.ids.push(id);
        }
        self.give_turns();
    }

    /// Unblocks the bundles or BAM batches that wait for `node`, which was committed or dropped.
    pub(super) fn end_turn(&mut self, node: usize) {
        self.order.graph.done(node, Duration::ZERO);
        self.give_turns();
    }

    fn give_turns(&mut self) {
        while let Some(node) = self.order.graph.take(1, 1).pop() {
            let Some(entry) = self.units.get_mut(&self.order.ids[node]) else {
                self.order.graph.done(node, Duration::ZERO);
                continue;
            };
            entry.turn = Some(node);
            if let Some(behind) = entry.group.take_if(|group| *group == Group::Behind) {
                self.queues[entry.unit.queue as usize].regroup(entry.rank, Some(behind), None);
            }
        }
    }
}

const NODES_MIN: usize = if cfg!(test) { 8 } else { 1_024 };
