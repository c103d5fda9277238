//! Subscribes many clients to a gRPC server for `ci/bench/load/stream.py`, and prints the update delays as JSON. Usage:
//! `subscribers URL SECONDS UNFILTERED FILTERED STALLED`. The last three are numbers of clients of each kind.

use {
    futures_util::StreamExt,
    std::{error::Error, time::Duration},
    tandem_types::Pubkey,
    tokio::{task::JoinSet, time::sleep},
    yellowstone_grpc_client::GeyserGrpcClient,
    yellowstone_grpc_proto::prelude::{subscribe_update::UpdateOneof, *},
};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Unfiltered,
    /// A client that subscribes to slot updates and to a hundred addresses that no transaction uses.
    Filtered,
    /// The subscriber asks for everything and never reads.
    Stalled,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [url, seconds, counts @ ..] = &args[..] else { return Err("subscribers URL SECONDS COUNT COUNT COUNT".into()) };
    let (mut subscribers, mut delays) = (JoinSet::new(), Vec::new());
    for (kind, count) in [Kind::Unfiltered, Kind::Filtered, Kind::Stalled].into_iter().zip(counts) {
        for _ in 0..count.parse()? {
            subscribers.spawn(subscribe(url.clone(), kind, Duration::from_secs(seconds.parse()?)));
        }
    }
    while let Some(ended) = subscribers.join_next().await {
        delays.extend(ended??);
    }
    delays.sort_by(f64::total_cmp);
    let [median, p99] = [50, 99].map(|percent| delays.get(delays.len() * percent / 100).copied().unwrap_or_default());
    println!(r#"{{"updates": {}, "delay_ms_median": {median:.2}, "delay_ms_p99": {p99:.2}}}"#, delays.len());
    Ok(())
}

/// Subscribes for `time`, and returns the ms from execution to arrival of each account and transaction update.
async fn subscribe(url: String, kind: Kind, time: Duration) -> Result<Vec<f64>> {
    let addresses =
        Vec::from_iter((0..100).filter(|_| kind == Kind::Filtered).map(|_| Pubkey::new_unique().to_string()));
    let accounts = SubscribeRequestFilterAccounts { account: addresses.clone(), ..Default::default() };
    let transactions = SubscribeRequestFilterTransactions { account_include: addresses, ..Default::default() };
    let request = SubscribeRequest {
        accounts: [("accounts".into(), accounts)].into(),
        transactions: [("transactions".into(), transactions)].into(),
        slots: [("slots".into(), Default::default())].into(),
        ..Default::default()
    };
    let mut client = GeyserGrpcClient::build_from_shared(url)?.max_decoding_message_size(64 << 20).connect().await?;
    let (_requests, stream) = client.subscribe_with_request(Some(request)).await?;
    if kind == Kind::Stalled {
        sleep(time).await;
        return Ok(Vec::new());
    }
    let (mut stream, mut delays) = (Box::pin(stream.take_until(sleep(time))), Vec::new());
    while let Some(update) = stream.next().await.transpose()? {
        if let (Some(UpdateOneof::Account(_) | UpdateOneof::Transaction(_)), Some(at)) =
            (update.update_oneof, update.created_at)
        {
            delays.push(
                (tandem_env::unix_nanos() as i64 - at.seconds * 1_000_000_000 - i64::from(at.nanos)) as f64 / 1e6,
            );
        }
    }
    Ok(delays)
}
