//! The text of one machine's configuration files.

use {
    super::{
        answers::{Answers, Etcd},
        settings::Settings,
        timing::Timing,
    },
    crate::certs::{CLIENT_NAME, https},
    std::fmt::Write,
    toml::{Table, Value},
};

/// Returns the environment file of Debian's etcd service. `token` keeps members of other etcd clusters out.
pub fn etcd_defaults(name: &str, hosts: &[(&str, &str)], token: &str, timing: &Timing) -> String {
    let peer = |(name, host): &(&str, &str)| format!("{name}={}", https(host, 2380));
    let own = hosts.iter().find(|(other, _)| *other == name).map_or("", |(_, host)| host);
    let all: Vec<String> = hosts.iter().map(peer).collect();
    let settings = [
        ("NAME", name.to_owned()),
        ("DATA_DIR", "/var/lib/etcd/tandem".to_owned()),
        // A machine's public address may not be on any of its interfaces. etcd refuses clients without a certificate.
        ("LISTEN_CLIENT_URLS", "https://0.0.0.0:2379".to_owned()),
        ("LISTEN_PEER_URLS", "https://0.0.0.0:2380".to_owned()),
        ("ADVERTISE_CLIENT_URLS", https(own, 2379)),
        ("INITIAL_ADVERTISE_PEER_URLS", https(own, 2380)),
        ("INITIAL_CLUSTER", all.join(",")),
        ("INITIAL_CLUSTER_TOKEN", token.to_owned()),
        ("CLIENT_CERT_AUTH", "true".to_owned()),
        // A member's certificate gives no access to the keys. The JSON gateway would connect with it, so it is off.
        ("CLIENT_CERT_ALLOWED_HOSTNAME", CLIENT_NAME.to_owned()),
        ("ENABLE_GRPC_GATEWAY", "false".to_owned()),
        ("TRUSTED_CA_FILE", "/etc/etcd/etcd-ca.pem".to_owned()),
        ("CERT_FILE", "/etc/etcd/member.pem".to_owned()),
        ("KEY_FILE", "/etc/etcd/member-key.pem".to_owned()),
        ("PEER_CLIENT_CERT_AUTH", "true".to_owned()),
        ("PEER_TRUSTED_CA_FILE", "/etc/etcd/etcd-ca.pem".to_owned()),
        ("PEER_CERT_FILE", "/etc/etcd/member.pem".to_owned()),
        ("PEER_KEY_FILE", "/etc/etcd/member-key.pem".to_owned()),
        // Without pre-vote, a member that was cut off forces an election when it returns.
        ("PRE_VOTE", "true".to_owned()),
        ("HEARTBEAT_INTERVAL", timing.heartbeat_ms().to_string()),
        ("ELECTION_TIMEOUT", timing.election_ms.to_string()),
        // Each vote is a revision; nobody reads old ones.
        ("AUTO_COMPACTION_MODE", "revision".to_owned()),
        ("AUTO_COMPACTION_RETENTION", "1000".to_owned()),
        ("QUOTA_BACKEND_BYTES", (4_u64 << 30).to_string()),
    ];
    let mut text = "# Written by `validator pair init`: one of three members, with mutual TLS.\n".to_owned();
    for (name, value) in settings {
        writeln!(text, "ETCD_{name}={value}").expect("invariant: writing to a string cannot fail");
    }
    text
}

/// Returns the name in /etc/tandem of the authorized voter with this index.
pub fn voter_file(index: usize) -> String {
    format!("authorized-voter-keypair-{}.json", index + 1)
}

/// Returns the text of `validator.toml`.
pub fn validator_toml(answers: &Answers, is_primary: bool, settings: &Settings) -> String {
    let (endpoints, follows_owner) = match &answers.etcd {
        Etcd::New { .. } => {
            let mut endpoints: Vec<String> = answers.machines().iter().map(|(_, host)| https(host, 2379)).collect();
            // Each machine lists its own member first.
            endpoints.swap(0, usize::from(!is_primary));
            (endpoints, "etcd-leader-follows-owner = true\n")
        }
        Etcd::Existing { endpoints, .. } => (endpoints.clone(), ""),
    };
    let mut voters: Vec<String> =
        (0..answers.voters.len()).map(|index| format!("/etc/tandem/{}", voter_file(index))).collect();
    let mut keys = if is_primary {
        "identity = \"/etc/tandem/validator-keypair.json\"\n".to_owned()
    } else {
        voters.insert(0, "/etc/tandem/validator-keypair.json".to_owned());
        "identity = \"/etc/tandem/secondary-validator-keypair.json\"\nno-check-vote-account = true\n".to_owned()
    };
    if !voters.is_empty() {
        keys += &format!("authorized-voter = {}\n", Value::from(voters));
    }
    let more = if settings.kept.is_empty() { String::new() } else { format!("\n[more]\n{}", lines(&settings.kept)) };
    format!(
        "# Written by `validator pair init`. Any flag of `validator --help` can be set here under its own name.\n\
         # Section headers are ignored.\n\
         {}{keys}vote-account = \"{}\"\n\n\
         [takeover]\n\
         # With failover set to auto, the standby takes over by itself when the owner fails.\n\
         {}\n\
         [store]\n\
         tower-storage = \"etcd\"\n\
         etcd-endpoint = {}\n\
         {follows_owner}\
         etcd-cacert-file = \"/etc/tandem/etcd-ca.pem\"\n\
         etcd-cert-file = \"/etc/tandem/validator.pem\"\n\
         etcd-key-file = \"/etc/tandem/validator-key.pem\"\n\n\
         [network]\n\
         {}{more}",
        lines(&settings.ledger),
        answers.vote_account,
        lines(&settings.takeover),
        Value::from(endpoints.join(",")),
        lines(&settings.network),
    )
}

fn lines(table: &Table) -> String {
    table.iter().map(|(name, value)| format!("{name} = {value}\n")).collect()
}
