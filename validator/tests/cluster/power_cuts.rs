//! Tests that validators survive power cuts, simulated by shutting down each ledger's ext4 image without a flush.

use {
    crate::{VALIDATOR, problem},
    serde_json::{Value, json},
    std::{
        fs::File,
        os::{fd::AsRawFd, unix::fs::MetadataExt},
        path::PathBuf,
        process::Command,
        thread,
        time::Duration,
    },
    tandem_env::{CommitFile, exit::Failure},
    tandem_lab::harness::{Cluster, ClusterSpec, Signal, Stake},
    tandem_status::problem::ProblemKind,
    tandem_types::Slot,
    tempfile::TempDir,
};

const NAMES: [&str; 3] = ["voter-a", "voter-b", "voter-c"];

/// A mounted ext4 disk image.
struct Disk(TempDir);

impl Disk {
    fn new() -> Self {
        let disk = Self(tempfile::tempdir().unwrap());
        File::create(disk.0.path().join("image")).unwrap().set_len(1 << 30).unwrap();
        disk.run("mkdir disk && mkfs.ext4 -q image && mount -o loop image disk");
        disk
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("disk")
    }

    fn run(&self, script: &str) {
        let output = Command::new("sh").args(["-c", script]).current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }

    /// Simulates a power cut by dropping all writes that have not reached the disk image.
    fn cut_power(&self) {
        const EXT4_IOC_SHUTDOWN: libc::Ioctl = 0x8004_587d;
        const WITHOUT_JOURNAL_FLUSH: u32 = 2;
        let folder = File::open(self.path()).unwrap();
        assert_ne!(folder.metadata().unwrap().dev(), self.0.path().metadata().unwrap().dev(), "it is the image");
        // SAFETY: the call reads one u32, and the descriptor is open.
        assert_eq!(unsafe { libc::ioctl(folder.as_raw_fd(), EXT4_IOC_SHUTDOWN, &WITHOUT_JOURNAL_FLUSH) }, 0);
    }

    fn reboot(&self) {
        // Another test's mount namespace may still hold the stopped file system. A copy gets a loop device of its own.
        self.run("umount disk && cp --sparse=always image copy && mv copy image && mount -o loop image disk");
        for file in ["ledger/accounts/committed", "ledger/facts.committed"] {
            CommitFile::simulate_reboot(&self.path().join(file)).unwrap();
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _it_goes_with_the_machine = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}

/// A cluster of validators with equal stakes, each on its own disk image.
struct Machines {
    cluster: Cluster,
    disks: Vec<Disk>,
    /// The slot up to which each node's block history has been checked.
    checked: Slot,
}

impl Machines {
    fn start(spec: ClusterSpec, count: usize) -> Result<Self, Failure> {
        let with_voter = |spec: ClusterSpec, name: &&str| spec.voter(name, Stake::percent(100 / count as u64));
        let mut cluster = NAMES[..count].iter().fold(spec, with_voter).prepare()?;
        let disks = Vec::from_iter((0..count).map(|_| Disk::new()));
        for (name, disk) in NAMES.into_iter().zip(&disks) {
            let node = cluster.node_mut(name);
            node.keeps_history = true;
            disk.run(&format!("mv '{}' disk/ledger && sync -f disk", node.ledger.display()));
            std::os::unix::fs::symlink(disk.path().join("ledger"), &node.ledger).unwrap();
        }
        cluster.start_all()?;
        cluster.wait_for_finalized(8)?;
        Ok(Self { cluster, disks, checked: 0 })
    }

    /// Cuts these machines' power after a random delay, and restarts them. Returns whether the cluster finalizes blocks
    /// again. It fails if the cluster stalls and no node reports why.
    fn cut(&mut self, machines: &[usize], seed: u64) -> Result<bool, Failure> {
        thread::sleep(Duration::from_millis(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(20) % 4_000));
        let finalized = self.cluster.node(NAMES[machines[0]]).finalized_slot()?;
        machines.iter().for_each(|machine| self.cluster.signal(NAMES[*machine], Signal::STOP));
        for machine in machines {
            self.disks[*machine].cut_power();
            self.cluster.kill(NAMES[*machine]);
            self.disks[*machine].reboot();
        }
        machines.iter().try_for_each(|machine| self.cluster.start(NAMES[*machine]))?;
        let names = &NAMES[..self.disks.len()];
        let goes_on = self.cluster.until("the cluster goes on, or a node says why not", |cluster| {
            let has_moved = |name: &&str| cluster.node(*name).finalized_slot().is_ok_and(|slot| slot > finalized + 8);
            let logs_reason = |name: &&str| {
                cluster.status(*name).is_ok_and(|status| problem(&status, ProblemKind::VotedBlocksMissing).is_some())
            };
            Ok(names.iter().all(has_moved).then_some(true).or(names.iter().any(logs_reason).then_some(false)))
        })?;
        if goes_on {
            names.iter().try_for_each(|name| self.check_history(name, finalized))?;
            self.checked = finalized;
        }
        Ok(goes_on)
    }

    /// Every finalized block must be listed and readable, and each must name the one before it as its parent.
    fn check_history(&self, name: &str, finalized_before: Slot) -> Result<(), Failure> {
        let node = self.cluster.node(name);
        let slots: Vec<Slot> = node.call("getBlocks", json!([0]))?;
        assert!(slots.contains(&finalized_before), "{name} has lost the finalized slot {finalized_before}");
        for (height, pair) in (1_u64..).zip(slots.windows(2)).filter(|(_, pair)| pair[1] + 100 > self.checked) {
            let block: Value = node.call("getBlock", json!([pair[1], { "transactionDetails": "none" }]))?;
            assert_eq!((&block["parentSlot"], &block["blockHeight"]), (&json!(pair[0]), &json!(height)), "{name}");
        }
        Ok(())
    }
}

fn cut_the_only_voter(spec: ClusterSpec, seeds: std::ops::Range<u64>) -> Result<(), Failure> {
    let mut machines = Machines::start(spec, 1)?;
    for seed in seeds {
        assert!(machines.cut(&[0], seed)?, "seed {seed}");
    }
    machines.cluster.finish()
}

/// Cuts the power of single machines, and then of all. Returns whether the cluster has resumed after that.
fn cut_one_and_then_all(seeds: std::ops::Range<u64>) -> Result<bool, Failure> {
    let mut machines = Machines::start(ClusterSpec::new(VALIDATOR), 3)?;
    for seed in seeds.clone() {
        assert!(machines.cut(&[seed as usize % 3], seed)?, "seed {seed}");
    }
    let goes_on = machines.cut(&[0, 1, 2], seeds.end + 1_000)?;
    if goes_on { machines.cluster.finish().map(|()| true) } else { Ok(false) }
}

#[test]
fn the_only_voter_goes_on_after_power_cuts_and_its_history_has_no_gap_needs_root() -> Result<(), Failure> {
    cut_the_only_voter(ClusterSpec::new(VALIDATOR), 1..4)
}

#[test]
fn under_tower_bft_the_only_voter_goes_on_after_a_power_cut_needs_root() -> Result<(), Failure> {
    cut_the_only_voter(ClusterSpec::new(VALIDATOR).tower_bft(), 1..2)
}

#[test]
fn a_cluster_that_loses_all_power_goes_on_or_names_the_missing_blocks_needs_root() -> Result<(), Failure> {
    cut_one_and_then_all(1..2).map(drop)
}

/// Kills all validators when the root saved on their disks is 50 slots old, and restarts them. They must recover,
/// although their last votes are further ahead of that root than a vote normally may be.
fn kill_all_far_from_the_durable_point(spec: ClusterSpec, count: usize) -> Result<(), Failure> {
    let names = &NAMES[..count];
    let with_voter = |spec: ClusterSpec, name: &&str| spec.voter(name, Stake::percent(100 / count as u64));
    let mut cluster = names.iter().fold(spec, with_voter).start()?;
    let finalized = cluster.until("the durable point is 50 slots behind", |cluster| {
        let durable = |name: &&str| {
            let text = std::fs::read_to_string(cluster.node(*name).ledger.join("durable-root"));
            text.map_or(0, |text| text.trim().parse::<Slot>().unwrap())
        };
        let finalized = cluster.node(names[0]).finalized_slot().ok();
        Ok(finalized.filter(|finalized| names.iter().all(|name| *finalized > durable(name) + 50)))
    })?;
    names.iter().for_each(|name| cluster.kill(*name));
    names.iter().try_for_each(|name| cluster.start(*name))?;
    cluster.wait_for_finalized(finalized + 16)?;
    cluster.finish()
}

#[test]
fn the_only_voter_goes_on_after_a_kill_far_from_the_durable_point() -> Result<(), Failure> {
    kill_all_far_from_the_durable_point(ClusterSpec::new(VALIDATOR), 1)
}

mod long {
    use super::*;

    #[test]
    fn three_voters_go_on_after_a_kill_far_from_the_durable_point() -> Result<(), Failure> {
        kill_all_far_from_the_durable_point(ClusterSpec::new(VALIDATOR), 3)
    }

    #[test]
    fn under_tower_bft_the_only_voter_goes_on_after_a_kill_far_from_the_durable_point() -> Result<(), Failure> {
        kill_all_far_from_the_durable_point(ClusterSpec::new(VALIDATOR).tower_bft(), 1)
    }

    #[test]
    fn fifty_power_cuts_leave_no_gap_and_no_silent_stall_needs_root() -> Result<(), Failure> {
        cut_the_only_voter(ClusterSpec::new(VALIDATOR), 100..126)?;
        let outcomes = (0..6).map(|round| cut_one_and_then_all(200 + 3 * round..203 + 3 * round));
        let went_on = outcomes.collect::<Result<Vec<_>, _>>()?.into_iter().filter(|goes_on| *goes_on).count();
        println!(
            "26 cuts of an only voter and 18 of one of three: all went on. 6 cuts of all three: {went_on} went on"
        );
        Ok(())
    }
}
