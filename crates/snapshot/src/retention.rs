//! Removes old snapshot archives (solana-runtime-4.4.0/src/snapshot_utils.rs: `purge_old_snapshot_archives`).

use {
    crate::{ArchiveName, Kind},
    std::{
        collections::BTreeMap,
        fs, io,
        num::NonZeroUsize,
        path::{Path, PathBuf},
    },
    tandem_types::Slot,
};

/// The numbers of newest full and incremental archives to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub full_max: NonZeroUsize,
    /// How many incremental archives to keep on top of the newest full archive. Older full archives keep one each.
    pub incremental_max: NonZeroUsize,
}

impl Retention {
    /// Removes the surplus archives from `folder`, and returns their paths. It ignores archives after slot `newest`.
    pub fn apply(self, folder: &Path, newest: Slot) -> io::Result<Vec<PathBuf>> {
        let archives = crate::name::list(folder)?.into_iter();
        let removed = self.surplus(archives.filter(|(name, _)| name.slot <= newest).collect());
        removed.iter().try_for_each(fs::remove_file)?;
        Ok(removed)
    }

    fn surplus(self, archives: Vec<(ArchiveName, PathBuf)>) -> Vec<PathBuf> {
        // Group the archives by base slot, which is `None` for full ones.
        let mut groups: BTreeMap<Option<Slot>, Vec<(ArchiveName, PathBuf)>> = BTreeMap::new();
        for (name, path) in archives {
            let base = match name.kind {
                Kind::Full => None,
                Kind::Incremental { base } => Some(base),
            };
            groups.entry(base).or_default().push((name, path));
        }
        groups.values_mut().for_each(|group| group.sort_unstable_by_key(|(name, _)| std::cmp::Reverse(name.slot)));
        let full = groups.get(&None).into_iter().flatten().take(self.full_max.get());
        let full: Vec<Slot> = full.map(|(name, _)| name.slot).collect();
        let kept = |base: Option<Slot>| match base {
            None => self.full_max.get(),
            Some(base) if full.first() == Some(&base) => self.incremental_max.get(),
            Some(base) => usize::from(full.contains(&base)),
        };
        groups.into_iter().flat_map(|(base, group)| group.into_iter().skip(kept(base))).map(|(_, path)| path).collect()
    }
}

#[cfg(test)]
mod tests {
    use {super::*, std::collections::BTreeSet, tandem_types::Hash};

    #[test]
    fn the_newest_are_kept_with_what_stands_on_them() {
        let hash = Hash::new_from_array([7; 32]);
        let full = |slot: Slot| format!("snapshot-{slot}-{hash}.tar.zst");
        let increment = |base: Slot, slot: Slot| format!("incremental-snapshot-{base}-{slot}-{hash}.tar.zst");
        let folder = tempfile::tempdir().unwrap();
        let kept = [
            full(300),
            full(200),
            increment(300, 330),
            increment(300, 320),
            increment(200, 290),
            "x".into(),
            full(500),
        ];
        let surplus = [full(100), increment(300, 310), increment(200, 280), increment(100, 190), increment(50, 400)];
        kept.iter().chain(&surplus).for_each(|name| fs::write(folder.path().join(name), b"").unwrap());
        let two = NonZeroUsize::new(2).unwrap();
        let removed = Retention { full_max: two, incremental_max: two }.apply(folder.path(), 400).unwrap();
        assert_eq!(removed.len(), surplus.len());
        let names = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        assert_eq!(names.collect::<BTreeSet<_>>(), kept.into_iter().collect());
    }
}
