//! Tells the role stage at once when etcd reports a change in the identity's ownership or a handover request.

use {
    crate::topology::RoleInput,
    crossbeam_channel::Receiver,
    std::{
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
        thread,
    },
    tandem_env::{BlockingSender, exit::Failure},
    tandem_etcd::EtcdKv,
    tandem_failover::{Hint, WatchedKeys},
    tandem_fence::{Keys, kv::WatchEvent},
};

/// The generation of an etcd watch. A watch stops once a newer generation exists.
#[derive(Clone)]
pub struct WatchGeneration {
    number: u64,
    last: Arc<AtomicU64>,
}

impl WatchGeneration {
    /// Starts a new generation, which ends all earlier watches.
    pub fn next(last: &Arc<AtomicU64>) -> Self {
        Self { number: last.fetch_add(1, Relaxed) + 1, last: last.clone() }
    }

    fn is_over(&self) -> bool {
        self.last.load(Relaxed) != self.number
    }
}

/// Starts the threads that forward changes of `keys` to the role stage until `turn` is superseded.
pub fn spawn(kv: &EtcdKv, keys: &Keys, role: BlockingSender<RoleInput>, turn: WatchGeneration) -> Result<(), Failure> {
    let watched = Arc::new(WatchedKeys::new(keys));
    if let Some(agave) = keys.agave() {
        // agave takes the identity by writing only this key. Our claims write it too, which costs one extra read each.
        forward(kv.watch(&agave.instance), watched.clone(), role.clone(), turn.clone())?;
    }
    forward(kv.watch(keys.prefix()), watched, role, turn)
}

fn forward(
    events: Receiver<WatchEvent>,
    watched: Arc<WatchedKeys>,
    role: BlockingSender<RoleInput>,
    turn: WatchGeneration,
) -> Result<(), Failure> {
    thread::Builder::new()
        .name("watch".into())
        .spawn(move || {
            for event in events {
                // Another identity is watched now, and this one's changes would be taken for that one's.
                if turn.is_over() {
                    return;
                }
                for hint in watched.hints(event) {
                    let input = match hint {
                        Hint::Failover(input) => RoleInput::Failover(input),
                        Hint::Event(event) => RoleInput::Event(*event),
                    };
                    if role.send(input).is_err() {
                        return;
                    }
                }
            }
        })
        .map(drop)
        .map_err(|error| Failure::failed(format!("starting the watch of the store: {error}")))
}
