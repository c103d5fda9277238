//! Runs the validator's commands in a temporary folder for a test, and checks their output. Every method panics and
//! shows that output if a command does not behave as expected. A failed test leaves the folder on disk.

use {
    super::{
        LIMIT, Ports,
        process::{self, Process},
        status, until,
    },
    serde_json::Value,
    std::{
        fs,
        path::{Path, PathBuf},
        process::{Command, Output},
        time::Duration,
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_status::NodeStatus,
    tempfile::TempDir,
};

pub struct Bench {
    /// The flags that select the vote store, such as etcd's endpoints. A test's command line inserts them with `+`.
    pub store: Vec<String>,
    program: PathBuf,
    folder: TempDir,
    ports: Ports,
}

impl Bench {
    /// Reserves an empty folder and 100 ports. `program` is usually `env!("CARGO_BIN_EXE_validator")`.
    pub fn new(program: &str) -> Self {
        Self {
            store: Vec::new(),
            program: program.into(),
            folder: tempfile::tempdir().expect("a temporary folder"),
            ports: Ports::take(1).expect("free ports"),
        }
    }

    /// Returns the test's temporary folder.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the path of `name` in the test's folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder().join(name)
    }

    /// Returns the port at offset `number` in the test's reserved range. The offset must be below 99.
    pub fn port(&self, number: u16) -> u16 {
        assert!(number < 99, "the last port of the hundred is held");
        self.ports.first() + number
    }

    /// Builds a validator command from `line`, in which `@` expands to the test's folder and `+` to `self.store`.
    pub fn command(&self, line: &str) -> Command {
        let prefix = format!("{}/", self.folder().display());
        let mut command = Command::new(&self.program);
        for word in line.split_whitespace() {
            match word {
                "+" => command.args(&self.store),
                word => command.arg(word.replace('@', &prefix)),
            };
        }
        command.current_dir(self.folder()).env_remove("RUST_LOG");
        command
    }

    /// Runs a command line, and returns its output whatever its exit status is.
    #[track_caller]
    pub fn run(&self, line: &str) -> Output {
        process::run(self.command(line), LIMIT).unwrap_or_else(|failure| panic!("{failure}"))
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub fn text(&self, line: &str) -> String {
        process::output(self.command(line), LIMIT).unwrap_or_else(|failure| panic!("{failure}"))
    }

    /// Runs a command that must succeed with `--output json`, and parses its output.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        let text = self.text(&format!("{line} --output json"));
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{line} printed {text}: {error}"))
    }

    /// Runs a command that must exit with `status` and an error containing all `parts`. Returns its standard output.
    #[track_caller]
    pub fn fails(&self, line: &str, status: i32, parts: &[&str]) -> String {
        expect_error(line, &self.run(line), status, parts)
    }

    /// Writes a one-validator genesis with the identity, vote, stake and faucet keys `i.json`, `v.json`, `s.json` and
    /// `f.json`. The cluster uses Alpenglow and slots of 200 ms, unless the flags in `more` say otherwise.
    #[track_caller]
    pub fn make_genesis(&self, ledger: &str, more: &str) {
        let ticks = if more.contains("--target-tick-duration") { "" } else { "--target-tick-duration 3125" };
        self.text(&format!(
            "genesis -l @{ledger} --bootstrap-validator @i.json @v.json @s.json --faucet-pubkey @f.json {ticks} {more}"
        ));
    }

    /// Builds the command that starts a validator. The flags in `more` are added to the defaults, or replace them.
    pub fn validator(&self, more: &str) -> Command {
        let range = format!("--dynamic-port-range {}-{}", self.port(1), self.port(30));
        let needed = ["-l @ledger", "-i @i.json", "--vote-account @v.json", "--bind-address 127.0.0.1", &range];
        let flag = |words: &str| words.split(' ').next().map(str::to_owned);
        let kept = needed.into_iter().filter(|words| !more.split(' ').any(|word| flag(words).as_deref() == Some(word)));
        self.command(&kept.chain([more]).collect::<Vec<_>>().join(" "))
    }

    /// Starts a validator with the further flags `more` and an empty log.
    #[track_caller]
    pub fn start(&self, more: &str) -> Process {
        self.spawn("log", self.validator(more))
    }

    /// Starts `command`, whose output replaces the file `log` in the test's folder.
    #[track_caller]
    pub fn spawn(&self, log: &str, command: Command) -> Process {
        // The log does not exist before the first start.
        let _ = fs::remove_file(self.path(log));
        Process::spawn("the validator", command, &self.path(log)).unwrap_or_else(|failure| panic!("{failure}"))
    }

    /// Returns the status of the validator that runs in the test's `ledger` folder, or `None` if it does not answer.
    pub fn status(&self) -> Option<NodeStatus> {
        status(&self.path("ledger")).ok()
    }

    /// Returns a JSON-RPC client for a port on loopback.
    pub fn rpc(&self, port: u16) -> RpcClient {
        RpcClient::new(([127, 0, 0, 1], port).into())
    }
}

/// Panics unless the command `line` has exited with `status` and printed one error that contains all of `parts`.
#[track_caller]
pub(super) fn expect_error(line: &str, output: &Output, status: i32, parts: &[&str]) -> String {
    let [out, error] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
    assert_eq!(output.status.code(), Some(status), "{line}: {error}\n{out}");
    assert_eq!(error.lines().filter(|line| line.starts_with("error: ")).count(), 1, "{line}: {error}");
    assert!(parts.iter().all(|part| error.contains(part)), "{line}: {error:?} lacks one of {parts:?}");
    out
}

impl Drop for Bench {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.folder.disable_cleanup(true);
            println!("the test's files are kept in {}", self.folder().display());
        }
    }
}

impl Process {
    /// Waits until `holds` returns true. Panics on a timeout, or if the process exits first.
    #[track_caller]
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut() -> bool) {
        let waited = until(what, LIMIT, &mut [self], || holds().then_some(()).ok_or_else(String::new));
        waited.unwrap_or_else(|failure| panic!("{failure}"));
    }

    /// Panics with the process's log if it has exited.
    #[track_caller]
    pub fn still_runs(&mut self) {
        let ended = self.try_wait();
        assert!(ended.is_none(), "{} ended ({ended:?}):\n{}", self.name, self.log());
    }

    /// Waits for the process to exit, and returns its exit code. Panics on a timeout.
    #[track_caller]
    pub fn ends(&mut self, within: Duration) -> Option<i32> {
        self.wait(within).unwrap_or_else(|| panic!("{} runs on after {within:?}:\n{}", self.name, self.log())).code()
    }
}
