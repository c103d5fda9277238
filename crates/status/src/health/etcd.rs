//! Keeps the state of etcd's members, and judges whether etcd would survive the loss of another one.

use {
    super::certificates::CertificateExpiry,
    crate::check::{Check, bad, fine, unknown, warn},
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

/// The state of the etcd cluster as this machine sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EtcdReport {
    /// The state of the etcd member behind each `--etcd-endpoint`.
    pub members: Vec<EtcdMember>,
    /// The number of voting etcd members, if etcd has reported it.
    pub cluster_size: Option<usize>,
    /// The files of the certificate authority and of this machine's client certificate.
    pub certificate_files: Vec<CertificateExpiry>,
}

/// The state of the etcd member behind one endpoint.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EtcdMember {
    pub endpoint: String,
    /// The member's name in etcd, once it has answered.
    pub name: Option<String>,
    pub state: MemberState,
    /// The reason why the etcd member is down.
    pub reason: Option<String>,
    /// The expiry of the TLS certificate that the etcd member last presented.
    pub certificate_expires_unix: Option<i64>,
    /// The time of the etcd member's last good answer, counted from the first probe, and the failed probes since.
    #[serde(skip)]
    streak: (Duration, u32),
}

/// The role or failure of an etcd member. Brief failures, as during an etcd leader election, are ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    Leader,
    Follower,
    /// The member runs, but is not part of a quorum.
    NoLeader,
    Down,
    #[default]
    #[serde(other)]
    Unknown,
}

/// The result of probing one etcd endpoint once.
#[derive(Clone, Debug)]
pub struct MemberAnswer {
    pub endpoint: String,
    pub outcome: MemberOutcome,
    /// The expiry of the etcd member's TLS certificate, if the probe's TLS handshake succeeded.
    pub certificate_expires_unix: Option<i64>,
}

/// Whether a probed etcd member can take writes.
#[derive(Clone, Debug)]
pub enum MemberOutcome {
    /// The etcd member has answered a linearizable read. etcd may hide these fields from a user that is not root.
    Works { name: Option<String>, is_leader: bool, cluster_size: Option<usize> },
    /// The member runs, but is not part of a quorum.
    NoLeader,
    /// The member cannot be used for this reason.
    Unusable(String),
}

impl EtcdMember {
    /// Returns the member's name, or its endpoint if it has never answered.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.endpoint)
    }

    /// Returns true if the member takes writes.
    pub fn is_up(&self) -> bool {
        matches!(self.state, MemberState::Leader | MemberState::Follower)
    }

    /// Returns the etcd member's state as text for operators.
    pub fn state_text(&self) -> &'static str {
        match self.state {
            MemberState::Leader => "leader",
            MemberState::Follower => "up",
            MemberState::NoLeader => "NO LEADER",
            MemberState::Down => "DOWN",
            MemberState::Unknown => "unknown",
        }
    }

    fn describe(&self) -> String {
        self.name.as_ref().map_or_else(|| self.endpoint.clone(), |name| format!("{name} ({})", self.endpoint))
    }

    fn has_failed(&self) -> bool {
        matches!(self.state, MemberState::NoLeader | MemberState::Down)
    }
}

impl EtcdReport {
    /// Updates the etcd members from one round of probes, which ended `elapsed` after the first round began.
    pub fn note(&mut self, elapsed: Duration, answers: Vec<MemberAnswer>) {
        self.members.resize_with(answers.len(), EtcdMember::default);
        for (member, answer) in self.members.iter_mut().zip(answers) {
            if member.endpoint != answer.endpoint {
                *member = EtcdMember { endpoint: answer.endpoint, streak: (elapsed, 0), ..EtcdMember::default() };
            }
            member.certificate_expires_unix = answer.certificate_expires_unix.or(member.certificate_expires_unix);
            let (state, reason) = match answer.outcome {
                MemberOutcome::Works { name, is_leader, cluster_size } => {
                    member.name = name.or(member.name.take());
                    member.state = if is_leader { MemberState::Leader } else { MemberState::Follower };
                    (member.reason, member.streak) = (None, (elapsed, 0));
                    self.cluster_size = cluster_size.or(self.cluster_size);
                    continue;
                }
                MemberOutcome::NoLeader => (MemberState::NoLeader, None),
                MemberOutcome::Unusable(reason) => (MemberState::Down, Some(reason)),
            };
            member.streak.1 = member.streak.1.saturating_add(1);
            if member.streak.1 > 1 && elapsed.saturating_sub(member.streak.0) >= FAILED_AFTER {
                (member.state, member.reason) = (state, reason);
            }
        }
    }

    /// Returns a failed check if no etcd member takes writes, so this machine can neither vote nor claim the identity.
    pub(super) fn check_quorum(&self) -> Option<Check> {
        if self.members.is_empty() || !self.members.iter().all(EtcdMember::has_failed) {
            return None;
        }
        let down: Vec<&EtcdMember> = self.members.iter().filter(|it| it.state == MemberState::Down).collect();
        let (running, size) = (self.members.len() - down.len(), self.size());
        if running > size / 2 || down.is_empty() {
            let text = format!("etcd has no leader, although {running} of {size} members run");
            return Some(bad(text, "check that the members reach each other on their peer port, usually 2380"));
        }
        // A firewall or an expired certificate looks like this too, while etcd itself works.
        let text = match running {
            0 => "this machine cannot connect to any etcd member".to_owned(),
            _ => format!("etcd has no quorum: {running} of {size} members"),
        };
        Some(bad(format!("{text}; {}", describe_failures(&down)), start_remedy(&down)))
    }

    /// Checks whether votes could still be recorded after the loss of one more etcd member.
    pub(super) fn check_members(&self) -> Check {
        let failed: Vec<&EtcdMember> = self.members.iter().filter(|member| member.has_failed()).collect();
        let (up, size) = (self.members.iter().filter(|member| member.is_up()).count(), self.size());
        if let Some(check) = self.check_quorum() {
            check
        } else if !failed.is_empty() {
            let (text, remedy) = (describe_failures(&failed), start_remedy(&failed));
            if size - failed.len() > size / 2 + 1 {
                warn(text, remedy)
            } else {
                bad(format!("{text}, so the next failure of a machine stops the votes"), remedy)
            }
        } else if up == 0 || up < self.members.len() {
            unknown("not every etcd member has answered yet", "wait a few seconds")
        } else if size < 3 {
            warn(
                "etcd has fewer than three members, and the loss of one stops the votes",
                "run three on three machines",
            )
        } else if up < size {
            let text = format!("this machine knows only {up} of etcd's {size} members, and cannot see the others fail");
            warn(text, "give it one --etcd-endpoint for each member")
        } else {
            fine(format!("{up} of {size} etcd members work"))
        }
    }

    fn size(&self) -> usize {
        self.cluster_size.unwrap_or(0).max(self.members.len())
    }
}

fn describe_failures(members: &[&EtcdMember]) -> String {
    let describe = |member: &&EtcdMember| match &member.reason {
        Some(reason) => format!("etcd member {} is down ({reason})", member.describe()),
        None => format!("etcd member {} is cut off from the others", member.describe()),
    };
    members.iter().map(describe).collect::<Vec<_>>().join("; ")
}

fn start_remedy(members: &[&EtcdMember]) -> String {
    let names = members.iter().map(|member| member.label()).collect::<Vec<_>>().join(" and ");
    format!("bring back {names}: start the machine, see `systemctl status etcd` there, or use `validator pair replace`")
}

/// How long an etcd member must fail its probes to count as failed. An etcd leader election takes less time.
const FAILED_AFTER: Duration = Duration::from_secs(4);
