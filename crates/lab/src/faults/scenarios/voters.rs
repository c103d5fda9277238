//! The scenarios with a small validator's vote for a far future slot, and with a change of the authorized voter.

use {
    super::operator,
    crate::{
        faults::{
            lab::{CATCH_UP, END, Lab, until},
            round::Round,
        },
        harness::{
            active, authorize_voter,
            cluster::{PRIMARY, SECONDARY},
            small_voter::SmallVoter,
            standing_by,
        },
        interrupt,
    },
    serde_json::{Value, json},
    std::{
        net::SocketAddr,
        time::{Duration, Instant},
    },
    tandem_admin::client::AdminClient,
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
    tandem_types::{Keypair, Signer},
};

/// How many slots ahead the bogus vote is: far beyond any plausible tip, but within the epochs with known stakes.
const FAR_SLOTS: u64 = 2_000;

/// Sends a small validator's vote for a far future slot. The failover pair must not conclude that it has fallen behind.
pub fn far_vote(lab: &mut Lab) -> Result<Round, Failure> {
    let small = SmallVoter { node: lab.key("voter-small-identity")?, account: lab.key("voter-small-vote")?.pubkey() };
    let before = lab.cluster.status(PRIMARY)?;
    let far = before.tip + FAR_SLOTS;
    let contacts = [PRIMARY, SECONDARY].map(|index| contact(lab, index));
    let [primary, secondary] = contacts;
    let (primary, secondary) = (primary?, secondary?);
    small.send_to_vote_ports(far, &[address(&primary, "tpu_vote")?, address(&secondary, "tpu_vote")?])?;
    let version = primary["shred_version"].as_u64().and_then(|version| u16::try_from(version).ok());
    let version = version.ok_or_else(|| Failure::failed("contact-info shows no shred version"))?;
    let nodes = small.gossip(far + 1, version, &[address(&primary, "gossip")?, address(&secondary, "gossip")?])?;
    if lab.is_alpenglow {
        // Votes go to nodes with a stake only.
        let owner = nodes.iter().find(|node| node.pubkey == lab.cluster.pair_identity);
        small.send_votes(far, version, owner.ok_or_else(|| Failure::failed("gossip does not show the owner"))?)?;
    }
    // The status is polled repeatedly while this is that validator's newest vote.
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(3) {
        for index in [PRIMARY, SECONDARY] {
            let status = lab.cluster.status(index)?;
            if !status.caught_up || status.cluster_tip >= far {
                let (tip, cluster) = (status.tip, status.cluster_tip);
                return Err(Failure::failed(format!("one voter named slot {far}: tip {tip}, the cluster's {cluster}")));
            }
        }
        interrupt::pause(Duration::from_millis(100))?;
    }
    if lab.cluster.status(PRIMARY)?.term != before.term {
        return Err(Failure::failed("the identity changed hands by one voter's word"));
    }
    operator::planned(lab)
}

/// Changes the authorized voter. Machines without the new key must give up the identity until they are given that key.
pub fn rotated(lab: &mut Lab) -> Result<Round, Failure> {
    let new = lab.cluster.keys.join("new-voter.json");
    tandem_identity::write_keypair_file(&Keypair::new(), &new).map_err(Failure::failed)?;
    authorize_voter(&lab.cluster, &lab.key("new-voter")?)?;
    // The change takes effect two epochs later. The owner lacks the key, so it must release the identity.
    lab.cluster.gone(PRIMARY, &[Status::Refused], 2 * CATCH_UP)?;
    // The secondary and the restarted primary lack the key too.
    if lab.cluster.set_identity(SECONDARY, "validator-keypair", &[]).is_ok() {
        return Err(Failure::failed("a machine without the voter's key took the identity"));
    }
    lab.cluster.start(PRIMARY)?;
    lab.cluster.wait_for(PRIMARY, "caught up", CATCH_UP, standing_by)?;
    until("it says which key is missing", END, || lab.has_logged(PRIMARY, "no key given to this node may vote"))?;
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(5) {
        if lab.cluster.status(PRIMARY)?.term.is_some() {
            return Err(Failure::failed("a primary without the voter's key has claimed"));
        }
        interrupt::pause(Duration::from_millis(100))?;
    }
    lab.end(PRIMARY)?;
    let since = unix_nanos();
    let started = Instant::now();
    lab.cluster.nodes[PRIMARY].changes.insert("--authorized-voter", Some(new.display().to_string()));
    lab.cluster.start(PRIMARY)?;
    lab.cluster.wait_for(PRIMARY, "become ACTIVE with the new voter", CATCH_UP, active)?;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    lab.wait_vote(PRIMARY, CATCH_UP)?;
    lab.round(since, PRIMARY, ms)
}

fn contact(lab: &Lab, index: usize) -> Result<Value, Failure> {
    AdminClient::connect_within(&lab.cluster.nodes[index].ledger, Duration::from_secs(2))?
        .call("contactInfo", json!([]))
}

fn address(contact: &Value, name: &str) -> Result<SocketAddr, Failure> {
    let address = contact[name].as_str().and_then(|address| address.parse().ok());
    address.ok_or_else(|| Failure::failed(format!("contact-info shows no {name}")))
}
