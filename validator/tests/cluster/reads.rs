//! Tests that no RPC response or notification mixes accounts of different slots while the root advances quickly.

use {
    crate::{VALIDATOR, VOTER_A},
    serde_json::{Value, json},
    solana_sdk_ids::{stake, sysvar},
    std::{collections::BTreeSet, net::TcpStream, thread, time::Duration},
    tandem_env::exit::Failure,
    tandem_lab::harness::{Cluster, ClusterSpec, Stake},
    tungstenite::{Message, WebSocket, stream::MaybeTlsStream},
};

type Socket = WebSocket<MaybeTlsStream<TcpStream>>;

fn start() -> Result<Cluster, Failure> {
    ClusterSpec::new(VALIDATOR).voter(VOTER_A, Stake::percent(100)).epoch_slots(32).start()
}

fn connect(cluster: &Cluster) -> Socket {
    let (socket, _) = tungstenite::connect(cluster.node(VOTER_A).url().replace("http", "ws")).unwrap();
    let MaybeTlsStream::Plain(stream) = socket.get_ref() else { panic!("the connection has TLS") };
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    socket
}

fn read(socket: &mut Socket) -> Value {
    serde_json::from_str(socket.read().unwrap().to_text().unwrap()).unwrap()
}

fn subscribe(socket: &mut Socket, method: &str, key: &str) {
    let params = json!([key, { "commitment": "confirmed", "encoding": "base64" }]);
    let request = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    socket.send(Message::text(request.to_string())).unwrap();
    assert!(read(socket)["result"].is_u64());
}

/// Checks under load that `getMultipleAccounts` reads one slot, by asking for the Clock sysvar first and last.
fn read_clocks(cluster: &Cluster, reads: usize) {
    let between = std::iter::repeat_n(sysvar::slot_history::id(), 98);
    let keys = [sysvar::clock::id()].into_iter().chain(between).chain([sysvar::clock::id()]).map(|key| key.to_string());
    let keys = Vec::from_iter(keys);
    let run = |commitment: &str| {
        let (rpc, slice) = (cluster.rpc(VOTER_A), json!({ "offset": 0, "length": 8 }));
        let config = json!({ "commitment": commitment, "encoding": "base58", "dataSlice": slice });
        let read = |_| {
            let answer: Value = rpc.call("getMultipleAccounts", json!([keys, config])).unwrap();
            let slot = answer["context"]["slot"].as_u64().unwrap();
            for clock in [0, 99].map(|at| answer["value"][at]["data"][0].as_str().unwrap()) {
                assert_eq!(bs58::decode(clock).into_vec().unwrap(), slot.to_le_bytes(), "slot {slot} at {commitment}");
            }
            slot
        };
        (0..reads / 8).map(read).collect::<BTreeSet<u64>>().len()
    };
    let slots = thread::scope(|scope| {
        let threads = ["finalized", "processed"].repeat(4).into_iter().map(|level| scope.spawn(move || run(level)));
        Vec::from_iter(threads).into_iter().map(|thread| thread.join().unwrap()).max().unwrap()
    });
    println!("none of {reads} reads in {slots} slots mixes two slots");
}

/// Checks that `programSubscribe` reports the same stake rewards as `accountSubscribe` on a stake account.
fn follow_rewards(cluster: &Cluster, rewards: usize, meanwhile: impl FnOnce()) -> Result<(), Failure> {
    let config = json!({ "encoding": "base64", "filters": [{ "dataSize": 200 }] });
    let stakes: Value = cluster.node(VOTER_A).call("getProgramAccounts", json!([stake::id().to_string(), config]))?;
    let (mut of_program, mut of_account) = (connect(cluster), connect(cluster));
    subscribe(&mut of_program, "programSubscribe", &stake::id().to_string());
    subscribe(&mut of_account, "accountSubscribe", stakes[0]["pubkey"].as_str().unwrap());
    meanwhile();
    for _ in 0..rewards {
        let expected = read(&mut of_account)["params"]["result"].take();
        let mut all = std::iter::repeat_with(|| read(&mut of_program)["params"]["result"].take());
        let is_due = |result: &Value| result["context"]["slot"].as_u64() >= expected["context"]["slot"].as_u64();
        let result = all.find(|result| is_due(result) && result["value"]["pubkey"] == stakes[0]["pubkey"]).unwrap();
        assert_eq!((&result["context"], &result["value"]["account"]), (&expected["context"], &expected["value"]));
    }
    println!("{rewards} of {rewards} stake rewards reached programSubscribe");
    Ok(())
}

#[test]
fn reads_keep_to_their_slot_and_a_stake_reward_reaches_the_program_subscriber() -> Result<(), Failure> {
    let cluster = start()?;
    follow_rewards(&cluster, 1, || read_clocks(&cluster, 2_000))?;
    cluster.finish()
}

mod long {
    use {super::*, std::time::Instant, tandem_types::Pubkey};

    #[test]
    fn many_reads_keep_to_their_slot_and_idle_subscriptions_cost_no_time() -> Result<(), Failure> {
        let cluster = start()?;
        follow_rewards(&cluster, 8, || read_clocks(&cluster, 100_000))?;
        let cores = || {
            let time = || cluster.node(VOTER_A).process.as_ref().unwrap().processor_time().unwrap();
            let (before, began) = (time(), Instant::now());
            thread::sleep(Duration::from_secs(10));
            time().saturating_sub(before).div_duration_f64(began.elapsed())
        };
        let (alone, mut socket) = (cores(), connect(&cluster));
        (0..100_000).for_each(|_| subscribe(&mut socket, "accountSubscribe", &Pubkey::new_unique().to_string()));
        let subscribed = cores();
        println!("the node uses {alone:.3} cores, and {subscribed:.3} with 100,000 idle subscriptions");
        assert!(subscribed < alone + 0.05);
        cluster.finish()
    }
}
