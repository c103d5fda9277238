//! Checks that the two failover machines announce different network addresses, or only one would get its packets.

use {
    crate::commands::{finding::Finding, on_chain},
    serde_json::{Value, json},
    std::path::Path,
    tandem_admin::client::AdminClient,
    tandem_coordination::hints::{FilesRecord, PresenceRecord},
};

/// Compares this machine's addresses with those of `other`. `here` is this machine's name in the vote store.
pub fn compare(ledger: &Path, client: &mut AdminClient, here: Option<&str>, other: &PresenceRecord) -> Finding {
    // Gossip may not carry a node whose address is wrong, so the addresses in the store are compared too.
    let records: Vec<FilesRecord> = client.call("tandemPairAddresses", json!([])).unwrap_or_default();
    let in_store = here.filter(|here| *here != other.host).and_then(|here| newest(&records, here));
    let in_store = in_store.zip(newest(&records, &other.host));
    let known: Vec<_> = [in_gossip(ledger, client, other), in_store].into_iter().flatten().collect();
    judge(&other.host, &known)
}

/// Returns the network address that the machine `host` published in the vote store at its latest start.
fn newest(records: &[FilesRecord], host: &str) -> Option<String> {
    let own = records.iter().filter(|record| record.host == host);
    own.max_by_key(|record| record.at.0).map(|record| record.address.clone())
}

fn in_gossip(ledger: &Path, client: &mut AdminClient, other: &PresenceRecord) -> Option<(String, String)> {
    let own: Value = client.call("contactInfo", json!([])).ok()?;
    let nodes: Vec<Value> = on_chain::rpc(ledger, None).ok()?.call("getClusterNodes", json!([])).ok()?;
    let node = nodes.iter().find(|node| node["pubkey"] == other.identity.as_str() && node["pubkey"] != own["id"])?;
    Some((own["gossip"].as_str()?.to_owned(), node["gossip"].as_str()?.to_owned()))
}

/// Fails if both machines announce the same address. Each entry of `known` is our address and that of `host`.
fn judge(host: &str, known: &[(String, String)]) -> Finding {
    let subject = format!("address of {host}");
    match (known.iter().find(|(own, other)| own == other), known.first()) {
        (Some((same, _)), _) => Finding::fail(
            subject,
            format!("both machines announce {same}"),
            "only one of them gets what is sent there, so the other would lose its votes and blocks as the owner",
            "give each machine its own address with --gossip-host and --pair-address, or leave those flags out",
        ),
        (None, Some((own, other))) => Finding::ok(subject, format!("{other}, and this machine announces {own}")),
        (None, None) => Finding::warn(
            subject,
            "not compared",
            "neither gossip nor the store says which address it announces",
            "compare `validator contact-info` on both machines",
        ),
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::commands::finding::Verdict, tandem_types::UnixMillis};

    #[test]
    fn two_machines_with_one_address_are_wrong() {
        let record = |host: &str, address: &str, at| FilesRecord {
            host: host.into(),
            address: address.into(),
            genesis_hash: String::new(),
            at: UnixMillis(at),
        };
        let verdict = |records: &[FilesRecord]| {
            let known: Vec<_> = newest(records, "a").zip(newest(records, "b")).into_iter().collect();
            judge("b", &known).verdict
        };
        let mut records = vec![record("a", "10.0.0.1:10000", 1)];
        assert_eq!(verdict(&records), Verdict::Warn);
        records.push(record("b", "10.0.0.1:10000", 2));
        assert_eq!(verdict(&records), Verdict::Fail);
        records.push(record("b", "10.0.0.2:10000", 3));
        assert_eq!(verdict(&records), Verdict::Ok, "the address was corrected at a later start");
    }
}
