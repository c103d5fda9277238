//! Partial downloads. Each is stored beside its target as `NAME.LENGTH.part`, where `LENGTH` is the full size, so that
//! a later process can resume it from any server.

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::{Path, PathBuf},
};

pub struct PartialFile {
    pub path: PathBuf,
    /// The number of bytes downloaded so far.
    pub bytes: u64,
    /// The full size in bytes. If the server did not announce it, the download cannot be resumed.
    pub of: Option<u64>,
}

impl PartialFile {
    /// Returns the largest resumable partial download of `target`.
    pub fn find(target: &Path) -> Option<Self> {
        let name = target.file_name()?.to_str()?;
        let parts = parts(target.parent()?).into_iter().filter(|(of, _)| of == name);
        let found = parts.filter_map(|(_, path)| {
            let of = path.file_stem()?.to_str()?.rsplit_once('.')?.1.parse().ok()?;
            let bytes = fs::metadata(&path).ok()?.len();
            (bytes > 0 && bytes <= of).then_some(Self { path, bytes, of: Some(of) })
        });
        found.max_by_key(|part| part.bytes)
    }

    /// Creates an empty partial file for `target`, and removes earlier ones.
    pub fn begin(target: &Path, of: Option<u64>) -> io::Result<(Self, File)> {
        Self::forget(target);
        let length = of.map_or_else(|| "x".to_owned(), |of| of.to_string());
        let mut name = target.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{length}.part"));
        let path = target.with_file_name(name);
        let file = File::create(&path)?;
        Ok((Self { path, bytes: 0, of }, file))
    }

    /// Opens the partial file for appending.
    pub fn resume(&self) -> io::Result<File> {
        OpenOptions::new().append(true).open(&self.path)
    }

    /// Removes all partial downloads of `target`.
    pub fn forget(target: &Path) {
        let name = target.file_name().unwrap_or_default();
        remove(target.parent().unwrap_or(Path::new(".")), |of| name == of);
    }
}

/// Removes the partial downloads in `folder` whose target name `is_wanted` rejects.
pub fn remove_unless(folder: &Path, is_wanted: impl Fn(&str) -> bool) {
    remove(folder, |of| !is_wanted(of));
}

fn remove(folder: &Path, is_meant: impl Fn(&str) -> bool) {
    for (_, path) in parts(folder).into_iter().filter(|(of, _)| is_meant(of)) {
        // A file that cannot be removed only costs space, and the next start tries again.
        let _ = fs::remove_file(path);
    }
}

/// Returns the target name and the path of each partial download in `folder`.
fn parts(folder: &Path) -> Vec<(String, PathBuf)> {
    let paths = fs::read_dir(folder).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()));
    let parts = paths.filter_map(|path| {
        let (of, length) = path.file_name()?.to_str()?.strip_suffix(".part")?.rsplit_once('.')?;
        let is_ours = length == "x" || length.bytes().all(|byte| byte.is_ascii_digit());
        is_ours.then(|| (of.to_owned(), path.clone()))
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use {super::*, std::io::Write};

    #[test]
    fn the_next_process_finds_what_has_come() {
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().join("a.tar.zst");
        assert!(PartialFile::find(&target).is_none());
        let (part, mut file) = PartialFile::begin(&target, Some(10)).unwrap();
        assert!(PartialFile::find(&target).is_none(), "nothing has come yet");
        file.write_all(b"1234").unwrap();
        let found = PartialFile::find(&target).unwrap();
        assert_eq!((&found.path, found.bytes, found.of), (&part.path, 4, Some(10)));
        found.resume().unwrap().write_all(b"56").unwrap();
        assert_eq!(fs::read(&part.path).unwrap(), b"123456");
        assert!(PartialFile::find(&folder.path().join("b.tar.zst")).is_none());
        // A download of unknown length cannot be resumed.
        let (_, mut file) = PartialFile::begin(&target, None).unwrap();
        file.write_all(b"1234").unwrap();
        assert!(PartialFile::find(&target).is_none() && !part.path.exists());
    }

    #[test]
    fn what_nobody_offers_any_more_goes_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let make = |name: &str| fs::write(folder.path().join(name), b"1").unwrap();
        ["a.tar.zst.9.part", "b.tar.zst.9.part", "c.tar.zst", "notes.part"].into_iter().for_each(make);
        remove_unless(folder.path(), |name| name == "a.tar.zst");
        let mut left: Vec<_> = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["a.tar.zst.9.part", "c.tar.zst", "notes.part"]);
    }
}
