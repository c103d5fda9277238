//! Runs the `etcdctl` that belongs to the running etcd, with the cluster's certificates.

use {
    super::{etcd::Etcd, process, until},
    std::{ffi::OsStr, process::Command, time::Duration},
    tandem_env::exit::Failure,
};

impl Etcd {
    /// Runs `etcdctl` with the arguments `words` against one member or all, and returns its output.
    pub fn ctl<S: AsRef<OsStr>>(&self, member: Option<u16>, words: &[S]) -> Result<String, Failure> {
        process::output(self.ctl_command(member, words), Duration::from_secs(20))
    }

    /// Builds an `etcdctl` command without running it, for callers with binary input or output.
    pub fn ctl_command<S: AsRef<OsStr>>(&self, member: Option<u16>, words: &[S]) -> Command {
        let endpoints = member.map_or_else(|| self.endpoints.join(","), |member| self.plan().client_url(member));
        let mut command = self.ctl_program();
        command.args(["--dial-timeout", "3s", "--command-timeout", "5s", "--endpoints", &endpoints]);
        if let Some(pki) = &self.plan().pki {
            command.arg("--cacert").arg(&pki.ca).arg("--cert").arg(&pki.client.cert).arg("--key").arg(&pki.client.key);
        }
        command.args(words);
        command
    }

    /// Returns a command without arguments for the `etcdctl` next to the etcd binary.
    pub fn ctl_program(&self) -> Command {
        let mut command = Command::new(self.plan().program.with_file_name("etcdctl"));
        command.env("ETCDCTL_API", "3");
        command
    }

    /// Returns the index of etcd's leader, ignoring members that do not answer. If several call themselves leader, the
    /// one with the highest Raft term wins, because a partitioned leader may not know that it was replaced.
    pub fn leader(&self) -> Result<usize, Failure> {
        let term_as_leader = |member: usize| {
            let status = self.member_status(member).ok()?;
            (status["leader"] == status["header"]["member_id"]).then(|| (status["raftTerm"].as_u64(), member))
        };
        let running = (0..self.members.len()).filter(|member| self.members[*member].is_some());
        let newest = running.filter_map(term_as_leader).max();
        newest.map(|(_, member)| member).ok_or_else(|| Failure::failed("no member of etcd says that it leads"))
    }

    /// Makes `member` the leader and waits until it is.
    pub fn move_leader(&self, member: usize) -> Result<(), Failure> {
        let id = self.member_id(member)?;
        until(&format!("member {member} leads etcd"), Duration::from_secs(30), &mut [], || {
            let leader = self.leader().map_err(|failure| failure.to_string())?;
            if leader == member {
                return Ok(());
            }
            self.ctl(u16::try_from(leader).ok(), &["move-leader", &id]).map_err(|failure| failure.to_string())?;
            Err(format!("member {leader} was asked to hand over"))
        })
    }

    /// Returns the id of a member in hexadecimal, as `etcdctl` takes it.
    pub fn member_id(&self, member: usize) -> Result<String, Failure> {
        let id = self.member_status(member)?["header"]["member_id"].as_u64();
        id.map(|id| format!("{id:x}")).ok_or_else(|| Failure::failed(format!("member {member} of etcd reports no id")))
    }

    fn member_status(&self, member: usize) -> Result<serde_json::Value, Failure> {
        let index = u16::try_from(member).ok().filter(|index| *index < self.plan().members);
        let index = index.ok_or_else(|| Failure::failed(format!("etcd has no member {member}")))?;
        let text = self.ctl(Some(index), &["endpoint", "status", "-w", "json"])?;
        let statuses: serde_json::Value = serde_json::from_str(&text).map_err(Failure::failed)?;
        Ok(statuses[0]["Status"].clone())
    }
}
