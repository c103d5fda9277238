//! A cluster of four Tandem nodes with equal stakes. None has a third, and three are needed for a certificate.

use {
    super::{
        LIVE_WITHIN, Outcome,
        agreement::{Agreement, lowest_finalized},
    },
    crate::{
        harness::{
            Ports, Signal, active,
            client::{Client, ClusterFolder},
            ports::NodePorts,
            process, status, until,
        },
        program,
    },
    std::{
        fs,
        path::PathBuf,
        process::Command,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_types::Slot,
};

pub(super) struct SmallStakes {
    pub clients: Vec<Client>,
    pub agreement: Agreement,
    folder: ClusterFolder,
    ports: Ports,
}

impl SmallStakes {
    /// Makes the keys and the genesis.
    pub(super) fn prepare(path: PathBuf) -> Result<Self, Failure> {
        let folder = ClusterFolder { path, first: NAMES[0] };
        let key = |name: &str| folder.keys().join(format!("{name}.json"));
        let mut command = Command::new(program::path()?);
        command.args(["genesis", "--alpenglow", "--ledger"]).arg(folder.first_ledger());
        command.arg("--faucet-pubkey").arg(key("faucet"));
        for name in NAMES {
            command.arg("--bootstrap-validator");
            command.args(["identity", "vote", "stake"].map(|role| key(&format!("{name}-{role}"))));
            command.args(["--bootstrap-validator-stake-lamports", "2500000000000"]);
        }
        process::output(command, LIVE_WITHIN)?;
        Ok(Self { clients: Vec::new(), agreement: Agreement::default(), folder, ports: Ports::take(5)? })
    }

    /// Starts the cluster. In every second round the first node too has only a copy of the genesis.
    pub(super) fn cold_start(&mut self, round: usize) -> Result<Outcome, Failure> {
        let is_marked = round.is_multiple_of(2);
        if !is_marked {
            fs::remove_file(self.folder.first_ledger().join(MARK)).map_err(Failure::failed)?;
        }
        let took = self.start_all(0)?;
        let (with, last) = (if is_marked { "with" } else { "without" }, lowest_finalized(&self.clients)?);
        Ok(Outcome {
            took,
            evidence: format!("started {with} the file {MARK}; all vote and have finalized slot {last}"),
        })
    }

    /// Stops all nodes, in another way in each of three rounds, and starts them again with the same flags.
    pub(super) fn full_restart(&mut self, round: usize) -> Result<Outcome, Failure> {
        let (how, signal, has_laggard) = [
            ("SIGKILL", Signal::KILL, false),
            ("SIGKILL, one node 12 slots earlier", Signal::KILL, true),
            ("SIGTERM", Signal::TERM, false),
        ][round % 3];
        if has_laggard {
            self.clients.remove(0).process.kill();
            self.wait_until_finalized(lowest_finalized(&self.clients)? + 12)?;
        }
        self.clients.iter().try_for_each(|client| self.agreement.remember(client))?;
        self.clients.iter().for_each(|client| client.process.signal(signal));
        let mut newest = 0;
        for mut client in self.clients.drain(..) {
            client
                .process
                .wait(LIVE_WITHIN)
                .ok_or_else(|| Failure::failed(format!("{} does not exit", client.name)))?;
            newest = client.bank_hashes().into_keys().fold(newest, Slot::max);
        }
        let took = self.start_all(newest)?;
        let last = lowest_finalized(&self.clients)?;
        Ok(Outcome {
            took,
            evidence: format!("all stopped at slot {newest} ({how}); all vote and have finalized slot {last}"),
        })
    }

    /// Returns the time until all nodes have finalized a block after `newest`, and then lets them finalize more.
    fn start_all(&mut self, newest: Slot) -> Result<Duration, Failure> {
        let (program, started) = (program::path()?, Instant::now());
        for (index, name) in (0..).zip(NAMES) {
            let (ports, entrypoint) =
                (NodePorts::of(self.ports.first(), index), self.clients.first().map(|it| it.gossip));
            self.clients.push(self.folder.start_tandem(&program, name, ports, entrypoint)?);
        }
        self.wait_until_finalized(newest + 1)?;
        let took = started.elapsed();
        for Client { name, process, .. } in &mut self.clients {
            until(&format!("{name} votes"), LIVE_WITHIN, &mut [process], || {
                let status = status(&self.folder.path.join(*name)).map_err(|failure| failure.to_string())?;
                (active(&status) && status.last_vote > Some(newest)).then_some(()).ok_or(status.role)
            })?;
        }
        self.wait_until_finalized(lowest_finalized(&self.clients)? + 6)?;
        Ok(took)
    }

    fn wait_until_finalized(&mut self, slot: Slot) -> Result<(), Failure> {
        self.clients.iter_mut().try_for_each(|Client { name, process, .. }| {
            until(&format!("{name} has finalized slot {slot}"), LIVE_WITHIN, &mut [process], || {
                let status = status(&self.folder.path.join(*name)).map_err(|failure| failure.to_string())?;
                (status.root >= slot).then_some(()).ok_or(format!("{}, root {}", status.role, status.root))
            })
        })
    }
}

const NAMES: [&str; 4] = ["tandem-a", "tandem-b", "tandem-c", "tandem-d"];
/// `validator genesis` leaves this file in the ledger, to tell the first node that the cluster is new.
const MARK: &str = "cluster-begins-here";
