//! `validator test-validator`: one node without etcd that replaces `solana-test-validator` in application tests.

mod accounts;
mod folder;
mod standard;

use {
    crate::{
        args::{Cli, TestValidatorArgs},
        config,
    },
    clap::{CommandFactory, Parser, ValueEnum, parser::ValueSource},
    folder::{FAUCET, IDENTITY, KEY_FILES, VOTE_ACCOUNT},
    serde_json::json,
    std::{
        ffi::OsString,
        io::{self, IsTerminal, Write},
        net::{Ipv4Addr, SocketAddr},
        path::Path,
        thread,
        time::{Duration, SystemTime, UNIX_EPOCH},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_env::exit::{Failure, Status},
    tandem_genesis::{
        AgaveRelease, DevelopmentGenesis, GENESIS_FILE, Genesis, Program, ValidatorSpec, bls_pubkey, mark_new_cluster,
    },
    tandem_node::config::Config,
    tandem_types::{Keypair, Signer, Slot},
};

const SOL: u64 = 1_000_000_000;

/// Creates the test ledger if there is none, and runs its node until a signal ends it.
pub fn test_validator(cli: &Cli, args: &TestValidatorArgs, words: &[OsString]) -> Result<(), Failure> {
    // `TANDEM_LEDGER` names the ledger of a real validator.
    let is_typed = Cli::command().get_matches_from(words).value_source("ledger") == Some(ValueSource::CommandLine);
    let ledger = if is_typed { cli.ledger.as_path() } else { Path::new("test-ledger") };
    folder::check(ledger, args.reset)?;
    if args.reset || !ledger.join(GENESIS_FILE).exists() {
        create(ledger, args)?;
    }
    let node = Cli::try_parse_from(node_flags(ledger, args)).map_err(Failure::usage)?;
    // A test must neither page whoever runs it nor report to their metrics server.
    let config = Config { notify: Default::default(), influx: None, ..config::read(ledger, &node.run)? };
    config::start_log(&config)?;
    if !args.quiet && !args.log {
        let ip = if args.bind_address.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { args.bind_address };
        let (address, identity) = (SocketAddr::new(ip, args.rpc_port), config.keys.identity.pubkey().to_string());
        println!("Ledger location: {}\nLog: {}", ledger.display(), ledger.join("validator.log").display());
        thread::spawn(move || show_progress(address, &identity));
    }
    tandem_node::run(config)
}

/// Creates a new test ledger. It reads all inputs first, so that a wrong flag does not destroy the old ledger.
fn create(ledger: &Path, args: &TestValidatorArgs) -> Result<(), Failure> {
    let keys = KEY_FILES.map(|_| Keypair::new());
    let [identity, vote, stake, faucet] = keys.each_ref().map(Signer::pubkey);
    let bls = Some(bls_pubkey(&keys[0]).map_err(Failure::failed)?);
    let validator = ValidatorSpec { identity, vote, stake, lamports: 500 * SOL, stake_lamports: 1_000_000 * SOL, bls };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed();
    let mut plan = DevelopmentGenesis {
        slots_per_epoch: args.slots_per_epoch,
        alpenglow: args.alpenglow,
        release: AgaveRelease::V4_4,
        deactivated_features: args.deactivate_feature.clone(),
        vote_commission_percent: 0,
        ..DevelopmentGenesis::new(now, faucet, u64::from(args.faucet_sol) * SOL, vec![validator])
    };
    plan.programs = vec![Program { id: identity, accounts: accounts::read(args, &plan)? }];
    let mut config = plan.build().map_err(|error| Failure::caused(Status::Usage, &error))?.config;
    // The vote account pays for its admission in every epoch, and a test may run through many short ones.
    config.accounts.entry(vote).and_modify(|account| account.lamports = 1_000_000 * SOL);
    let genesis = Genesis::new(config).map_err(|error| Failure::caused(Status::Usage, &error))?;
    folder::renew(ledger, &keys)?;
    mark_new_cluster(ledger)
        .and_then(|()| genesis.write(ledger))
        .map_err(|error| Failure::caused(Status::Failed, &error))
}

fn node_flags(ledger: &Path, args: &TestValidatorArgs) -> Vec<OsString> {
    let mut flags = format!(
        "validator --bind-address 127.0.0.1 --rpc-bind-address {} --rpc-port {} --limit-ledger-size {} --full-rpc-api \
         --enable-rpc-transaction-history --no-snapshots --no-port-check",
        args.bind_address, args.rpc_port, args.limit_ledger_size
    );
    flags.extend(args.grpc_port.map(|port| format!(" --grpc-port {port} --grpc-bind-address {}", args.bind_address)));
    flags.extend(args.gossip_port.map(|port| format!(" --gossip-port {port}")));
    flags.extend(args.rpc_pubsub_enable_block_subscription.then_some(" --rpc-pubsub-enable-block-subscription"));
    flags.extend(args.rpc_pubsub_enable_vote_subscription.then_some(" --rpc-pubsub-enable-vote-subscription"));
    let indexes = args.account_index.iter().filter_map(ValueEnum::to_possible_value);
    flags.extend(indexes.map(|index| format!(" --account-index {}", index.get_name())));
    let mut words: Vec<OsString> = flags.split(' ').map(Into::into).collect();
    words.extend(args.dynamic_port_range.iter().map(|range| format!("--dynamic-port-range={range}").into()));
    let log = if args.log { "-".into() } else { ledger.join("validator.log") };
    let keys = [("--identity", IDENTITY), ("--vote-account", VOTE_ACCOUNT), ("--faucet-keypair", FAUCET)];
    for (flag, path) in keys.map(|(flag, name)| (flag, ledger.join(name))).into_iter().chain([("--log", log)]) {
        words.extend([flag.into(), path.into()]);
    }
    words
}

/// Prints the test validator's URLs once it produces blocks. In a terminal, it then keeps showing the current slots.
fn show_progress(address: SocketAddr, identity: &str) {
    let rpc = RpcClient::new(address);
    let slot =
        |commitment: &str| rpc.call::<Slot>("getSlot", json!([{ "commitment": commitment }])).unwrap_or_default();
    while slot("processed") == 0 {
        thread::sleep(Duration::from_millis(50));
    }
    let websocket = SocketAddr::new(address.ip(), address.port() + 1);
    println!("Identity: {identity}\nJSON RPC URL: http://{address}\nWebSocket PubSub URL: ws://{websocket}");
    let mut out = io::stdout();
    while out.is_terminal() {
        let [processed, confirmed, finalized] = ["processed", "confirmed", "finalized"].map(slot);
        let line =
            format!("\rProcessed slot: {processed} | Confirmed slot: {confirmed} | Finalized slot: {finalized} ");
        let _the_terminal_may_be_gone = out.write_all(line.as_bytes()).and_then(|()| out.flush());
        thread::sleep(Duration::from_millis(250));
    }
}
