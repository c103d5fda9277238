//! Cuts the power at every step of the file store, over several runs in a row. The simulated disk keeps any part of the
//! unsynced data: some directory entries, half of a file, or zeros. Every recorded vote must survive, and the store
//! must open again if the disk honors syncs.

use {
    crate::{
        file::{Disk, FileKv},
        store::{VoteStore, VoteStoreConfig},
        testing::{TestSigner, request, vote, vote_account},
    },
    std::{
        collections::{BTreeMap, HashSet},
        io,
        path::{Path, PathBuf},
        sync::{Arc, Mutex, MutexGuard, PoisonError},
        time::{Duration, Instant},
    },
    tandem_fence::{
        client::{Limits, RetryClock},
        records::Nonce,
        tower::{StoredTower, TowerSigner},
    },
    tandem_types::{Hash, InstanceId, Slot, Term, UnixMillis},
};

/// The simulated disk's durable data, and the changes that are only in the kernel's cache.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
struct DiskState {
    names: BTreeMap<PathBuf, Inode>,
    /// The unsynced changes of directory entries. Any subset of them may survive a power cut.
    changes: Vec<Change>,
    files: Vec<Content>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Inode {
    Folder,
    /// A file, given by its index in `files`.
    File(usize),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Change {
    /// The old path, if the change is a rename.
    from: Option<PathBuf>,
    to: PathBuf,
    thing: Inode,
    /// Whether a sync of this change has failed. The kernel reports that once, and later syncs skip the change.
    is_lost: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
struct Content {
    kept: Vec<u8>,
    cached: Vec<u8>,
    is_lost: bool,
}

impl DiskState {
    fn now(&self) -> BTreeMap<PathBuf, Inode> {
        let mut names = self.names.clone();
        self.changes.iter().for_each(|change| change.apply(&mut names));
        names
    }

    fn file(&self, path: &Path) -> Option<usize> {
        match self.now().get(path) {
            Some(Inode::File(at)) => Some(*at),
            Some(Inode::Folder) | None => None,
        }
    }

    fn change(&mut self, from: Option<&Path>, to: &Path, thing: Inode) {
        self.changes.push(Change { from: from.map(Path::to_owned), to: to.to_owned(), thing, is_lost: false });
        if self.changes.len() > UNSYNCED_MAX {
            self.changes.remove(0).apply(&mut self.names);
        }
    }

    /// Returns every state that the disk may be in after a power cut.
    fn after_power_cut(&self) -> HashSet<DiskState> {
        let mut found = HashSet::new();
        for kept in 0u32..1 << self.changes.len() {
            let mut names = self.names.clone();
            let changes = self.changes.iter().enumerate();
            changes.filter(|(at, _)| kept & (1 << at) != 0).for_each(|(_, change)| change.apply(&mut names));
            // The contents of a folder are lost with its directory entry.
            let all = names.clone();
            names.retain(|path, _| {
                path.ancestors().skip(1).all(|above| above == Path::new("/") || all.contains_key(above))
            });
            let mut open = vec![DiskState { names: BTreeMap::new(), changes: Vec::new(), files: Vec::new() }];
            for (path, thing) in names {
                let contents = match thing {
                    Inode::Folder => vec![None],
                    Inode::File(at) => self.files[at].after_power_cut().into_iter().map(Some).collect(),
                };
                let with = |platter: DiskState| {
                    contents.iter().map(|content| platter.with(&path, content.as_ref())).collect::<Vec<_>>()
                };
                open = open.into_iter().flat_map(with).collect();
            }
            found.extend(open);
        }
        found
    }

    fn with(&self, path: &Path, content: Option<&Vec<u8>>) -> Self {
        let mut next = self.clone();
        let thing = content.map_or(Inode::Folder, |content| {
            next.files.push(Content { kept: content.clone(), cached: content.clone(), is_lost: false });
            Inode::File(next.files.len() - 1)
        });
        next.names.insert(path.to_owned(), thing);
        next
    }
}

impl Change {
    fn apply(&self, names: &mut BTreeMap<PathBuf, Inode>) {
        if let Some(from) = &self.from {
            names.remove(from);
        }
        names.insert(self.to.clone(), self.thing);
    }
}

impl Content {
    fn after_power_cut(&self) -> Vec<Vec<u8>> {
        let Self { kept, cached, .. } = self;
        if kept == cached {
            return vec![kept.clone()];
        }
        let mut zeros = cached.clone();
        let half = cached.len() / 2;
        zeros[half..].fill(0);
        vec![kept.clone(), Vec::new(), cached[..half].to_vec(), zeros, cached.clone()]
    }
}

/// Whether the simulated disk honors fsync. The modes that ignore it prove that the test can detect data loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SyncMode {
    Honest,
    IgnoresSyncOfFiles,
    IgnoresSyncOfFolders,
}

#[derive(Clone)]
struct ModelDisk(Arc<Mutex<Machine>>);

struct Machine {
    platter: DiskState,
    disks: SyncMode,
    steps: usize,
    /// The number of the disk operation before which the power fails or the process is killed.
    ends_at: usize,
    /// The number of the disk operation that returns an I/O error while the machine keeps running.
    fails_at: Option<usize>,
}

impl Machine {
    /// Counts a disk operation and returns whether it must fail. Returns an error if the power is off.
    fn step(&mut self) -> io::Result<bool> {
        if self.is_off() {
            return Err(io::Error::other("the power is off"));
        }
        self.steps += 1;
        Ok(self.fails_at == Some(self.steps - 1))
    }

    fn is_off(&self) -> bool {
        self.steps >= self.ends_at
    }
}

fn broken() -> io::Result<()> {
    Err(io::Error::other("input/output error"))
}

impl ModelDisk {
    fn machine(&self) -> MutexGuard<'_, Machine> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Disk for ModelDisk {
    fn make_folder(&mut self, folder: &Path) -> io::Result<()> {
        let mut machine = self.machine();
        let now = machine.platter.now();
        let mut missing: Vec<&Path> = folder.ancestors().filter(|path| path.parent().is_some()).collect();
        missing.retain(|path| !now.contains_key(*path));
        for path in missing.into_iter().rev() {
            if machine.step()? {
                return broken();
            }
            machine.platter.change(None, path, Inode::Folder);
        }
        Ok(())
    }

    fn enter(&mut self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn read(&mut self, path: &Path) -> io::Result<Vec<u8>> {
        let machine = self.machine();
        let at = machine.platter.file(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(machine.platter.files[at].cached.clone())
    }

    fn write(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut machine = self.machine();
        let fails = machine.step()?;
        let at = machine.platter.file(path).unwrap_or_else(|| {
            machine.platter.files.push(Content::default());
            let new = machine.platter.files.len() - 1;
            machine.platter.change(None, path, Inode::File(new));
            new
        });
        let written = if fails { &bytes[..bytes.len() / 3] } else { bytes };
        let file = &mut machine.platter.files[at];
        (file.cached, file.is_lost) = (written.to_vec(), false);
        if fails { broken() } else { Ok(()) }
    }

    fn sync_file(&mut self, path: &Path) -> io::Result<()> {
        let mut machine = self.machine();
        let fails = machine.step()?;
        let at = machine.platter.file(path).ok_or(io::ErrorKind::NotFound)?;
        let is_honest = machine.disks != SyncMode::IgnoresSyncOfFiles;
        let file = &mut machine.platter.files[at];
        if fails {
            file.is_lost = true;
            return broken();
        }
        if is_honest && !file.is_lost {
            file.kept = file.cached.clone();
        }
        Ok(())
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let mut machine = self.machine();
        if machine.step()? {
            return broken();
        }
        let thing = *machine.platter.now().get(from).ok_or(io::ErrorKind::NotFound)?;
        machine.platter.change(Some(from), to, thing);
        Ok(())
    }

    fn sync_folder(&mut self, folder: &Path) -> io::Result<()> {
        let mut machine = self.machine();
        let fails = machine.step()?;
        if machine.disks == SyncMode::IgnoresSyncOfFolders {
            return Ok(());
        }
        let platter = &mut machine.platter;
        for mut change in std::mem::take(&mut platter.changes) {
            let is_here = change.to.parent() == Some(folder);
            change.is_lost |= is_here && fails;
            match is_here && !change.is_lost {
                true => change.apply(&mut platter.names),
                false => platter.changes.push(change),
            }
        }
        if fails { broken() } else { Ok(()) }
    }
}

/// The newest term, vote and leader slot that the store has confirmed, which must survive any crash.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
struct ConfirmedState {
    term: Term,
    vote: Option<Slot>,
    leader_slot: Slot,
}

/// Runs one process that opens the vote store, checks for losses, claims the identity, votes, leads and releases.
fn live(disk: &ModelDisk, life: u8, given: &mut ConfirmedState) -> Result<(), String> {
    let kv = match FileKv::open_on(Box::new(disk.clone()), FOLDER.into(), life.into()) {
        Ok(kv) => kv,
        Err(_) if disk.machine().is_off() || disk.machine().fails_at.is_some() => return Ok(()),
        Err(error) => return Err(format!("refused: {error}")),
    };
    let signer = TestSigner::new();
    let opening = VoteStoreConfig {
        genesis_hash: Hash::default(),
        identity: signer.identity(),
        vote_account: Some(vote_account()),
        instance: InstanceId([life; 16]),
        limits: Limits { call_deadline: Duration::from_millis(1), write_timeout: Duration::from_millis(12) },
    };
    let mut store = VoteStore::open(Box::new(kv), Box::new(CountingClock(u64::from(life) << 32)), opening);
    let found = store.read().map_err(|error| format!("refused: {error}"))?;
    let term = found.owner.as_ref().map_or(Term(0), |owner| owner.term);
    let last_vote = found.tower.as_ref().and_then(StoredTower::last_slot);
    let watermark = found.window.map_or(0, |window| window.watermark);
    if term < given.term || last_vote < given.vote || watermark < given.leader_slot {
        return Err(format!("forgot: {given:?} was given out, and {term:?}, {last_vote:?}, {watermark} is there"));
    }
    let Ok(claim) = store.claim(request(&found)) else { return Ok(()) };
    given.term = claim.term;
    for _ in 0..2 {
        let tower = store.tower().map(|tower| tower.tower().clone()).unwrap_or_default();
        if let Ok(recorded) = store.record(vote(&tower, tower.last_slot().unwrap_or(0) + 1, life), &signer) {
            given.vote = Some(recorded.decision().slot);
        }
        if let Ok(claim) = store.claim_leader_slot(store.watermark().unwrap_or(0) + 1) {
            given.leader_slot = claim.slot();
        }
    }
    let _given_back_or_not = store.release(UnixMillis(1));
    Ok(())
}

/// Simulates `lives` validator processes in a row, starting each from every disk state that a crash of the previous one
/// can leave. Returns the number of simulated processes and the errors found.
fn explore(disks: SyncMode, lives: u8, with_errors: bool) -> (usize, HashSet<String>) {
    let (mut played, mut wrong) = (0, HashSet::new());
    let mut begin = HashSet::from([(DiskState::default(), ConfirmedState::default())]);
    for life in 1..=lives {
        let mut next = HashSet::new();
        for (platter, given) in begin {
            let mut play = |ends_at, fails_at| {
                let machine = Machine { platter: platter.clone(), disks, steps: 0, ends_at, fails_at };
                let disk = ModelDisk(Arc::new(Mutex::new(machine)));
                let mut given = given.clone();
                played += 1;
                wrong.extend(live(&disk, life, &mut given).err());
                let machine = disk.machine();
                let after = machine.platter.after_power_cut();
                next.extend(after.into_iter().map(|platter| (platter, given.clone())));
                // If only the process has died, the kernel's cache survives.
                next.insert((machine.platter.clone(), given));
                machine.steps
            };
            let steps = play(usize::MAX, None);
            for end in 0..steps {
                play(end, None);
                if with_errors {
                    (0..end).for_each(|fails| _ = play(end, Some(fails)));
                }
            }
        }
        begin = next;
    }
    (played, wrong)
}

fn explored(disks: SyncMode, lives: u8, with_errors: bool) -> HashSet<String> {
    let began = Instant::now();
    let (played, wrong) = explore(disks, lives, with_errors);
    println!("{played} lives in {:.1} s", began.elapsed().as_secs_f32());
    wrong
}

#[test]
fn no_power_cut_loses_a_recorded_vote() {
    assert_eq!(explored(SyncMode::Honest, 3, false), HashSet::new());
}

#[test]
fn no_failed_step_before_a_power_cut_does_either() {
    assert_eq!(explored(SyncMode::Honest, 2, true), HashSet::new());
}

#[test]
fn a_disk_that_ignores_syncs_is_noticed() {
    let wrong = explored(SyncMode::IgnoresSyncOfFolders, 2, false);
    assert!(!wrong.is_empty() && wrong.iter().all(|wrong| wrong.starts_with("forgot")), "{wrong:?}");
    // A partly written file is detected, and the operator is told to recover.
    let wrong = explored(SyncMode::IgnoresSyncOfFiles, 2, false);
    assert!(wrong.iter().any(|wrong| wrong.starts_with("refused") && wrong.contains("failover recover")), "{wrong:?}");
}

struct CountingClock(u64);

impl RetryClock for CountingClock {
    fn now(&mut self) -> Duration {
        Duration::from_millis(self.0 & 0xffff)
    }

    fn pause(&mut self, span: Duration) {
        self.0 += u64::try_from(span.as_millis()).unwrap_or(1);
    }

    fn nonce(&mut self) -> Nonce {
        self.0 += 1 << 16;
        Nonce(self.0 >> 16)
    }
}

/// The most directory changes that the simulated disk leaves unsynced. Older ones become durable without an fsync.
const UNSYNCED_MAX: usize = 6;

const FOLDER: &str = "/var/ledger/tower";
