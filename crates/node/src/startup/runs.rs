//! Identifies this machine across restarts, so that a validator recognizes its own earlier process in the vote store.
//! That process has ended, because this one holds the ledger's lock.

use {
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
    tandem_env::{
        exit::{Failure, Status},
        random_instance_id, write_durably,
    },
    tandem_types::InstanceId,
};

/// This machine's id and its earlier validator processes, as recorded in the ledger's file `runs`.
#[derive(Debug)]
pub struct History {
    pub machine_id: String,
    /// The ids of this machine's past validator processes, as vote stores from Tandem 0.2.0 and older name no machine.
    pub dead_runs: Vec<InstanceId>,
}

/// Saves this process's id in the locked ledger folder, and returns earlier ids. Must precede claiming the identity.
pub fn record(ledger: &Path, host: &str, run: InstanceId) -> Result<History, Failure> {
    let path = file_of(ledger);
    let text = match fs::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => {
            return Err(Failure::failed(format!("reading {}: {error}", path.display()))
                .remedy("let this user read and write it, or remove it: it only makes restarts faster"));
        }
    };
    // A ledger that was copied to another computer or folder, or that runs under another host name, gets a new id.
    let computer = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let place = format!(" {:?}", (computer.trim(), host, fs::canonicalize(ledger).unwrap_or_default()));
    let known_id = text.lines().find_map(|line| line.strip_prefix(MACHINE)?.strip_suffix(&place));
    let machine_id = known_id.map_or_else(|| random_instance_id().to_string(), str::to_owned);
    let dead_runs = parse(&text);
    let kept = dead_runs.iter().skip(dead_runs.len().saturating_sub(RUNS_MAX - 1)).chain([&run]);
    let text = format!("{MACHINE}{machine_id}{place}\n{}", kept.map(|run| format!("{run}\n")).collect::<String>());
    write_durably(&path, text.as_bytes()).map_err(|error| Failure::caused(Status::Failed, &error))?;
    Ok(History { machine_id, dead_runs })
}

/// Returns the path of the ledger's `runs` file, which lists this machine's recent validator processes.
pub fn file_of(ledger: &Path) -> PathBuf {
    ledger.join("runs")
}

/// Parses the ids of earlier validator processes in the `runs` file, skipping other lines such as the machine id.
fn parse(text: &str) -> Vec<InstanceId> {
    let run = |line: &str| {
        let is_one = line.len() == 32 && line.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_one.then(|| u128::from_str_radix(line, 16).ok()).flatten().map(|number| InstanceId(number.to_be_bytes()))
    };
    let runs: Vec<InstanceId> = text.lines().filter_map(run).collect();
    runs[runs.len().saturating_sub(RUNS_MAX)..].to_vec()
}

const MACHINE: &str = "machine ";
/// The most process ids in the `runs` file. One is not enough, because the vote store still names an older process as
/// the identity's owner if the later ones never claimed it.
const RUNS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use {super::*, tempfile::TempDir};

    fn run(number: u8) -> InstanceId {
        InstanceId([number; 16])
    }

    #[test]
    fn each_run_learns_of_those_before_it() {
        let folder = TempDir::new().expect("a folder");
        for number in 0..20 {
            let before = record(folder.path(), "host", run(number)).expect("recorded").dead_runs;
            let expected: Vec<InstanceId> = (number.saturating_sub(16)..number).map(run).collect();
            assert_eq!(before, expected);
        }
        let text = fs::read_to_string(file_of(folder.path())).expect("the file");
        assert_eq!(text.lines().count(), 17);
        assert_eq!(text.lines().last(), Some("13131313131313131313131313131313"));
    }

    #[test]
    fn the_machine_id_survives_any_number_of_restarts_but_not_a_copy() {
        let [folder, copy] = [(); 2].map(|()| TempDir::new().expect("a folder"));
        let id = |folder: &TempDir, host| record(folder.path(), host, run(1)).expect("recorded").machine_id;
        let first = id(&folder, "a\nb");
        assert!((0..20).all(|_| id(&folder, "a\nb") == first));
        fs::copy(file_of(folder.path()), file_of(copy.path())).expect("copied");
        assert!(id(&copy, "a\nb") != first && id(&folder, "other") != first);
    }

    #[test]
    fn what_is_no_run_is_passed_over() {
        let folder = TempDir::new().expect("a folder");
        let good = run(0xab).to_string();
        let text = format!("+{}\n{good}\n{good}0\n\nzz\n{}\n", &good[1..], &good[..31]);
        fs::write(file_of(folder.path()), [text.as_bytes(), b"\xff\xfe\n"].concat()).expect("written");
        assert_eq!(record(folder.path(), "host", run(1)).expect("recorded").dead_runs, [run(0xab)]);
        assert_eq!(record(folder.path(), "host", run(2)).expect("recorded").dead_runs, [run(0xab), run(1)]);
    }

    #[test]
    fn a_file_that_cannot_be_read_is_named_with_the_remedy() {
        let folder = TempDir::new().expect("a folder");
        fs::create_dir(file_of(folder.path())).expect("a folder in its place");
        let failure = record(folder.path(), "host", run(1)).expect_err("no file");
        assert!(failure.what.contains("runs"), "{failure}");
        assert!(failure.remedy.is_some_and(|remedy| remedy.contains("remove it")));
    }
}
