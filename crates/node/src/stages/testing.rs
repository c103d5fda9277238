//! Test helpers for the stages, built on a small chain with one leader.

pub mod store;
mod world;

pub use world::{VOTE, World, leader, port, world_of};

use {
    crate::{
        stage::{Progress, Stage},
        topology::Readers,
    },
    std::{convert::Infallible, path::PathBuf, sync::Arc},
    tandem_bank::Bank,
    tandem_chain::BlockRecord,
    tandem_entry::{Entry, create_ticks},
    tandem_ledger::Blockstore,
    tandem_net::UdpPort,
    tandem_shred::{Cursor, ShredBatch, Shredder},
    tandem_telemetry::Counter,
    tandem_types::{BlockId, Hash, Keypair, MonoTime, Signature, Signer, Slot},
    world::TICKS,
};

/// Creates a test cluster with the default genesis, the readers of all links, and an empty blockstore.
pub fn world() -> (World, Readers, Blockstore) {
    world_of(|_| {})
}

impl World {
    /// Returns the path of the release log, which lists the votes and blocks that the node has sent.
    pub fn release_log(&self) -> PathBuf {
        self.folder.path().join("released")
    }

    /// Returns the value of `counter`.
    pub fn count(&self, counter: Counter) -> u64 {
        self.shared.node_state.counters.get(counter)
    }

    /// Returns the nonzero counts of missed votes, by reason.
    pub fn votes_missed(&self) -> Vec<(&'static str, u64)> {
        self.shared.node_state.metrics.votes_missed.all().into_iter().filter(|(_, count)| *count > 0).collect()
    }

    /// Returns the nonzero counts of lost leader slots, by reason.
    pub fn slots_lost(&self) -> Vec<(&'static str, u64)> {
        self.shared.node_state.metrics.leader_slots_lost.all().into_iter().filter(|(_, count)| *count > 0).collect()
    }

    /// Returns the block id of slot 0.
    pub fn root_id(&self) -> BlockId {
        self.root.block_id().expect("slot 0 has one")
    }

    /// Returns the ticks of a valid empty block for `slot` on `parent`.
    pub fn entries(&self, parent: &Bank, slot: Slot) -> Vec<Entry> {
        create_ticks((slot - parent.slot()) * TICKS, 0, parent.last_blockhash())
    }

    /// Freezes an empty block on `parent`, and adds it to the transaction history as a root.
    pub fn add_rooted_block(&self, parent: &Arc<Bank>) -> Arc<Bank> {
        let bank = Bank::child(parent, parent.slot() + 1);
        self.entries(parent, bank.slot()).iter().for_each(|entry| bank.register_tick(&entry.hash));
        bank.freeze();
        let history = &self.shared.node_state.history;
        history.add(BlockRecord::new(&bank, Vec::new()));
        history.root(&[(bank.slot(), bank.clock().unix_timestamp)]);
        bank
    }

    /// Shreds `entries` and signs them as the leader. `last` ends the slot.
    pub fn shred(&self, slot: Slot, parent: Slot, chained: BlockId, entries: &[Entry], last: bool) -> ShredBatch {
        self.shred_as(&leader(), slot, parent, chained, entries, last)
    }

    /// Shreds `entries` and signs them with `key`. `last` ends the slot.
    pub fn shred_as(
        &self,
        key: &Keypair,
        slot: Slot,
        parent: Slot,
        chained: BlockId,
        entries: &[Entry],
        last: bool,
    ) -> ShredBatch {
        let shredder = Shredder::new(slot, parent, self.genesis.shred_version, 5).expect("near its parent");
        let sign = |root: &Hash| -> Result<Signature, Infallible> { Ok(key.sign_message(root.as_ref())) };
        shredder.make_entries(sign, Cursor::start(chained), entries, last).expect("a small block")
    }

    /// Returns the shreds of a valid empty block whose parent is slot 0.
    pub fn block(&self, slot: Slot) -> ShredBatch {
        self.shred(slot, 0, self.root_id(), &self.entries(&self.root, slot), true)
    }
}

/// Steps the stage until it is idle.
pub fn settle(stage: &mut impl Stage) {
    for _ in 0..10_000 {
        match stage.step(MonoTime::from_millis(1_000)).expect("no failure") {
            Progress::Busy => {}
            Progress::Idle(_) => return,
        }
    }
    panic!("the stage does not come to rest");
}

/// Drains the socket, and returns the number of datagrams that it held.
pub fn received(port: &UdpPort) -> usize {
    let socket = port.socket().expect("a handle");
    socket.set_nonblocking(true).expect("a mode");
    let mut buffer = [0; 2048];
    std::iter::from_fn(|| socket.recv(&mut buffer).ok()).count()
}
