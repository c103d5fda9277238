//! A test cluster of four Tandem nodes with 25 % of the stake each, so an Alpenglow certificate needs three of them.

use {
    super::{
        LIVE_WITHIN, Outcome,
        agreement::{Agreement, lowest_finalized},
    },
    crate::{
        harness::{Cluster, ClusterSpec, Signal, Stake, active, cluster::NEW_CLUSTER_FILE as MARK},
        program,
    },
    std::{
        fs,
        path::PathBuf,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_types::Slot,
};

pub(super) struct SmallStakes {
    pub cluster: Cluster,
    pub agreement: Agreement,
}

impl SmallStakes {
    /// Makes the keys and the genesis.
    pub(super) fn prepare(folder: PathBuf) -> Result<Self, Failure> {
        let spec = ClusterSpec::new(program::path()?).slow_slots().in_folder(folder);
        let spec = NAMES.into_iter().fold(spec, |spec, name| spec.voter(name, Stake::percent(25)));
        Ok(Self { cluster: spec.prepare()?, agreement: Agreement::default() })
    }

    /// Starts all nodes from genesis. Odd rounds first delete the ledger file that tells node 0 the cluster is new.
    pub(super) fn cold_start(&mut self, round: usize) -> Result<Outcome, Failure> {
        let is_marked = round.is_multiple_of(2);
        if !is_marked {
            fs::remove_file(self.cluster.nodes[0].ledger.join(MARK)).map_err(Failure::failed)?;
        }
        let took = self.start_all(0)?;
        let (with, last) = (if is_marked { "with" } else { "without" }, lowest_finalized(&self.cluster)?);
        Ok(Outcome {
            took,
            evidence: format!("started {with} the file {MARK}; all vote and have finalized slot {last}"),
        })
    }

    /// Stops all nodes in one of three ways, chosen by `round`, and starts them again with the same flags.
    pub(super) fn full_restart(&mut self, round: usize) -> Result<Outcome, Failure> {
        let (how, signal, has_laggard) = [
            ("SIGKILL", Signal::KILL, false),
            ("SIGKILL, one node 12 slots earlier", Signal::KILL, true),
            ("SIGTERM", Signal::TERM, false),
        ][round % 3];
        if has_laggard {
            self.cluster.kill(0);
            self.wait_until_finalized(lowest_finalized(&self.cluster)? + 12)?;
        }
        let running = &mut self.cluster.nodes[usize::from(has_laggard)..];
        running.iter().try_for_each(|node| self.agreement.remember(node))?;
        running.iter().for_each(|node| node.signal(signal));
        let mut newest = 0;
        for node in running {
            let ended = node.process.take().and_then(|mut process| process.wait(LIVE_WITHIN));
            ended.ok_or_else(|| Failure::failed(format!("{} does not exit", node.name)))?;
            newest = node.bank_hashes().into_keys().fold(newest, Slot::max);
        }
        let took = self.start_all(newest)?;
        let last = lowest_finalized(&self.cluster)?;
        Ok(Outcome {
            took,
            evidence: format!("all stopped at slot {newest} ({how}); all vote and have finalized slot {last}"),
        })
    }

    /// Starts all nodes and waits until they vote. Returns the time until all had finalized a slot after `newest`.
    fn start_all(&mut self, newest: Slot) -> Result<Duration, Failure> {
        let started = Instant::now();
        NAMES.into_iter().try_for_each(|name| self.cluster.start(name))?;
        self.wait_until_finalized(newest + 1)?;
        let took = started.elapsed();
        for name in NAMES {
            self.cluster
                .wait_for(name, "voted", LIVE_WITHIN, |status| active(status) && status.last_vote > Some(newest))?;
        }
        self.wait_until_finalized(lowest_finalized(&self.cluster)? + 6)?;
        Ok(took)
    }

    fn wait_until_finalized(&mut self, slot: Slot) -> Result<(), Failure> {
        for name in NAMES {
            if self.cluster.node(name).is_started() {
                self.cluster.wait_for(name, &format!("finalized slot {slot}"), LIVE_WITHIN, |it| it.root >= slot)?;
            }
        }
        Ok(())
    }
}

const NAMES: [&str; 4] = ["tandem-a", "tandem-b", "tandem-c", "tandem-d"];
