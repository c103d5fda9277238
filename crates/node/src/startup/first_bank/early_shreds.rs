//! Passes the shreds that arrived during the load of a snapshot to the shred stage, which verifies and stores them.

use {
    crate::topology::ShredInput,
    std::{
        sync::{Arc, atomic::Ordering::Relaxed},
        thread,
    },
    tandem_bootstrap::Spool,
    tandem_env::{BlockingSender, exit::Failure},
    tandem_node_state::NodeState,
    tandem_shred::Shred,
    tandem_telemetry::Counter,
};

/// Starts a thread that feeds the shreds received during startup to the shred stage, until done or that stage ends.
pub fn store_early_shreds(
    spool: Option<Spool>,
    node_state: &Arc<NodeState>,
    stage: BlockingSender<ShredInput>,
) -> Result<(), Failure> {
    let Some(spool) = spool else { return Ok(()) };
    let node_state = node_state.clone();
    let run = move || {
        let shreds = spool.into_packets().filter_map(|packet| Shred::parse(packet).ok());
        let mut wanted = shreds.filter(|shred| shred.slot() > node_state.root.load(Relaxed));
        let _the_node_is_ending = wanted.try_for_each(|shred| {
            node_state.counters.add(Counter::ShredsFromLoad, 1);
            stage.send(ShredInput::Relayed(shred))
        });
    };
    let spawned = thread::Builder::new().name("early-shreds".into()).spawn(run);
    spawned.map(drop).map_err(|error| Failure::failed(format!("starting the thread for early shreds: {error}")))
}
