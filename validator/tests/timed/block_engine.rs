//! Tests moving the identity between machines (`TANDEM_TEST_HANDOVERS` times) while a Jito block engine sends bundles.

use {
    crate::VALIDATOR,
    serde_json::{Value, json},
    std::{
        thread,
        time::{Duration, Instant},
    },
    tandem_lab::{
        block_engine::{searcher, searcher::TIP_LAMPORTS, server::Engine, tip_programs},
        harness::{Cluster, ClusterSpec, LIMIT, Signal, Stake, standing_by, until},
    },
    tandem_status::NodeStatus,
};

const VOTER: &str = "voter";
const PRIMARY: &str = "primary";
const SECONDARY: &str = "secondary";
const ROUND_TRIP: Duration = Duration::from_millis(100);

fn is_warm(status: &NodeStatus) -> bool {
    let engine = status.block_engine.as_ref();
    standing_by(status) && engine.is_some_and(|engine| engine.region.is_some() && !engine.is_connected)
}

/// Sends a good and a failing bundle again and again, until a good one is finalized.
fn land_a_bundle(cluster: &Cluster, engine: &Engine) {
    let (rpc, faucet) = (cluster.rpc(VOTER), cluster.keypair("faucet").unwrap());
    let mut sent = Vec::new();
    until("a bundle is finalized", LIMIT, &mut [], || {
        thread::sleep(Duration::from_millis(400));
        let blockhash = searcher::blockhash(&rpc).ok_or_else(String::new)?;
        let both = [Some(sent.len() % 3), None].map(|failing| searcher::bundle(&faucet, blockhash, failing));
        both.iter().for_each(|bundle| _ = engine.send(&bundle.transactions));
        sent.push(both);
        sent.iter().rev().take(20).find_map(|[_, good]| good.landed_in(&rpc).unwrap()).ok_or_else(String::new)
    })
    .unwrap();
    assert!(sent.iter().all(|[failing, _]| failing.landed_in(&rpc).unwrap().is_none()));
}

#[test]
fn the_engine_sees_one_login_for_each_handover_and_the_tips_are_paid() {
    let handovers: usize = std::env::var("TANDEM_TEST_HANDOVERS").map_or(3, |count| count.parse().unwrap());
    let engine = Engine::start().unwrap();
    engine.state().round_trip = ROUND_TRIP;
    let spec = ClusterSpec::new(VALIDATOR).voter(VOTER, Stake::percent(68)).pair(Stake::percent(32));
    let spec = spec.pair_flags("--on-identity-loss standby --on-store-loss standby --failback sticky");
    let spec = spec.pair_flags(&tip_programs::validator_flags(&engine.url).join(" "));
    let mut cluster = spec.tip_programs().epoch_slots(64).start().unwrap();
    land_a_bundle(&cluster, &engine);

    let (mut owner, mut standby, mut slowest) = (PRIMARY, SECONDARY, Duration::ZERO);
    for handover in 0..handovers {
        cluster.wait_for(standby, "a warm connection", LIMIT, is_warm).unwrap();
        let before = engine.state().logins.len();
        let kind = ["planned", "kill -9", "SIGSTOP"][handover % 3];
        match kind {
            "kill -9" => cluster.kill(owner),
            "SIGSTOP" => cluster.signal(owner, Signal::STOP),
            _planned => {}
        }
        let streams = engine.state().subscriptions.len();
        cluster.take_over(standby).unwrap();
        let active_at = Instant::now();
        let opened = || engine.state().subscriptions.get(streams).copied().ok_or_else(String::new);
        let took =
            until("the new owner's stream", LIMIT, &mut [], opened).unwrap().saturating_duration_since(active_at);
        match kind {
            "kill -9" => cluster.start(owner).unwrap(),
            "SIGSTOP" => cluster.signal(owner, Signal::CONT),
            _planned => {}
        }
        land_a_bundle(&cluster, &engine);
        cluster.wait_for(owner, "stood by", LIMIT, is_warm).unwrap();
        let logins = engine.state().logins.len() - before;
        println!("handover {handover} ({kind}): {logins} login, stream open {took:?} after ACTIVE");
        assert_eq!(logins, 1);
        (owner, standby, slowest) = (standby, owner, slowest.max(took));
    }
    println!("the slowest stream opened {slowest:?} after ACTIVE, at a round trip of {ROUND_TRIP:?}");
    assert!(engine.state().logins.iter().all(|identity| *identity == cluster.pair_identity));
    check_earnings(&cluster);
    cluster.finish().unwrap();
}

/// Compares the tips that `validator blocks` reports on both machines with each epoch's tip distribution account.
fn check_earnings(cluster: &Cluster) {
    let blocks = |machine, epoch: u64| cluster.json(machine, &format!("blocks --epoch {epoch}")).unwrap();
    let sum = |epoch, field: &str| -> u64 {
        [PRIMARY, SECONDARY].map(|machine| blocks(machine, epoch)["total"][field].as_u64().unwrap()).iter().sum()
    };
    let rpc = cluster.rpc(VOTER);
    let epoch = rpc.call::<Value>("getEpochInfo", json!([])).unwrap()["epoch"].as_u64().unwrap();
    let later = || (sum(epoch + 1, "blocks") > 0).then_some(()).ok_or_else(String::new);
    until("a block in the next epoch", LIMIT, &mut [], later).unwrap();
    let balance = |key: String| {
        rpc.call::<Value>("getBalance", json!([key, { "commitment": "processed" }])).unwrap()["value"].as_u64().unwrap()
    };
    let (tips, share) = (sum(epoch, "tips"), sum(epoch, "builder_share"));
    assert_eq!((tips, share), (sum(epoch, "bundles_landed") * TIP_LAMPORTS, tips / 20));
    // Every epoch's account has its rent, and what is left of the tips after the builder's 5 %.
    let account = |epoch| tip_programs::programs().epoch_account(&cluster.vote_account, epoch).0.to_string();
    let paid: u64 = (0..=epoch).map(|epoch| balance(account(epoch)).saturating_sub(2_060_160)).sum();
    let reported: u64 = (0..=epoch).map(|epoch| sum(epoch, "tips") - sum(epoch, "builder_share")).sum();
    println!("the epochs' accounts were paid {paid} lamports, and the machines report {reported}");
    // A machine that is killed has not recorded its last blocks.
    assert!(reported > 0 && paid >= reported);
}
