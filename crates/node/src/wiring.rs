//! Starts the node's parts in order, waits for a reason to exit, and stops them in order.

mod contacts;
mod failover;
mod sockets;
mod stages;

pub use crate::startup::{chain::survey_cluster, runtime::QuicRuntimes};

use {
    crate::{
        config::Config,
        divergence,
        release::ReleaseRecorder,
        services::{disks, etcd_survey, grpc, notify, pair, rpc, stranded},
        shadow::Probe,
        shared::Shared,
        signals,
        stage::ExitLatch,
        stages::{relay::drain, stream::StreamTap},
        startup::{
            announce, chain, features, file_limits, restart,
            roles::{keyring_of, role_of},
            runs, runtime, store,
        },
        topology::{self, Bells, RoleInput, StreamOut},
    },
    arc_swap::{ArcSwap, ArcSwapOption},
    sockets::Ports,
    stages::Parts,
    std::{
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
        time::{Duration, SystemTime},
    },
    tandem_admin::{
        self, AdminContext, AdminServer, pair::PairView, startup::Startup, store_inspector::SharedIdentity,
    },
    tandem_chain::{ChainView, History},
    tandem_env::{
        MonotonicClock, PauseDetector,
        exit::{Failure, Status},
        random_instance_id,
    },
    tandem_failover::Consensus,
    tandem_net::TpuIdentity,
    tandem_node_state::{NodeState, NodeStateSetup, influx},
    tandem_status::NodeStatus,
    tandem_telemetry::logging,
    tandem_types::Keypair,
    tokio::sync::broadcast,
};

/// The memory for recent transactions that `getTransaction` and `getBlock` serve.
const HISTORY_BYTES_MAX: usize = 128 << 20;

/// Runs the node until it exits. Returns `Ok` if the exit was requested, and the failure otherwise.
pub fn run(config: Config) -> Result<(), Failure> {
    run_with_probe(config, Probe::default())
}

/// Runs the node like [`run`], and reports each replayed block to `probe`.
pub fn run_with_probe(config: Config, probe: Probe) -> Result<(), Failure> {
    let config = Arc::new(config);
    if config.portable_crypto {
        tandem_types::use_portable_crypto();
        tracing::info!("--portable-crypto: the hand-written SIMD code is off");
    }
    runtime::start_replay_pool(config.threads.replay);
    signals::explain_bus_errors(&config.accounts);
    let clock = MonotonicClock::start();
    let began = clock.now();
    let runtime = runtime::start()?;
    let quic_runtimes = QuicRuntimes::start()?;

    // Run every check that can refuse the start before anything is announced or claimed.
    let files = file_limits::divide_limit()?;
    tandem_admin::usable_socket_path(&config.ledger)?;
    let (mut ledger, reader) = chain::open_blockstore(&config, files.ledger)?;
    let instance = random_instance_id();
    // We hold the ledger's lock, so every process recorded there earlier has exited.
    let runs = runs::record(&config.ledger, &config.roles.host, instance)?;
    let startup = Startup::default();
    startup.begin("opening the accounts");
    let announcer = announce::Announcer::start(&config.ledger, &startup, runtime.handle())?;
    let clients = runtime::start_for_clients(config.threads.rpc)?;
    let page = Arc::new(tandem_dashboard::Content::new(startup.clone()));
    if let Some(address) = config.network.dashboard {
        tandem_dashboard::serve(address, page.clone(), &clients)?;
    }
    crate::startup::first_bank::link_incremental_archives(&config)?;
    let accounts = crate::startup::first_bank::StartAccounts::open(&config, &startup)?;
    let kv = store::open(&config, &runtime)?;
    let listening = tandem_bootstrap::GossipSpy::default();
    let fetch = |wanted, root| {
        startup.begin("looking for a snapshot");
        chain::fetch_missing(&config, &reader, (wanted, root, &accounts), (&kv, &listening), &runtime)
    };
    let load_genesis = || {
        listening.collect_shreds(chain::bootstrap_network(&config, Vec::new()), &config.ledger);
        chain::load_genesis(&config, &reader)
    };
    let (genesis, first) = crate::startup::first_bank::first_bank(&config, &accounts, &fetch, load_genesis)?;
    drop(accounts);
    let early_shreds = listening.finish();
    startup.begin("starting the services");
    let crate::startup::first_bank::Start { root, archives, shred_version } =
        crate::startup::first_bank::begin_at(&config, &genesis, first, &mut ledger)?;
    let restarted = restart::begins_after(&config, &root)?;
    let fork = restart::fork_of(&root, restarted, shred_version);
    restart::abandon_others(&mut ledger, &reader, root.slot(), shred_version)?;
    chain::check_leaders(&config, &root)?;
    features::check(&config, &root, &config.features).map_err(Failure::usage)?;
    let history = chain::open_history(&config, &root)?;
    let role = role_of(&config, &root);
    let ports = Ports::bind(&config, root.is_alpenglow())?;
    let (cluster, new_cluster_marker) = chain::cluster_start(&config, root.slot(), restarted)?;
    let release = ReleaseRecorder::open(config.release_log.as_deref(), new_cluster_marker)?;

    let keyring = Arc::new(keyring_of(&config, role)?);
    failover::take_key(&config, role.identity, &keyring)?;
    let tls = TpuIdentity::new(&Keypair::new());
    let node_key = keyring.node();
    tls.set_signer(node_key.pubkey(), Arc::new(move |message: &[u8]| node_key.sign_handshake(message).ok()));

    let exit = ExitLatch::default();
    let consensus = if root.is_alpenglow() { Consensus::Alpenglow } else { Consensus::TowerBft };
    let bells = Bells::new(consensus);
    let (writers, readers) = topology::build(&bells);
    let contact = contacts::own(&config, &ports, keyring.node().pubkey(), shred_version)?;
    let node_state = Arc::new(NodeState::new(NodeStateSetup {
        root: &root,
        keyring: &keyring,
        contact,
        blockstore: reader.clone(),
        history: History::since(&root, HISTORY_BYTES_MAX, history.as_ref().map(|history| history.disk().clone())),
        genesis_hash: genesis.hash,
        vote_account: config.vote_account.filter(|_| config.voting),
        restart_slot: restarted,
        pause_detector: PauseDetector::start(clock)
            .map_err(|error| Failure::failed(format!("starting the pulse: {error}")))?,
    }));
    probe.started(&node_state, &exit, &writers, &root);
    let leading = Arc::new(crate::leader_context::LeaderContext::new(&config.leading, bells.block_engine.clone()));
    let shared = Shared {
        node_state: node_state.clone(),
        release: Arc::new(release),
        clock,
        probe,
        leading: leading.clone(),
        relay: Default::default(),
        stream: config.grpc.as_ref().map(|_| StreamTap::new(StreamOut::of(&writers))).unwrap_or_default(),
        threads: config.threads,
    };
    let pair_identity: SharedIdentity = Arc::new(ArcSwapOption::from(role.identity.map(Arc::new)));
    let inspector = kv.inspector((genesis.hash, fork), pair_identity.clone(), &config).map(Arc::new);
    node_state.history.root(&[(root.slot(), root.clock().unix_timestamp)]);

    let start = (clock.now().since(began), restarted == Some(root.slot()));
    influx::start(config.influx.clone(), genesis.config.cluster_type, start, &node_state, &runtime)?;
    disks::watch(&config, &kv, &node_state)?;
    etcd_survey::start(&kv, &node_state.metrics.health_inputs)?;
    // Bind JSON-RPC before any claim, as its port may be taken. It reports the node as starting until the stages run.
    let (rpc_files, grpc_files) = if config.grpc.is_some() { files.with_grpc() } else { (files.rpc, 0) };
    let rpc = rpc::start(&config, rpc_files, &clients, &node_state, &writers, &kv)?;
    let stream_log = config.grpc.as_ref().map(|grpc| Arc::new(grpc.settings.new_log(root.slot())));
    let start_grpc = |(config, log)| grpc::start(config, log, grpc_files as usize, &node_state);
    let subscribers = config.grpc.as_ref().zip(stream_log.clone()).map(start_grpc).transpose()?;
    pair::serve(&config, &kv, &shared, (&writers, instance), &runtime)?;
    let recent_slots = node_state.clone();
    let recent_slots = Box::new(move || recent_slots.metrics.recent_slots.newest());
    let pair_view = Arc::new(PairView::new(node_state.status.clone(), inspector.clone(), recent_slots));
    if config.network.dashboard.is_some() || inspector.is_some() {
        page.record_epoch(&config.ledger, &node_state, inspector.clone(), &clients);
    }
    page.pair.get_or_init(|| pair_view.clone());

    // From here on the identity may be claimed, so every exit must release it.
    signals::forward(writers.role.blocking());
    if let store::Store::Etcd { kv: etcd, .. } = &kv {
        tandem_admin::etcd_leader::follow_owner(etcd, &node_state.status)?;
        let etcd = etcd.clone();
        signals::on_reload(Box::new(move || etcd.reload_certificates()));
    }

    let stranded =
        stranded::Watch::new(config.clone(), kv.clone(), &node_state, (role.configured, writers.role.blocking()));

    // Start the stages from the network inwards. Links buffer their input until the reader runs.
    let parts = Parts {
        config: &config,
        shared: shared.clone(),
        keyring: &keyring,
        writers: &writers,
        readers,
        bells,
        consensus,
        clock,
        exit: exit.clone(),
        role,
        cluster,
        fork,
        instance,
        runs,
        kv,
        pair_identity,
        tls: tls.clone(),
        history,
        stream_log,
        pair: pair_view.clone(),
    };
    let (stages, durable) = parts.start(&quic_runtimes, ledger, &reader, (root, archives), &ports)?;
    logging::write_first_line();
    file_limits::log_limits(&files);
    notify::start(&config, &node_state)?;
    crate::startup::first_bank::store_early_shreds(early_shreds, &node_state, writers.shreds.blocking())?;
    stranded.start()?;

    // Accept network traffic only now that the stages run.
    let receivers = ports.receive(&writers, &node_state)?;
    let quic = ports.serve_quic(quic_runtimes.transactions.handle(), &tls, &shared, &writers, &config.tpu)?;
    let votor = ports.serve_votor(quic_runtimes.votes_in.handle(), &tls, &node_state, &writers)?;
    let echo = ports.serve_echo(runtime.handle(), (files.echo / 2).max(1), shred_version)?;
    startup.finish();
    drop(announcer);
    let admin = AdminServer::start(
        &config.ledger,
        AdminContext {
            rpc_addr: config.network.rpc,
            started: SystemTime::now(),
            role: {
                let role = writers.role.blocking();
                Box::new(move |request| role.send(RoleInput::Request(request)))
            },
            contact: node_state.contact.clone(),
            status: node_state.status.clone(),
            voters: keyring.authorized_voters(),
            set_features: features::setter(config.clone(), node_state.clone()),
            set_log_filter: Box::new(logging::set_filter),
            change_setting: Box::new(move |setting| leading.change(setting)),
            writes_snapshots: config.write_snapshots.is_some(),
            failover: inspector,
            pair: pair_view,
            flags: config.flags.clone(),
        },
        files.admin,
        runtime.handle(),
    )?;

    let service =
        crate::services::systemd::Service::ready(node_state.status.clone(), config.init_complete_file.as_deref());
    let reason = divergence::exit_failure(&node_state, service.run(&exit, &node_state.is_restarting));

    // Stop admin and client requests first, then packets, then the stages, and finally their storage.
    tracing::info!("stopping: {reason}");
    drop(admin);
    drop(rpc);
    subscribers.into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
    drain(&shared, &exit, &reason);
    drop(quic);
    drop(votor);
    drop(echo);
    exit.stop_stages();
    ports.stop();
    for stage in stages {
        stage.join();
    }
    durable.close();
    for receiver in receivers {
        // A receiver that panicked has already been reported.
        let _ = receiver.join();
    }
    clients.shutdown_background();
    runtime.shutdown_timeout(Duration::from_millis(500));
    match reason.status {
        Status::Done if node_state.is_restarting.load(Relaxed) && !signals::is_asked_to_end() => {
            Err(stranded::restart())
        }
        Status::Done => Ok(()),
        _failed => Err(reason),
    }
}
