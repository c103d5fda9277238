//! The threads that call etcd for the role driver. Heartbeats, probes and presence records have threads of their own,
//! so that a slow call of one kind does not delay the others.

use {
    super::wires::Wires,
    crate::topology::RoleInput,
    crossbeam_channel::{Sender, bounded},
    std::{io, thread},
    tandem_env::{Waits, exit::Failure, wall_clock},
    tandem_etcd::EtcdKv,
    tandem_failover::{AutoSetup, Errand},
    tandem_fence::Keys,
    tandem_role::auto::AutoConfig,
    tandem_types::{InstanceId, Pubkey},
};

/// The etcd client, keys and settings for sharing one identity's vote store with other machines.
pub struct Met {
    pub kv: EtcdKv,
    pub keys: Keys,
    pub instance: InstanceId,
    pub host: String,
    /// The settings of `--failover auto`, if it is on.
    pub config: Option<AutoConfig>,
}

/// A callback that switches the etcd watch to another identity. It returns `None` with a file vote store.
pub type Meet = Box<dyn FnMut(Pubkey) -> Result<Option<Met>, Failure> + Send>;

/// The queues of the threads. Dropping them ends the threads.
pub(super) struct Errands {
    beats: Sender<Errand>,
    probes: Sender<Errand>,
    presence: Sender<Errand>,
}

/// Heartbeats overlap, so that they keep their interval when one call takes longer than that.
const BEAT_THREADS: usize = 6;

impl Errands {
    /// Starts the threads. `vote_keys` also includes the etcd key of the vote account's vote history.
    fn start(met: &Met, vote_keys: &Keys, role: &Waits<RoleInput>) -> io::Result<Self> {
        let spawn =
            |name: &str, kv: &EtcdKv, keys: &Keys, threads: usize, capacity: usize| -> io::Result<Sender<Errand>> {
                let (queue, inbox) = bounded::<Errand>(capacity);
                for _ in 0..threads {
                    let (inbox, role) = (inbox.clone(), role.clone());
                    let (mut kv, keys, instance) = (kv.clone(), keys.clone(), met.instance);
                    thread::Builder::new().name(name.into()).spawn(move || {
                        for errand in inbox {
                            let answer = errand.run(&mut kv, &keys, instance, wall_clock());
                            if answer.is_some_and(|answer| role.send(RoleInput::Failover(answer)).is_err()) {
                                return;
                            }
                        }
                    })?;
                }
                Ok(queue)
            };
        Ok(Self {
            beats: spawn("heartbeat", &met.kv, &met.keys, BEAT_THREADS, 1)?,
            probes: spawn("store-probe", &met.kv.repeating(), vote_keys, usize::from(met.config.is_some()), 1)?,
            presence: spawn("presence", &met.kv, &met.keys, 1, 2)?,
        })
    }

    /// Queues a background request. Returns false if its queue is full and it was dropped.
    pub(super) fn offer(&self, errand: Errand) -> bool {
        let queue = match errand {
            Errand::Beat { .. } => &self.beats,
            Errand::Probe { .. } => &self.probes,
            Errand::Announce { .. } | Errand::Look { .. } => &self.presence,
        };
        queue.try_send(errand).is_ok()
    }
}

impl Wires {
    /// Starts the threads. If that fails, the node runs without a heartbeat and without automatic failover.
    pub(super) fn go_on_errands(&mut self, met: Met) -> Option<AutoSetup> {
        let views = &self.shared.views;
        let fork = views.chain.load().finalized.hard_forks().into_iter().map(|(slot, _)| slot).max();
        let vote_keys = match views.vote_account {
            Some(account) => met.keys.clone().for_account(&account).of_chain(tandem_fence::records::ChainKey {
                fork,
                shred_version: Some(self.shared.views.shred_version),
            }),
            None => met.keys.clone(),
        };
        match Errands::start(&met, &vote_keys, &self.heard) {
            Ok(errands) => self.errands = Some(errands),
            Err(error) => {
                tracing::error!("no heartbeat and no automatic failover: starting their threads: {error}");
                return None;
            }
        }
        Some(AutoSetup { host: met.host, version: env!("CARGO_PKG_VERSION").to_owned(), config: met.config })
    }
}
