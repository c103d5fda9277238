//! Parses the file names of snapshot archives, and finds archives in a folder (agave-snapshots-4.4.0/src/paths.rs).

use {
    crate::SnapshotError,
    std::{
        fmt, fs, io,
        path::{Path, PathBuf},
        str::FromStr,
    },
    tandem_types::{Hash, Slot},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(alias = "SnapshotArchiveInfo")]
pub struct ArchiveName {
    pub kind: Kind,
    pub slot: Slot,
    /// The checksum of the bank's lattice hash.
    pub hash: Hash,
    pub compression: Compression,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Full,
    /// An archive of the changes since the full snapshot of slot `base`.
    Incremental {
        base: Slot,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compression {
    Zstd,
    Lz4,
}

impl ArchiveName {
    /// Returns the base slot of an incremental snapshot, or `None` for a full one.
    pub fn base(&self) -> Option<Slot> {
        match self.kind {
            Kind::Full => None,
            Kind::Incremental { base } => Some(base),
        }
    }

    /// Parses the file name of `path`. Fails if it is not that of a snapshot archive.
    pub fn of(path: &Path) -> Result<Self, SnapshotError> {
        path.file_name()
            .and_then(|name| name.to_str())
            .and_then(Self::parse)
            .ok_or_else(|| SnapshotError::Name(path.to_owned()))
    }

    fn parse(name: &str) -> Option<Self> {
        let (rest, compression) = match (name.strip_suffix(".tar.zst"), name.strip_suffix(".tar.lz4")) {
            (Some(rest), _) => (rest, Compression::Zstd),
            (None, Some(rest)) => (rest, Compression::Lz4),
            (None, None) => return None,
        };
        let (kind, rest) = match rest.strip_prefix("incremental-snapshot-") {
            Some(rest) => {
                let (base, rest) = rest.split_once('-')?;
                (Kind::Incremental { base: parse_slot(base)? }, rest)
            }
            None => (Kind::Full, rest.strip_prefix("snapshot-")?),
        };
        let (slot, hash) = rest.split_once('-')?;
        let (slot, hash) = (parse_slot(slot)?, Hash::from_str(hash).ok()?);
        let is_ordered = match kind {
            Kind::Full => true,
            Kind::Incremental { base } => base < slot,
        };
        is_ordered.then_some(Self { kind, slot, hash, compression })
    }
}

impl fmt::Display for ArchiveName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extension = match self.compression {
            Compression::Zstd => "tar.zst",
            Compression::Lz4 => "tar.lz4",
        };
        match self.kind {
            Kind::Full => write!(f, "snapshot-{}-{}.{extension}", self.slot, self.hash),
            Kind::Incremental { base } => {
                write!(f, "incremental-snapshot-{base}-{}-{}.{extension}", self.slot, self.hash)
            }
        }
    }
}

/// Returns the full archive and optional incremental one in `folder` that reach the highest slot. The newer full
/// archive wins a tie. Other files are ignored.
pub fn find_newest(folder: &Path) -> Result<Option<(PathBuf, Option<PathBuf>)>, SnapshotError> {
    find_newest_upto(folder, Slot::MAX)
}

/// Works like `find_newest`, but ignores archives after `slot`.
pub fn find_newest_upto(folder: &Path, slot: Slot) -> Result<Option<(PathBuf, Option<PathBuf>)>, SnapshotError> {
    let mut archives = archives(folder)?;
    archives.retain(|(name, _)| name.slot <= slot);
    let newest_increment = |full: Slot| {
        archives
            .iter()
            .filter(|(name, _)| name.kind == Kind::Incremental { base: full })
            .max_by_key(|(name, _)| name.slot)
    };
    let newest = archives
        .iter()
        .filter(|(name, _)| name.kind == Kind::Full)
        .map(|(name, path)| (name.slot, path, newest_increment(name.slot)))
        .max_by_key(|(slot, _, increment)| (increment.map_or(*slot, |(name, _)| name.slot), *slot));
    Ok(newest.map(|(_, full, increment)| (full.clone(), increment.map(|(_, path)| path.clone()))))
}

/// Returns each full snapshot in `folder`, alone and with each of its incremental ones, newest first.
pub fn find_states(folder: &Path) -> Result<Vec<(PathBuf, Option<PathBuf>)>, SnapshotError> {
    let archives = archives(folder)?;
    let mut states = Vec::new();
    for (full, path) in archives.iter().filter(|(name, _)| name.kind == Kind::Full) {
        let increments = archives.iter().filter(|(name, _)| name.kind == Kind::Incremental { base: full.slot });
        states.extend(increments.map(|(name, increment)| ((name.slot, full.slot), path, Some(increment))));
        states.push(((full.slot, full.slot), path, None));
    }
    states.sort_by(|one, other| other.cmp(one));
    Ok(states.into_iter().map(|(_, full, increment)| (full.clone(), increment.cloned())).collect())
}

/// Returns the newest incremental snapshot above `root` with a base at or below `root`. Its full one need not exist.
pub fn find_increment(folder: &Path, root: Slot) -> Result<Option<(ArchiveName, PathBuf)>, SnapshotError> {
    let fits = |name: &ArchiveName| name.base().is_some_and(|base| base <= root) && name.slot > root;
    Ok(archives(folder)?.into_iter().filter(|(name, _)| fits(name)).max_by_key(|(name, _)| (name.slot, name.base())))
}

/// Returns the highest full snapshot and its highest incremental one, which a node offers to its peers
/// (agave-snapshots-4.4.0/src/paths.rs: `get_highest_full_snapshot_archive_info`).
pub fn find_highest(folder: &Path) -> Result<Option<(ArchiveName, Option<ArchiveName>)>, SnapshotError> {
    let archives = archives(folder)?;
    let highest =
        |kind| archives.iter().map(|(name, _)| *name).filter(|name| name.kind == kind).max_by_key(|name| name.slot);
    Ok(highest(Kind::Full).map(|full| (full, highest(Kind::Incremental { base: full.slot }))))
}

/// Returns where a snapshot archive is: at `path`, or else in the `incremental` or `remote` folder next to it.
pub fn locate(path: &Path) -> PathBuf {
    let name = ArchiveName::of(path).ok().filter(|_| !path.exists());
    let elsewhere =
        name.map(|name| [INCREMENTAL, REMOTE].map(|inner| path.with_file_name(inner).join(name.to_string())));
    elsewhere.into_iter().flatten().find(|other| other.exists()).unwrap_or_else(|| path.to_owned())
}

/// Creates the symlink `folder/incremental` to `target`, so that incremental archives are written and found there.
/// Without a target, or if it is `folder` itself, an earlier symlink is removed.
pub fn link_incremental_folder(folder: &Path, target: Option<&Path>) -> io::Result<()> {
    let link = folder.join(INCREMENTAL);
    if link.is_symlink() && target.is_none_or(|target| std::path::absolute(target).is_ok_and(|target| target != link)) {
        fs::remove_file(&link)?;
    }
    let Some(target) = target else { return Ok(()) };
    [folder, target].into_iter().try_for_each(fs::create_dir_all)?;
    let target = target.canonicalize()?;
    if [folder, &link].iter().any(|place| place.canonicalize().is_ok_and(|place| place == target)) {
        return Ok(());
    }
    std::os::unix::fs::symlink(target, link)
}

fn archives(folder: &Path) -> Result<Vec<(ArchiveName, PathBuf)>, SnapshotError> {
    list(folder).map_err(|source| SnapshotError::Read { path: folder.to_owned(), source })
}

/// Lists the archives in `folder` and in its subfolders. An archive that is in several is listed once.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<(ArchiveName, PathBuf)>> {
    let named = |path: PathBuf| Some((ArchiveName::of(&path).ok()?, path));
    let mut archives = Vec::new();
    for entry in fs::read_dir(folder)? {
        archives.extend(named(entry?.path()));
    }
    let inner =
        [INCREMENTAL, REMOTE].into_iter().flat_map(|inner| fs::read_dir(folder.join(inner))).flatten().flatten();
    let only_there = inner.filter(|entry| locate(&folder.join(entry.file_name())) == entry.path());
    archives.extend(only_there.filter_map(|entry| named(entry.path())));
    Ok(archives)
}

/// Agave keeps the archives that it has downloaded in this subfolder.
const REMOTE: &str = "remote";
/// Incremental archives are written into this subfolder, if it exists.
pub(crate) const INCREMENTAL: &str = "incremental";

/// Parses a slot in canonical form only, so that `+5` and `05` are not other names for slot 5.
fn parse_slot(text: &str) -> Option<Slot> {
    let slot: Slot = text.parse().ok()?;
    (slot.to_string() == text).then_some(slot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incremental_archives_are_found_in_their_own_folder_while_it_is_linked() {
        let [folder, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let name = format!("incremental-snapshot-10-12-{}.tar.zst", Hash::new_from_array([7; 32]));
        fs::write(folder.path().join(full(10)), "").unwrap();
        fs::write(other.path().join(&name), "").unwrap();
        for (target, slot) in
            [(Some(other.path()), Some(12)), (Some(other.path()), Some(12)), (Some(folder.path()), None)]
        {
            link_incremental_folder(folder.path(), target).unwrap();
            assert_eq!(find_highest(folder.path()).unwrap().unwrap().1.map(|name| name.slot), slot);
            assert_eq!(locate(&folder.path().join(&name)).exists(), slot.is_some());
        }
    }

    fn full(slot: Slot) -> String {
        format!("snapshot-{slot}-{}.tar.zst", Hash::new_from_array([7; 32]))
    }

    fn increment(base: Slot, slot: Slot) -> String {
        format!("incremental-snapshot-{base}-{slot}-{}.tar.lz4", Hash::new_from_array([8; 32]))
    }

    #[test]
    fn names_come_back_as_they_were() {
        for name in [full(0), full(123), increment(100, 150)] {
            assert_eq!(ArchiveName::parse(&name).unwrap().to_string(), name);
        }
    }

    #[test]
    fn other_names_are_refused() {
        let hash = Hash::new_from_array([7; 32]);
        for name in [
            "snapshot-1.tar.zst".into(),
            format!("snapshot-+1-{hash}.tar.zst"),
            format!("snapshot-01-{hash}.tar.zst"),
            format!("snapshot-1-{hash}.tar.bz2"),
            format!("snapshot-1-{hash}x.tar.zst"),
            format!("tmp-snapshot-1-{hash}.tar.zst"),
            increment(150, 150),
        ] {
            assert_eq!(ArchiveName::parse(&name), None, "{name}");
        }
    }

    #[test]
    fn archives_that_agave_has_downloaded_are_found() {
        let folder = tempfile::tempdir().unwrap();
        let (own, remote) = (folder.path(), folder.path().join("remote"));
        fs::create_dir(&remote).unwrap();
        let (base, newer) = (remote.join(full(100)), own.join(increment(100, 120)));
        for path in [&base, &newer, &remote.join(increment(100, 120)), &remote.join("genesis.tar.bz2")] {
            fs::write(path, b"").unwrap();
        }
        assert_eq!(find_states(own).unwrap(), [(base.clone(), Some(newer.clone())), (base.clone(), None)]);
        assert_eq!([locate(&own.join(full(100))), locate(&newer)], [base, newer]);
        for missing in [own.join(full(7)), own.join("genesis.tar.bz2")] {
            assert_eq!(locate(&missing), missing);
        }
    }

    #[test]
    fn the_newest_state_wins() {
        let check_upto = |names: &[String], upto: Slot, wanted: Option<(String, Option<String>)>| {
            let folder = tempfile::tempdir().unwrap();
            names.iter().for_each(|name| fs::write(folder.path().join(name), b"").unwrap());
            let found = find_newest_upto(folder.path(), upto).unwrap();
            let text = |path: PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
            assert_eq!(found.map(|(full, increment)| (text(full), increment.map(text))), wanted, "{names:?}");
        };
        let check = |names: &[String], wanted| check_upto(names, Slot::MAX, wanted);
        check(&["notes.txt".into(), increment(100, 200)], None);
        check(&[full(100), full(90), increment(90, 99)], Some((full(100), None)));
        check(&[full(100), full(90), increment(90, 101)], Some((full(90), Some(increment(90, 101)))));
        check(&[full(100), increment(100, 120), increment(100, 110)], Some((full(100), Some(increment(100, 120)))));
        check(&[full(100), full(90), increment(90, 100)], Some((full(100), None)));
        let folder = tempfile::tempdir().unwrap();
        for name in [full(100), full(90), increment(90, 101), increment(90, 95)] {
            fs::write(folder.path().join(name), b"").unwrap();
        }
        let slot = |path: &PathBuf| ArchiveName::of(path).unwrap().slot;
        let states = find_states(folder.path()).unwrap();
        let slots: Vec<_> = states.iter().map(|(full, increment)| (slot(full), increment.as_ref().map(slot))).collect();
        assert_eq!(slots, [(90, Some(101)), (100, None), (90, Some(95)), (90, None)]);
        assert_eq!(find_newest(folder.path()).unwrap().as_ref(), states.first());
        let several = [full(100), full(90), increment(90, 95), increment(90, 99)];
        check_upto(&several, 98, Some((full(90), Some(increment(90, 95)))));
        check_upto(&several, 89, None);
    }
}
