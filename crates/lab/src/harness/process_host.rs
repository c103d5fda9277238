//! The host on which a process runs: this machine's own network, or a network namespace with its own address.

use std::{
    ffi::OsStr,
    net::{IpAddr, Ipv4Addr},
    process::Command,
};

#[derive(Clone, PartialEq, Debug)]
pub struct ProcessHost {
    pub ip: IpAddr,
    pub netns: Option<String>,
    /// A command to put before the program, such as `env NAME=VALUE`. It must exec the program instead of forking it.
    pub wrapper: Vec<String>,
}

impl ProcessHost {
    /// Returns the host for processes on this machine's loopback.
    pub fn here() -> Self {
        Self { ip: Ipv4Addr::LOCALHOST.into(), netns: None, wrapper: Vec::new() }
    }

    /// Builds a command that runs `program` on this host. Wrappers like `ip netns exec` keep the pid, so signals work.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut words: Vec<&OsStr> = Vec::new();
        if let Some(netns) = &self.netns {
            words.extend(["ip", "netns", "exec", netns].map(OsStr::new));
        }
        words.extend(self.wrapper.iter().map(OsStr::new));
        words.push(program.as_ref());
        let mut command = Command::new(words[0]);
        command.args(&words[1..]);
        command
    }
}
