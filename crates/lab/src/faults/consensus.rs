//! The fault scenarios that test a whole Alpenglow cluster instead of a failover pair. In some, agave and Tandem nodes
//! face a Byzantine validator. In the others, four Tandem nodes with equal stakes start or restart a cluster.

mod agreement;
mod leader;
mod mixed;
mod small_stakes;
mod voter;

use {
    super::{round::Round, table::Row},
    crate::{args::FaultTestsArgs, harness::agave::Agave, interrupt},
    mixed::MixedCluster,
    small_stakes::SmallStakes,
    std::{
        fs,
        path::{Path, PathBuf},
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
};

pub(super) struct Scenario {
    pub name: &'static str,
    pub what: &'static str,
    run: Run,
}

/// How a consensus scenario runs one round. The function in `BesideAgave` gets the round's index, to vary the fault.
#[derive(Clone, Copy)]
enum Run {
    BesideAgave(fn(&mut MixedCluster, usize) -> Result<Outcome, Failure>),
    ColdStart,
    FullRestart,
}

/// The result of a round in which the cluster stayed live.
struct Outcome {
    /// The time from the fault until every node had finalized a later block.
    took: Duration,
    evidence: String,
}

pub(super) const SCENARIOS: [Scenario; 6] = [
    Scenario {
        name: "duplicate-block",
        what: "a leader sends one version of a block to agave and another to Tandem; each version wins once",
        run: Run::BesideAgave(leader::duplicate_block),
    },
    Scenario {
        name: "partial-block",
        what: "a leader stops in the middle of a block, beside agave",
        run: Run::BesideAgave(leader::partial_block),
    },
    Scenario {
        name: "future-votes",
        what: "19 % of the stake votes for slots in the far future, beside agave",
        run: Run::BesideAgave(voter::future_votes),
    },
    Scenario {
        name: "double-votes",
        what: "19 % of the stake votes both ways, also for two versions of its own block, beside agave",
        run: Run::BesideAgave(voter::double_votes),
    },
    Scenario {
        name: "cold-start",
        what: "four Tandem nodes with a quarter of the stake each start a new cluster",
        run: Run::ColdStart,
    },
    Scenario {
        name: "full-restart",
        what: "four Tandem nodes with a quarter of the stake each are all stopped and started again",
        run: Run::FullRestart,
    },
];

/// Runs the chosen consensus scenarios and appends their results to `rows`, even partial ones after an error.
pub(super) fn play(args: &FaultTestsArgs, folder: &Path, rows: &mut Vec<Row>, started: Instant) -> Result<(), Failure> {
    let is_chosen = |scenario: &&Scenario| args.only.is_empty() || args.only.iter().any(|name| name == scenario.name);
    let (beside_agave, alone): (Vec<_>, Vec<_>) =
        SCENARIOS.iter().filter(is_chosen).partition(|scenario| matches!(scenario.run, Run::BesideAgave(_)));
    let mut clusters = Clusters { folder, made: 0, mixed: None, small: None };
    for group in [beside_agave, alone] {
        let mut played = Vec::new();
        for scenario in group {
            let mut row = Row::named(scenario.name, scenario.what, "one finalized chain".to_owned());
            row.skipped = skip_reason(scenario, args).map(str::to_owned);
            row.skipped.iter().for_each(|reason| println!("SKIPPED {}: {reason}", scenario.name));
            played.push((scenario, row, Vec::new()));
        }
        // The scenarios take turns, so that each meets both a young cluster and one that has been through the others.
        let ended = (1..=args.rounds).try_for_each(|number| {
            for (scenario, row, rounds) in played.iter_mut().filter(|(_, row, _)| row.skipped.is_none() && row.safe) {
                println!("[{:>5.0} s] {} {number} of {}", started.elapsed().as_secs_f64(), scenario.name, args.rounds);
                rounds.extend(clusters.play_round(scenario.run, row)?);
                row.close(rounds);
            }
            Ok::<_, Failure>(())
        });
        (clusters.mixed, clusters.small) = (None, None);
        rows.extend(played.into_iter().map(|(_, row, _)| row).filter(|row| row.rounds > 0 || row.skipped.is_some()));
        ended?;
    }
    Ok(())
}

fn skip_reason(scenario: &Scenario, args: &FaultTestsArgs) -> Option<&'static str> {
    if args.tower_bft {
        return Some("it needs Alpenglow");
    }
    let lacks_agave = matches!(scenario.run, Run::BesideAgave(_)) && Agave::find().is_err();
    lacks_agave.then_some("$TANDEM_PEER names no agave")
}

/// The test clusters, each of which is reused until a round of a scenario fails on it.
struct Clusters<'a> {
    folder: &'a Path,
    made: u32,
    mixed: Option<MixedCluster>,
    small: Option<SmallStakes>,
}

impl Clusters<'_> {
    fn play_round(&mut self, run: Run, row: &mut Row) -> Result<Option<Round>, Failure> {
        let outcome = self.run(run, row.rounds as usize);
        interrupt::check()?;
        row.rounds += 1;
        let judged = match (&mut self.mixed, &mut self.small) {
            (Some(mixed), _) => mixed.agreement.judge(&mixed.peer.cluster, row),
            (None, Some(small)) => small.agreement.judge(&small.cluster, row),
            (None, None) => Ok(()),
        };
        let outcome = outcome.and_then(|outcome| judged.map(|()| outcome));
        if outcome.is_err() || !row.safe {
            (self.mixed, self.small) = (None, None);
        }
        match outcome {
            Ok(Outcome { took, evidence }) => {
                println!("  {evidence}");
                row.live += 1;
                row.evidence.push(evidence);
                Ok(Some(Round { ms: took.as_secs_f64() * 1e3, ..Round::default() }))
            }
            Err(failure) => {
                println!("  FAILED: {failure}");
                row.failures.push(format!("round {}: {failure}", row.rounds));
                Ok(None)
            }
        }
    }

    fn run(&mut self, run: Run, round: usize) -> Result<Outcome, Failure> {
        match (run, &mut self.mixed, &mut self.small) {
            (Run::BesideAgave(play), Some(mixed), _) => play(mixed, round),
            (Run::BesideAgave(play), None, _) => {
                let path = self.new_folder()?;
                play(self.mixed.insert(MixedCluster::start(path)?), round)
            }
            (Run::ColdStart, ..) => {
                self.small = None;
                let path = self.new_folder()?;
                self.small.insert(SmallStakes::prepare(path)?).cold_start(round)
            }
            (Run::FullRestart, _, Some(small)) => small.full_restart(round),
            (Run::FullRestart, _, None) => self.run(Run::ColdStart, round).and_then(|_| self.run(run, round)),
        }
    }

    fn new_folder(&mut self) -> Result<PathBuf, Failure> {
        self.made += 1;
        let path = self.folder.join(format!("cluster{}", self.made));
        fs::create_dir_all(&path).map_err(Failure::failed)?;
        Ok(path)
    }
}

/// The time in which a cluster must make progress to count as live. It allows several standstill timeouts of 10 s.
const LIVE_WITHIN: Duration = Duration::from_secs(60);
