//! The role stage runs the role driver (`crates/failover`). It reports the chain's state to the driver, answers admin
//! requests, and publishes the node's status.

mod chain;
mod errands;
mod handover;
mod health;
mod problems;
mod questions;
mod status;
mod step_down;
mod supermajority;
#[cfg(test)]
mod tests;
mod tower;
mod wires;

use {
    crate::{
        stage::{ExitLatch, Progress, Stage},
        topology::{RoleInput, RoleOut, Shared},
    },
    chain::ChainWatch,
    health::HealthSampler,
    std::{
        sync::{Arc, atomic::Ordering::Relaxed},
        time::Duration,
    },
    step_down::{Request, StepDowns},
    tandem_admin::RoleRequest,
    tandem_env::{Rx, Waits, exit::Failure, wall_clock},
    tandem_failover::{
        Consensus, FileCommand, RoleShell,
        orders::{PromiseInput, StoreCommand},
    },
    tandem_identity::Vault,
    tandem_net::TpuIdentity,
    tandem_role::{
        event::{Event, RoleState},
        machine::Machine,
    },
    tandem_types::{Signer, Tick, UnixMillis},
    wires::Wires,
};

pub use {
    chain::{ChainWatch as RoleChainWatch, hash_of},
    errands::{Meet, Met},
    problems::is_failing_as_owner,
    status::CAUGHT_UP_SLOTS_MAX,
};

pub struct RoleStage {
    inbox: Rx<RoleInput>,
    shell: RoleShell,
    wires: Wires,
    chain: ChainWatch,
    chain_at: Tick,
    status_at: Tick,
    /// When this node, as the owner, last found that its votes were lost.
    lost_votes_at: Option<Tick>,
    health: HealthSampler,
    commit: Option<&'static str>,
    started_at: UnixMillis,
    /// The pending `set-identity` requests, if the store stage keeps a vote history or tower file for agave.
    step_downs: Option<StepDowns>,
}

/// The interval at which the chain's state is polled for the role machine.
const CHAIN_EVERY: Duration = Duration::from_millis(20);
const STATUS_EVERY: Duration = Duration::from_millis(100);

pub struct RoleSetup {
    pub machine: Machine,
    pub consensus: Consensus,
    pub vault: Arc<Vault>,
    /// The link on which background requests to etcd return their results.
    pub heard: Waits<RoleInput>,
    pub tls: TpuIdentity,
    pub chain: ChainWatch,
    pub store_name: String,
    /// The etcd connection for the current identity, or `None` with a file vote store.
    pub met: Option<Met>,
    pub meet: Meet,
    pub commit: Option<&'static str>,
}

impl RoleStage {
    /// Creates the stage. With etcd it also starts the threads for heartbeats and other background requests.
    pub fn new(shared: Shared, out: RoleOut, inbox: Rx<RoleInput>, exit: ExitLatch, setup: RoleSetup) -> Self {
        let RoleSetup { machine, consensus, vault, heard, tls, chain, store_name, met, meet, commit } = setup;
        let setup = wires::Setup { vault: vault.clone(), heard, tls, store_name, meet };
        let mut wires = Wires::new(shared, out, exit, setup);
        let auto = met.and_then(|met| wires.go_on_errands(met));
        let shell = RoleShell::new(vault, machine, consensus, auto);
        Self {
            inbox,
            shell,
            wires,
            chain,
            chain_at: Tick::ZERO,
            status_at: Tick::ZERO,
            lost_votes_at: None,
            health: HealthSampler::default(),
            commit,
            started_at: wall_clock(),
            step_downs: None,
        }
    }

    /// Makes `set-identity` to an unstaked key wait for agave's file. `is_shared` says that the store is etcd.
    pub fn with_files(mut self, is_shared: bool) -> Self {
        self.step_downs.get_or_insert_default().is_shared = is_shared;
        self
    }

    fn take(&mut self, now: Tick, input: RoleInput) -> Result<(), Failure> {
        let (shell, wires) = (&mut self.shell, &mut self.wires);
        match input {
            RoleInput::Event(event) => shell.event(now, event, wires),
            RoleInput::Claimed(claim) => {
                wires.stopwatch.claimed();
                shell.claimed(now, *claim, wires)
            }
            RoleInput::Prepared(prepared) => shell.prepared(now, prepared, wires),
            RoleInput::ProducerHalted => shell.event(now, Event::LeaderSlotDone, wires),
            RoleInput::SeenElsewhere { alive } => shell.event(now, Event::SeenElsewhere { alive }, wires),
            RoleInput::RestartIfStandby if shell.machine().role() != RoleState::Standby => Ok(()),
            RoleInput::RestartIfStandby => {
                wires.shared.views.is_restarting.store(true, Relaxed);
                shell.event(now, Event::GiveUp { reason: "starting again from a newer snapshot".into() }, wires)
            }
            RoleInput::Failover(input) => shell.hint(now, input, wires),
            RoleInput::Request(RoleRequest::Failover(question)) => self.question(*question),
            RoleInput::Request(RoleRequest::Exit { reply }) => {
                if wires.shared.relay.is_draining() {
                    // The role machine has ended. A request to exit now stops the forwarding to the new owner.
                    wires.request_end(tandem_role::ExitStatus::Fenced, "asked to stop");
                }
                wires.shared.views.is_restarting.store(false, Relaxed);
                wires.exits.push(reply);
                shell.event(now, Event::Shutdown, wires)
            }
            RoleInput::Request(RoleRequest::SetIdentity { keypair, flags, reply }) => {
                self.receive_set_identity(now, Request { keypair, flags, reply })
            }
            RoleInput::Request(RoleRequest::Import { bytes, watermark, reply }) => {
                let reply = Box::new(move |imported| drop(reply.send(imported)));
                let import = StoreCommand::File(FileCommand::Import { bytes, watermark, reply });
                wires.out.promise.send(PromiseInput::Store(import))
            }
        }
    }

    fn set_identity(&mut self, now: Tick, request: Request) -> Result<(), Failure> {
        let Request { keypair, flags, reply } = request;
        // A request that joins a running takeover reports that takeover's timings.
        if !self.shell.is_asked() {
            self.wires.stopwatch.begin();
        }
        if let Some(refused) = self.wires.lives_elsewhere(&keypair.pubkey()) {
            // The client may have gone.
            let _ = reply.send(Err(refused));
            return Ok(());
        }
        let request = self.shell.next_request();
        self.wires.replies.insert(request, reply);
        self.shell.set_identity(now, request, keypair, flags, &mut self.wires)
    }

    fn look_at_the_chain(&mut self, now: Tick) -> Result<(), Failure> {
        let (adopted, owner) = (self.shell.adopted_vote(), self.shell.owner_sign(now));
        match self.chain.look(now, &self.wires.shared, &self.wires.vault, adopted, owner) {
            Some(status) => self.shell.look(now, status, &mut self.wires),
            None => Ok(()),
        }
    }
}

impl Stage for RoleStage {
    fn step(&mut self, now: Tick) -> Result<Progress, Failure> {
        if now >= self.chain_at {
            self.chain_at = now + CHAIN_EVERY;
            self.look_at_the_chain(now)?;
        }
        if now >= self.status_at {
            self.status_at = now + STATUS_EVERY;
            self.sample_chain(now);
            self.check_problems(now);
            self.publish_status(now);
        }
        self.poll_step_downs(now)?;
        self.shell.keep_watch(now, &mut self.wires)?;
        let progress = match self.inbox.pop() {
            Some(input) => {
                self.take(now, input)?;
                Progress::Busy
            }
            None => {
                let deadline = self.shell.machine().next_deadline();
                if deadline.is_none_or(|deadline| deadline > now) {
                    let next = self.chain_at.min(self.status_at);
                    Progress::Idle(Some(self.shell.next_deadline(now).map_or(next, |deadline| deadline.min(next))))
                } else {
                    self.shell.timer(now, &mut self.wires)?;
                    Progress::Busy
                }
            }
        };
        self.tell(now)?;
        Ok(progress)
    }
}
