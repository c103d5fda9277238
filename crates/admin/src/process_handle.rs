//! Detects the exit of the process behind an admin socket, even if a service manager has already started another.

use {
    std::{
        io, mem,
        os::{
            fd::{AsRawFd, FromRawFd, OwnedFd},
            unix::net::UnixStream,
        },
        path::{Path, PathBuf},
        thread,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
};

pub struct ProcessHandle {
    socket: PathBuf,
    /// A pidfd of the validator, which unlike a pid is never reused. It is `None` if that runs in another container.
    process: Option<OwnedFd>,
}

impl ProcessHandle {
    /// Opens a handle to the process at the other end of `stream`.
    pub(crate) fn of_peer(stream: &UnixStream, socket: &Path) -> Self {
        Self { socket: socket.to_owned(), process: process_of(stream).ok() }
    }

    /// Waits at most the given time, and returns whether the process has exited.
    pub fn ends_within(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let pause = left.min(POLL_INTERVAL);
            let ended = match &self.process {
                Some(process) => has_ended(process, pause),
                None => {
                    thread::sleep(pause);
                    UnixStream::connect(&self.socket).is_err()
                }
            };
            if ended || left.is_zero() {
                return ended;
            }
        }
    }

    /// Returns the error for a validator that exited while a command was waiting for `waited_for`.
    pub fn gone(&self, waited_for: &str) -> Failure {
        Failure::failed(format!(
            "the validator of {} has ended; no more waiting for {waited_for}",
            self.socket.display()
        ))
        .remedy("its log says why it ended")
    }
}

fn process_of(stream: &UnixStream) -> io::Result<OwnedFd> {
    let mut peer = libc::ucred { pid: 0, uid: 0, gid: 0 };
    let mut length = mem::size_of::<libc::ucred>() as libc::socklen_t;
    // SAFETY: both pointers refer to live locals, and `length` is the size of `peer`.
    let asked = unsafe {
        libc::getsockopt(
            stream.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_PEERCRED,
            (&raw mut peer).cast(),
            &raw mut length,
        )
    };
    if asked != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call takes two integers and returns a new descriptor or -1. It rejects pid 0 (an invisible process).
    let process = unsafe { libc::syscall(libc::SYS_pidfd_open, peer.pid, 0) };
    match i32::try_from(process) {
        // SAFETY: the descriptor was just opened, and nothing else owns it.
        Ok(process) if process >= 0 => Ok(unsafe { OwnedFd::from_raw_fd(process) }),
        Ok(_) | Err(_) => Err(io::Error::last_os_error()),
    }
}

/// Polls the pidfd, which becomes readable when the process exits (pidfd_open(2)).
fn has_ended(process: &OwnedFd, timeout: Duration) -> bool {
    let mut asked = libc::pollfd { fd: process.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    let timeout = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    // SAFETY: the pointer refers to one live `pollfd`.
    unsafe { libc::poll(&raw mut asked, 1, timeout) > 0 }
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
