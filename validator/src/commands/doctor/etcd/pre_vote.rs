//! Checks that etcd has Raft pre-vote on. Its API does not show that, so only local etcd processes can be checked.

use {
    crate::commands::finding::Finding,
    std::{fs, path::Path},
    tandem_etcd::Examination,
};

/// Reports the pre-vote setting of each etcd member that runs on this machine, unless it is the only member.
pub fn inspect(all: &[Examination]) -> Vec<Finding> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes: Vec<Settings> = processes.filter_map(|entry| Settings::of_process(&entry.path())).collect();
    let judged = all.iter().filter_map(|examination| {
        let facts = examination.found.as_ref().ok().filter(|facts| facts.members > Some(1))?;
        let settings = processes.iter().find(|settings| settings.advertises(&examination.endpoint))?;
        let subject = format!("pre-vote of {}", examination.endpoint);
        Some(if settings.has_pre_vote(&facts.status.as_ref()?.version) {
            Finding::ok(subject, "on")
        } else {
            Finding::warn(
                subject,
                "off",
                "a member that was cut off forces an election when it returns, and the owner loses votes",
                "add ETCD_PRE_VOTE=true to /etc/default/etcd on each member, and restart them one after the other",
            )
        })
    });
    judged.collect()
}

/// The command line and the environment of one etcd process.
struct Settings {
    words: Vec<String>,
    variables: Vec<String>,
}

impl Settings {
    fn of_process(folder: &Path) -> Option<Self> {
        let read = |name| fs::read_to_string(folder.join(name)).ok();
        read("comm").filter(|name| name.trim() == "etcd")?;
        let words = read("cmdline")?.split('\0').map(str::to_owned).collect();
        // Only root and etcd's own user can read its environment. Debian's service takes it from this file.
        let variables = read("environ").or_else(|| fs::read_to_string("/etc/default/etcd").ok()).unwrap_or_default();
        let settings = Self { words, variables: variables.split(['\0', '\n']).map(str::to_owned).collect() };
        // A configuration file overrides both.
        settings.get("config-file").is_none().then_some(settings)
    }

    /// Returns the value of a flag, or else of its environment variable. A flag without a value is "true".
    fn get(&self, flag: &str) -> Option<&str> {
        let from_flag = self.words.iter().enumerate().rev().find_map(|(index, word)| {
            let rest = word.strip_prefix('-')?.trim_start_matches('-').strip_prefix(flag)?;
            if !rest.is_empty() {
                return rest.strip_prefix('=');
            }
            let next = self.words.get(index + 1).filter(|next| !next.is_empty() && !next.starts_with('-'));
            Some(next.map_or("true", String::as_str))
        });
        let name = format!("ETCD_{}=", flag.to_uppercase().replace('-', "_"));
        let from_variable = || self.variables.iter().rev().find_map(|variable| variable.strip_prefix(&name));
        from_flag.or_else(from_variable).map(|value| value.trim_matches(['"', '\'']))
    }

    fn advertises(&self, endpoint: &str) -> bool {
        self.get("advertise-client-urls").is_some_and(|urls| urls.split(',').any(|url| url == endpoint))
    }

    /// Returns whether this etcd process uses Raft pre-vote, which is off by default in 3.4 and on from 3.5.
    fn has_pre_vote(&self, version: &str) -> bool {
        let is_true = |value: &str| ["1", "t", "true"].contains(&value.to_lowercase().as_str());
        self.get("pre-vote").map_or(!version.starts_with("3.4."), is_true)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*, crate::commands::finding::Verdict, std::time::Duration, tandem_etcd::EtcdKv,
        tandem_lab::harness::etcd::Etcd,
    };

    #[test]
    fn pre_vote_is_read_from_flags_variables_and_the_default_of_the_version() {
        let is_on = |words: &str, variables: &str, version| {
            let split = |text: &str| text.split(' ').map(str::to_owned).collect();
            Settings { words: split(words), variables: split(variables) }.has_pre_vote(version)
        };
        assert!(!is_on("etcd", "#ETCD_PRE_VOTE=true", "3.4.23") && is_on("etcd", "", "3.5.9"));
        assert!(is_on("etcd --pre-vote --name a", "", "3.4.23") && is_on("etcd", "ETCD_PRE_VOTE=\"true\"", "3.4.23"));
        assert!(!is_on("etcd --pre-vote=false", "", "3.5.9"));
    }

    #[test]
    fn a_real_etcd_without_pre_vote_is_named() {
        let mut cluster = Etcd::alone(2).unwrap();
        for (flag, verdict) in [("--pre-vote=false", Verdict::Warn), ("--pre-vote", Verdict::Ok)] {
            cluster.restart_with(&[flag.to_owned()]).unwrap();
            let all = EtcdKv::open(cluster.options()).unwrap().examine(Duration::from_secs(10));
            let verdicts: Vec<Verdict> = inspect(&all).iter().map(|finding| finding.verdict).collect();
            assert_eq!(verdicts, [verdict; 2], "{all:?}");
        }
    }
}
