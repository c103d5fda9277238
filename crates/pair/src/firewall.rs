//! Writes the nftables rules that fit one machine's configuration.

use {
    crate::text,
    std::{collections::BTreeMap, fmt::Write},
    toml::Value,
};

/// The first line of generated rules. An `/etc/nftables.conf` that begins with it is updated at each change.
pub(crate) const HEADER: &str = "# Written by Tandem. `validator pair apply --firewall` installs it.\n";

pub struct Hosts<'a> {
    pub validators: &'a [&'a str],
    /// The hosts of etcd's members, or none if the operator manages etcd.
    pub members: &'a [&'a str],
    /// The host of the fallback service, which is a client of etcd.
    pub fallback: Option<&'a str>,
}

/// Returns the nftables rules for a machine with this `validator.toml`, or with `None` for the third machine. agave's
/// ports are not known, so if it runs there, the rules guard only etcd.
pub fn rules(hosts: &Hosts<'_>, validator_toml: Option<&str>, ssh_port: &str) -> String {
    let mut rules = vec!["tcp dport $SSH_PORT accept".to_owned()];
    let mut from_validators: Vec<String> = hosts.members.first().map(|_| "2379".to_owned()).into_iter().collect();
    if let Some(keys) = validator_toml.and_then(text::keys) {
        let ports = Ports::from_keys(&keys);
        rules.push(format!("udp dport {{ {} }} accept", ports.udp.join(", ")));
        rules.push(format!("tcp dport {{ {} }} accept", ports.tcp.join(", ")));
        from_validators.push(ports.pair);
        rules.extend(ports.metrics.map(|port| format!("# ip saddr YOUR_PROMETHEUS tcp dport {port} accept")));
    }
    let from = |host: &str, ports: &str| format!("{} saddr {host} tcp dport {{ {ports} }} accept", family(host));
    rules.extend(hosts.validators.iter().map(|host| from(host, &from_validators.join(", "))));
    rules.extend(hosts.fallback.filter(|_| !hosts.members.is_empty()).map(|host| from(host, "2379")));
    rules.extend(hosts.members.iter().map(|host| from(host, "2380")));
    // The kernel does not know the connections from before the first rules, and etcd would stall for five seconds.
    rules.extend(hosts.members.iter().map(|host| format!("{} saddr {host} tcp flags & syn == 0 accept", family(host))));
    if validator_toml.is_none() && hosts.fallback.is_some_and(|host| hosts.members.contains(&host)) {
        rules.extend(["tcp dport { 2379, 2380 } drop", "accept"].map(str::to_owned));
    }

    let mut file = format!(
        "{HEADER}# Only SSH_PORT is kept when the rules are written again. Remove the first line to keep other edits.\n\
         {SSH_PORT}{ssh_port}\n\n\
         table inet tandem\n\
         delete table inet tandem\n\
         table inet tandem {{\n    chain input {{\n        type filter hook input priority 0; policy drop;\n"
    );
    let general = ["iif lo accept", "ct state established,related accept", "meta l4proto { icmp, icmpv6 } accept"];
    for rule in general.into_iter().chain(["udp dport { 68, 546 } accept"]).chain(rules.iter().map(String::as_str)) {
        writeln!(file, "        {rule}").expect("invariant: writing to a string cannot fail");
    }
    file + "    }\n}\n"
}

/// Returns the ssh port that previously generated nftables `rules` allow.
pub(crate) fn ssh_port(rules: &str) -> &str {
    rules.lines().find_map(|line| line.strip_prefix(SSH_PORT)).unwrap_or("22").trim()
}

/// Returns the nftables keyword for the address family of `host`: `ip` or `ip6`.
pub(crate) fn family(host: &str) -> &'static str {
    if host.contains(':') { "ip6" } else { "ip" }
}

const SSH_PORT: &str = "define SSH_PORT = ";

struct Ports {
    udp: Vec<String>,
    tcp: Vec<String>,
    pair: String,
    metrics: Option<String>,
}

impl Ports {
    fn from_keys(keys: &BTreeMap<String, Value>) -> Self {
        let value = |name: &str| keys.get(name).map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
        let number = |text: &str| text.trim().parse::<u16>().ok();
        let port = |name: &str| number(value(name)?.rsplit(':').next()?);
        let range = value("dynamic-port-range").and_then(|text| {
            let (first, last) = text.split_once('-')?;
            number(first).zip(number(last))
        });
        let (first, last) = range.unwrap_or((8_000, 10_000));
        let gossip = port("gossip-port");
        let mut udp = vec![format!("{first}-{last}")];
        udp.extend(gossip.filter(|port| !(first..=last).contains(port)).map(|port| port.to_string()));
        let is_rpc_public = value("private-rpc").is_none_or(|private| private != "true");
        let rpc =
            port("rpc-port").filter(|_| is_rpc_public).into_iter().flat_map(|port| [port, port.saturating_add(1)]);
        Self {
            udp,
            tcp: [gossip.unwrap_or(first)].into_iter().chain(rpc).map(|port| port.to_string()).collect(),
            pair: port("pair-address").unwrap_or(last).to_string(),
            metrics: port("metrics-port").map(|port| port.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_follow_the_ports_of_the_configuration() {
        let hosts =
            Hosts { validators: &["10.0.0.1", "10.0.0.2"], members: &["10.0.0.1", "10.0.0.2", "::3"], fallback: None };
        let defaults = rules(&hosts, Some("rpc-port = 8899\nprivate-rpc = true"), "22");
        for rule in [
            "udp dport { 8000-10000 }",
            "tcp dport { 8000 }",
            "saddr 10.0.0.2 tcp dport { 2379, 10000 }",
            "ip6 saddr ::3",
        ] {
            assert!(defaults.contains(rule), "{rule}: {defaults}");
        }
        let own = "[a]\ndynamic-port-range = \"9000-9020\"\ngossip-port = 8001\nrpc-port = 80\npair-address = \"h:7\"";
        let own = rules(&hosts, Some(own), "2222");
        for rule in ["udp dport { 9000-9020, 8001 }", "tcp dport { 8001, 80, 81 }", "tcp dport { 2379, 7 }"] {
            assert!(own.contains(rule), "{rule}: {own}");
        }
        assert_eq!(ssh_port(&own), "2222");
        assert!(!rules(&hosts, None, "22").contains("8000"));
    }
}
