//! Imitates systemd in tests, with the settings from the validator's unit file: it restarts a validator that has
//! exited, and aborts one that has stopped sending watchdog notifications.

use {
    super::{LIMIT, Process, Signal, relay::lock},
    std::{
        fs,
        os::unix::net::UnixDatagram,
        path::Path,
        process::{Command, ExitStatus},
        sync::{Arc, Mutex},
        thread::{self, JoinHandle},
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
};

/// A stand-in for systemd that keeps one validator running. Dropping it stops the validator with SIGTERM.
pub struct Supervisor {
    state: Arc<Mutex<State>>,
    thread: Option<JoinHandle<Option<ExitStatus>>>,
}

#[derive(Default)]
struct State {
    process: Option<Process>,
    starts: u32,
    stop: Option<Signal>,
}

impl Supervisor {
    /// Runs `command` until the service is stopped, with the output of all runs in `log`.
    pub fn start(name: &str, mut command: Command, log: &Path) -> Result<Self, Failure> {
        let path = log.with_extension("notify");
        // The socket of an earlier boot may still be there.
        let _ = fs::remove_file(&path);
        let socket = UnixDatagram::bind(&path).map_err(Failure::failed)?;
        socket.set_read_timeout(Some(Duration::from_millis(20))).map_err(Failure::failed)?;
        command.env("NOTIFY_SOCKET", path);
        let (name, log, state) = (name.to_owned(), log.to_owned(), Arc::<Mutex<State>>::default());
        let shared = state.clone();
        let spawn = move || Process::spawn(&name, copy_of(&command), &log).inspect_err(|it| println!("{it}")).ok();
        Ok(Self { state, thread: Some(thread::spawn(move || supervise(&shared, &socket, spawn))) })
    }

    /// Returns how often the validator has been started.
    pub fn starts(&self) -> u32 {
        lock(&self.state).starts
    }

    /// Returns the process id of the validator, unless it is between two runs.
    pub fn pid(&self) -> Option<u32> {
        lock(&self.state).process.as_ref().map(Process::pid)
    }

    /// Sends a signal to the validator, as `systemctl kill` does.
    pub fn signal(&self, signal: Signal) {
        lock(&self.state).process.iter().for_each(|process| process.signal(signal));
    }

    /// Stops the service with `signal`, and returns the exit status of the validator's last run.
    pub fn stop(mut self, signal: Signal) -> Option<ExitStatus> {
        self.end(signal)
    }

    fn end(&mut self, signal: Signal) -> Option<ExitStatus> {
        lock(&self.state).stop = Some(signal);
        self.thread.take()?.join().ok()?
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.end(Signal::TERM);
    }
}

fn supervise(state: &Mutex<State>, socket: &UnixDatagram, spawn: impl Fn() -> Option<Process>) -> Option<ExitStatus> {
    let [watchdog, pause] = ["WatchdogSec=", "RestartSec="].map(|name| Duration::from_secs(setting(name)[0]));
    let (mut start_at, mut fed_at, mut last_exit) = (Some(Instant::now()), None::<Instant>, None);
    let mut message = [0; 4_096];
    loop {
        let mut state = lock(state);
        if let Some(signal) = state.stop {
            let Some(mut process) = state.process.take() else { return last_exit };
            process.signal(signal);
            process.signal(Signal::CONT);
            return process.wait(LIMIT);
        }
        if start_at.take_if(|at| *at <= Instant::now()).is_some() {
            (state.process, fed_at) = (Some(spawn()?), None);
            state.starts += 1;
        }
        if let Some(status) = state.process.as_mut().and_then(Process::try_wait) {
            let is_final = setting("RestartPreventExitStatus=").iter().any(|code| status.code() == Some(*code as i32));
            (state.process, last_exit, start_at) = (None, Some(status), (!is_final).then(|| Instant::now() + pause));
        }
        if fed_at.take_if(|at| at.elapsed() > watchdog).is_some() {
            state
                .process
                .iter()
                .for_each(|process| [Signal::ABORT, Signal::CONT].into_iter().for_each(|it| process.signal(it)));
        }
        drop(state);
        let text = socket.recv(&mut message).map(|size| String::from_utf8_lossy(&message[..size]).into_owned());
        // The watchdog runs only after the validator has said that it is ready.
        if text.is_ok_and(|text| text.contains("READY=1") || fed_at.is_some() && text.contains("WATCHDOG=1")) {
            fed_at = Some(Instant::now());
        }
    }
}

/// Returns the numbers in the setting `name` of the validator's systemd unit file.
fn setting(name: &str) -> Vec<u64> {
    let value = UNIT.lines().find_map(|line| line.strip_prefix(name)).expect("the unit has the setting");
    value.split(' ').map(|number| number.parse().expect("the setting is a list of numbers")).collect()
}

fn copy_of(command: &Command) -> Command {
    let mut copy = Command::new(command.get_program());
    copy.args(command.get_args());
    command.get_current_dir().map(|folder| copy.current_dir(folder));
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => copy.env(name, value),
            None => copy.env_remove(name),
        };
    }
    copy
}

const UNIT: &str = include_str!("../../../../packaging/tandem-validator.service");

#[cfg(test)]
mod tests {
    use {super::*, crate::harness::until};

    #[test]
    fn a_program_is_restarted_until_it_exits_with_a_status_that_the_unit_excludes() {
        assert!(UNIT.contains("\nType=notify\n") && UNIT.contains("\nRestart=always\n"));
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "[ -e ran ] && exit 5; touch ran; exit 7"]).current_dir(folder.path());
        let service = Supervisor::start("sh", command, &folder.path().join("log")).unwrap();
        let has_ended = || (service.starts() == 2 && service.pid().is_none()).then_some(()).ok_or_else(String::new);
        until("the second run has ended", LIMIT, &mut [], has_ended).unwrap();
        thread::sleep(Duration::from_secs(setting("RestartSec=")[0]) + Duration::from_millis(500));
        assert_eq!(service.starts(), 2);
        assert_eq!(service.stop(Signal::TERM).and_then(|status| status.code()), Some(5));
    }
}
