//! Records in the ledger folder which kind of vote store each identity last used. A validator started without
//! `--tower-storage etcd` by mistake would otherwise open an empty file store, and vote while its partner does too.

use {
    std::{fs::File, path::Path},
    tandem_env::{
        exit::{Failure, Status},
        write_durably,
    },
    tandem_tower_storage::{LastRun, LastStores},
    tandem_types::Pubkey,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    File,
    Etcd,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    None,
    /// The vote store changed between file and etcd. Its saved id and revision are void, but earlier votes still bind.
    OtherKind,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::File => "file",
            Kind::Etcd => "etcd",
        }
    }
}

/// Records the kind of vote store before it is opened, and refuses a switch from etcd to a file without `--leave-etcd`.
/// The caller holds the ledger's lock.
pub fn check(ledger: &Path, identity: &Pubkey, kind: Kind, leave_etcd: bool) -> Result<Change, Failure> {
    let path = LastStores::path(ledger);
    // A file that cannot be read may say etcd.
    let mut known = LastStores::read(ledger).map_err(|error| {
        Failure::failed(format!("reading {}: {error}", path.display()))
            .remedy("let this user read and write it; it says which store the identity was last used with")
    })?;
    let name = identity.to_string();
    let last = known.0.get(&name).map(String::as_str);
    if last == Some(kind.name()) {
        return Ok(Change::None);
    }
    let change = if last.is_some() { Change::OtherKind } else { Change::None };
    if kind == Kind::File && last.is_some() && !leave_etcd {
        return Err(Failure::refused(format!(
            "identity {identity} was last used with an etcd tower store in this ledger folder, and now the tower store is a file: \
             another machine that uses the etcd would not be fenced, and two validators would vote with one identity"
        ))
        .remedy(
            "add --tower-storage etcd and its --etcd flags; or, if no machine uses that etcd for this identity any more, \
             move its votes (`validator vote-history export`, then `import`) and add --leave-etcd once",
        ));
    }
    known.0.insert(name, kind.name().to_owned());
    write_durably(&path, known.encode().as_bytes()).map_err(|error| Failure::caused(Status::Failed, &error))?;
    Ok(change)
}

/// Writes this validator's chain and vote store to a file for CLI tools. The returned lock shows that it is running.
pub fn announce(ledger: &Path, run: &LastRun) -> Result<File, Failure> {
    let path = LastRun::path(ledger);
    write_durably(&path, &run.encode()).map_err(|error| Failure::caused(Status::Failed, &error))?;
    let locked = File::open(&path).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|error| Failure::failed(format!("locking {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use {super::*, std::fs, tempfile::TempDir};

    #[test]
    fn a_folder_that_was_used_with_etcd_is_not_opened_with_a_file_unless_told_so() {
        let folder = TempDir::new().expect("a folder");
        let identity = Pubkey::new_from_array([7; 32]);
        let other = Pubkey::new_from_array([8; 32]);
        let check = |identity, kind, leave| check(folder.path(), identity, kind, leave);
        check(&other, Kind::File, false).expect("nothing is known");
        check(&identity, Kind::File, false).expect("nothing is known");
        let change = check(&identity, Kind::Etcd, false).expect("a store that fences is always allowed");
        assert_eq!(change, Change::OtherKind);
        check(&identity, Kind::Etcd, false).expect("the same again");
        let refused = check(&identity, Kind::File, false).expect_err("the flags were forgotten");
        assert_eq!(refused.status, Status::Refused);
        let text = refused.to_string();
        assert!(text.contains("--tower-storage etcd") && text.contains("--leave-etcd"), "{text}");
        check(&identity, Kind::File, false).expect_err("asking twice changes nothing");
        check(&other, Kind::File, false).expect("another identity's store is another matter");
        assert_eq!(check(&identity, Kind::File, true).expect("told so"), Change::OtherKind);
        assert_eq!(check(&identity, Kind::File, false).expect("and once is enough"), Change::None);
    }

    #[test]
    fn what_is_damaged_or_of_the_future_is_no_leave() {
        let folder = TempDir::new().expect("a folder");
        let identity = Pubkey::new_from_array([7; 32]);
        fs::write(LastStores::path(folder.path()), format!("junk\n\n{identity} consul\nx etcd\n")).expect("written");
        check(folder.path(), &identity, Kind::File, false).expect_err("a store we do not know");
        fs::remove_file(LastStores::path(folder.path())).expect("removed");
        fs::create_dir(LastStores::path(folder.path())).expect("a folder in its place");
        let failure = check(folder.path(), &identity, Kind::Etcd, false).expect_err("no file");
        assert!(failure.what.contains("tower-storage") && failure.remedy.is_some(), "{failure}");
    }
}
