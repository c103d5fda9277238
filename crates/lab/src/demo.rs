//! The failover demo, which performs and narrates an operator's handovers on a cluster under load.

use {
    super::{
        harness::{
            ACTIVE, active,
            cities::handover_delay,
            cluster::{Cluster, PRIMARY, SECONDARY, VOTER_A},
            process, standing_by,
        },
        interrupt,
        load::{Load, TransferCounts},
        measure::{self, Trigger},
        report::{HandoverRecord, Report},
        sampler::Sampler,
    },
    crate::args::DevArgs,
    rustix::process::Signal,
    std::time::{Duration, Instant},
    tandem_audit::Verdict,
    tandem_env::exit::{Failure, Status},
    tandem_status::HandoverReport,
};

struct Demo<'a> {
    cluster: &'a mut Cluster,
    started: Instant,
    triggers: Vec<Trigger>,
    /// How much longer a handover may take because of `--store-latency`.
    store_delay: Duration,
}

/// How long a node may take to replay, catch up and take the identity back.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(60);
/// The time that a node may take to exit after another machine has taken its identity over.
const END_TIME_MAX: Duration = Duration::from_secs(15);
/// The least time that must remain until the next leader slot for a planned handover to start, before etcd's latency.
const IDLE_TIME_MIN: Duration = Duration::from_millis(1_200);
/// How long the demo lets a machine vote and produce blocks before it hands the identity over again.
const SETTLE: Duration = Duration::from_secs(8);
/// The pause between handovers when the demo repeats them to measure their duration.
const SETTLE_SHORT: Duration = Duration::from_secs(3);
/// How long a successful demo waits at its end for the remaining test transfers to be finalized.
const FINALIZE_TIME_MAX: Duration = Duration::from_secs(150);

/// Runs the demo on a running cluster of four nodes. Failures go into the report.
pub fn play(cluster: &mut Cluster, args: &DevArgs, started: Instant) -> Report {
    let mut failures = Vec::new();
    let store_delay = handover_delay(args.store_round_trip());
    let mut demo = Demo { cluster, started, triggers: Vec::new(), store_delay };
    let sampler = Sampler::start(&demo.cluster.nodes);
    demo.print(&format!("airdrop, then {} transfers a second through JSON-RPC", args.transfers_per_second));
    let load = Load::start(demo.cluster.rpc(VOTER_A), args.transfers_per_second);
    let message = match &load {
        Ok(_) => demo.run_handovers(args.planned_handovers),
        Err(failure) => Err(Failure::failed(failure)),
    };
    if let Err(failure) = message {
        demo.print(&format!("FAILED: {failure}"));
        failures.push(failure.to_string());
    }
    let wait_max = if failures.is_empty() { FINALIZE_TIME_MAX } else { Duration::ZERO };
    let transfers = load.map(|load| demo.finish(load, wait_max)).unwrap_or_default();
    let nodes = sampler.finish();
    demo.print("auditing everything the machines released");
    let audit = demo.cluster.audit().unwrap_or_else(|failure| {
        failures.push(failure.to_string());
        Verdict::default()
    });
    let handovers = demo.measure().unwrap_or_else(|failure| {
        failures.push(failure.to_string());
        Vec::new()
    });
    Report::judge(failures, handovers, transfers, audit, nodes, started.elapsed().as_secs_f64())
}

impl Demo<'_> {
    fn run_handovers(&mut self, planned_handovers: u32) -> Result<(), Failure> {
        interrupt::pause(SETTLE)?;
        self.planned("planned", SETTLE)?;
        self.reclaim("reclaim after restart", SETTLE)?;

        self.print("kill -9 of the primary, then set-identity on the secondary");
        self.cluster.kill(PRIMARY);
        self.take_over("forced after kill -9")?;
        interrupt::pause(SETTLE)?;
        self.reclaim("reclaim after kill -9", SETTLE)?;

        self.print("SIGSTOP of the owner, set-identity on the secondary, then SIGCONT: the old owner wakes up");
        self.cluster.signal(PRIMARY, Signal::STOP);
        self.take_over("forced after SIGSTOP")?;
        interrupt::pause(SETTLE)?;
        self.cluster.signal(PRIMARY, Signal::CONT);
        self.fenced(PRIMARY)?;
        self.reclaim("reclaim after SIGSTOP", SETTLE)?;

        for round in 1..=planned_handovers {
            self.print(&format!("planned handover {round} of {planned_handovers}"));
            self.planned("planned", SETTLE_SHORT)?;
            self.reclaim("reclaim after restart", SETTLE_SHORT)?;
        }
        Ok(())
    }

    /// Moves the identity to the secondary with `wait-for-restart-window` and `set-identity`. The primary must exit.
    fn planned(&mut self, kind: &str, settle: Duration) -> Result<(), Failure> {
        self.print("on the secondary: wait-for-restart-window --identity K && set-identity K");
        let mut wait = self.cluster.command(SECONDARY);
        // The window must hold the whole handover, and a longer window is rarer.
        let idle_minutes = (IDLE_TIME_MIN + self.store_delay).as_secs_f64() / 60.0;
        let timeout = Duration::from_secs(60) + 20 * self.store_delay;
        wait.args(["wait-for-restart-window", "--min-idle-time", &format!("{idle_minutes:.3}")]);
        wait.args(["--timeout", &timeout.as_secs().to_string(), "--identity"]);
        wait.arg(self.cluster.keys.join("validator-keypair.json"));
        process::output(wait, timeout + Duration::from_secs(30))?;
        self.take_over(kind)?;
        self.fenced(PRIMARY)?;
        interrupt::pause(settle)
    }

    /// Runs `set-identity` on the secondary, and records the handover.
    fn take_over(&mut self, kind: &str) -> Result<(), Failure> {
        let started = Instant::now();
        let report = self.cluster.take_over(SECONDARY)?;
        let command_ms = started.elapsed().as_secs_f64() * 1e3;
        self.note(kind, PRIMARY, SECONDARY, Some(command_ms), report);
        Ok(())
    }

    /// Restarts the primary, which takes the identity back. The secondary then exits and is restarted as a standby.
    fn reclaim(&mut self, kind: &str, settle: Duration) -> Result<(), Failure> {
        self.print("the primary is restarted: it catches up and reclaims; the secondary ends");
        self.cluster.start(PRIMARY)?;
        let status =
            self.cluster.wait_for(PRIMARY, "reclaimed its identity", CATCH_UP_TIME_MAX + self.store_delay, active)?;
        let report = status.last_handover.filter(|report| report.role == ACTIVE);
        let report = report.ok_or_else(|| Failure::failed("the primary is ACTIVE but reports no takeover"))?;
        self.note(kind, SECONDARY, PRIMARY, None, report);
        self.fenced(SECONDARY)?;
        self.print("the secondary is restarted under its own identity");
        self.cluster.start(SECONDARY)?;
        self.cluster.wait_for(SECONDARY, "caught up", CATCH_UP_TIME_MAX, standing_by)?;
        interrupt::pause(settle)
    }

    fn note(&mut self, kind: &str, from: usize, to: usize, command_ms: Option<f64>, report: HandoverReport) {
        let name = &self.cluster.nodes[to].name;
        self.print(&format!("  {name} is ACTIVE in {:.1} ms, term {}", report.ms, report.term.unwrap_or_default()));
        self.triggers.push(Trigger { kind: kind.to_owned(), from, to, command_ms, report });
    }

    /// Waits for the exit of a node that has lost the identity.
    fn fenced(&mut self, index: usize) -> Result<(), Failure> {
        self.cluster.gone(index, &[Status::Fenced], END_TIME_MAX + self.store_delay)?;
        self.print(&format!("  {} ended: it is fenced", self.cluster.nodes[index].name));
        Ok(())
    }

    fn finish(&self, load: Load, wait_max: Duration) -> TransferCounts {
        self.print("waiting until every transfer is finalized");
        load.finish(wait_max, |counts, pending| {
            self.print(&format!("  {} sent, {} finalized, {pending} on their way", counts.sent, counts.finalized));
        })
    }

    fn measure(&self) -> Result<Vec<HandoverRecord>, Failure> {
        measure::handovers(self.cluster, &self.triggers)
    }

    fn print(&self, what: &str) {
        println!("[{:>5.1} s] {what}", self.started.elapsed().as_secs_f64());
    }
}
