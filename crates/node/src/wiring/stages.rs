//! Constructs each stage with its links and doorbell, and starts its thread.

use {
    super::{QuicRuntimes, contacts, failover, sockets::Ports},
    crate::{
        config::Config,
        durable::DurablePoint,
        shared::Shared,
        stage::{ExitLatch, Stage, StageThread},
        stages::{
            account_index::AccountIndexStage,
            accounts::AccountsStage,
            block_engine::BlockEngineStage,
            earnings::EarningsStage,
            follow::FollowStage,
            forwarding::ForwardingStage,
            gossip::GossipStage,
            history::HistoryStage,
            producer::{ProducerLinks, ProducerStage},
            repair::{RepairLinks, RepairPorts, RepairStage},
            replay::ReplayStage,
            role::{RoleChainWatch, RoleSetup, RoleStage},
            roots::RootStage,
            send_transaction::SendTransactionStage,
            shreds::ShredStage,
            snapshots::{SnapshotStage, TrustedArchives},
            store::{FileChecker, FileSetup, StoreStage, VotedBlocks},
            stream::StreamStage,
            tower::{TowerLinks, TowerStage},
            tpu::TpuStage,
            voting::{VoteSenders, VotingStage},
            votor::{VotorLinks, VotorPorts, VotorStage},
        },
        startup::{
            roles::{Role, role_config_of},
            store,
        },
        topology::{
            Bells, BlockEngineOut, GossipOut, ProducerOut, Readers, RepairOut, ReplayOut, RoleOut, RootsOut,
            SendTransactionOut, ShredsOut, SnapshotsOut, StoreOut, TpuOut, VoteOut, VotingOut, VotorOut, Writers,
        },
    },
    std::{fmt::Display, sync::Arc},
    tandem_admin::store_inspector::SharedIdentity,
    tandem_bank::Bank,
    tandem_chain::DiskWriter,
    tandem_env::{Doorbell, MonotonicClock, exit::Failure, random_seed, wall_clock},
    tandem_failover::{Consensus, OwnerInfo, StoreSetup},
    tandem_fence::records::Preference,
    tandem_gossip::Gossip,
    tandem_identity::Keyring,
    tandem_ledger::{Blockstore, BlockstoreReader},
    tandem_net::TpuIdentity,
    tandem_role::{catch_up::Cluster, config as role_config, machine::Machine},
    tandem_tower_storage::ChainFork,
    tandem_types::InstanceId,
};

pub(super) struct Parts<'a> {
    pub(super) config: &'a Config,
    pub(super) shared: Shared,
    pub(super) keyring: &'a Arc<Keyring>,
    pub(super) writers: &'a Writers,
    pub(super) readers: Readers,
    pub(super) bells: Bells,
    pub(super) consensus: Consensus,
    pub(super) clock: MonotonicClock,
    pub(super) exit: ExitLatch,
    pub(super) role: Role,
    pub(super) cluster: Cluster,
    pub(super) fork: ChainFork,
    pub(super) instance: InstanceId,
    pub(super) runs: crate::startup::runs::History,
    pub(super) kv: store::Store,
    pub(super) pair_identity: SharedIdentity,
    pub(super) tls: TpuIdentity,
    pub(super) history: Option<DiskWriter>,
    pub(super) stream_log: Option<Arc<tandem_grpc::Log>>,
    pub(super) pair: Arc<tandem_admin::pair::PairView>,
}

impl Parts<'_> {
    /// Starts each stage on its own thread, beginning with those nearest to the network.
    pub(super) fn start(
        self,
        quic: &QuicRuntimes,
        ledger: Blockstore,
        reader: &BlockstoreReader,
        (root, archives): (Arc<Bank>, Option<TrustedArchives>),
        ports: &Ports,
    ) -> Result<(Vec<StageThread>, Arc<DurablePoint>), Failure> {
        let Parts {
            config,
            pair,
            shared,
            keyring,
            writers,
            readers,
            bells,
            consensus,
            clock,
            exit,
            role,
            cluster,
            fork,
            instance,
            runs,
            kv,
            pair_identity,
            tls,
            history,
            stream_log,
        } = self;
        let mut threads = Vec::new();
        let mut spawn = |name: &'static str, stage: Box<dyn Stage>, bell: &Doorbell| -> Result<(), Failure> {
            let thread = StageThread::spawn(name, stage, bell.clone(), clock, exit.clone())
                .map_err(|error| Failure::failed(format!("starting the {name} stage: {error}")))?;
            threads.push(thread);
            Ok(())
        };
        let vote_account = shared.node_state.vote_account;
        let voters = ports.votor_sender(quic.votes_out.handle(), &tls, &shared.node_state)?;

        // The store is opened first, because it may refuse the start.
        let owner = OwnerInfo {
            instance,
            host: config.roles.host.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            preference: match role.configured {
                role_config::ConfiguredRole::Primary => Preference::Primary,
                role_config::ConfiguredRole::Secondary => Preference::Secondary,
            },
            require_tower: config.roles.require_tower,
        };
        let open = kv.opener(config, (shared.node_state.genesis_hash, fork), vote_account, instance);
        let (keys, identity) = (keyring.vote_keys(), role.identity);
        let setup = StoreSetup { keys: keys.clone(), open, owner, vote_account, identity, wall_clock };
        let is_shared = matches!(kv, store::Store::Etcd { .. });
        let files = FileSetup {
            ledger: config.ledger.clone(),
            tower_folder: kv.custom_folder(&config.ledger).map(Into::into),
            judge: FileChecker {
                node_state: shared.node_state.clone(),
                is_alpenglow: root.is_alpenglow(),
                hard_fork: fork.last,
            },
            keys: keys.clone(),
            instance,
            is_shared,
            is_primary: role.configured == role_config::ConfiguredRole::Primary,
            adopts: config.roles.adopt_chain_tower,
        };
        let store = StoreStage::new(StoreOut::of(writers), readers.store, setup)?;
        let store = store.with_files(files).publishing_writes(shared.clone());
        let store = store.keeping(VotedBlocks::new(shared.node_state.clone(), ledger.syncer()));
        spawn("store", Box::new(store), &bells.store)?;
        let senders = VoteSenders { tower: ports.vote_sender.clone(), alpenglow: voters.clone() };
        let voting = VotingStage::new(shared.clone(), VotingOut::of(writers), readers.voting, senders, keys);
        spawn("promise", Box::new(voting), &bells.voting)?;

        // This is the one place that decides who votes. Every other stage just writes to the link `voter`.
        let out = VoteOut::of(writers);
        match consensus {
            Consensus::Alpenglow => {
                let follow = FollowStage::new(shared.clone(), out, readers.vote, root.clone());
                spawn("follow", Box::new(follow), &bells.vote)?;
                let (ports, sender) = ports.votor.as_ref().zip(voters).expect("invariant: Alpenglow has its ports");
                let links = VotorLinks { packets: readers.votor_packets, blocks: readers.votor, voter: readers.voter };
                let ports = VotorPorts { peers: ports.peers.clone(), sender };
                let votor = VotorStage::new(shared.clone(), VotorOut::of(writers), links, ports, &bells.voter, &root)
                    .map_err(|error| no_threads("ballots", &error))?;
                spawn("ballots", Box::new(votor.with_relayed(readers.relayed)), &bells.voter)?;
            }
            Consensus::TowerBft => {
                let config = tandem_vote::Config {
                    vote_account: vote_account.unwrap_or_default(),
                    identity: role.identity.unwrap_or_default(),
                };
                let links = TowerLinks { chain: readers.vote, voter: readers.voter };
                spawn(
                    "vote",
                    Box::new(TowerStage::new(shared.clone(), out, links, config, root.clone())),
                    &bells.voter,
                )?;
            }
        }

        let replay_until = reader.highest_slot().filter(|slot| reader.is_complete(*slot)).unwrap_or_default();
        let machine = Machine::new(role_config_of(config, role), instance, role.identity, keyring.standby())
            .on_machine(Some(runs.machine_id), runs.dead_runs);
        let (genesis_hash, to_role) = (shared.node_state.genesis_hash, writers.role.blocking());
        let mut watch_identity =
            failover::identity_watcher(config, &kv, genesis_hash, instance, (keyring.clone(), pair_identity), to_role);
        let shared_store = role.identity.map(&mut watch_identity).transpose()?.flatten();
        let setup = RoleSetup {
            machine,
            consensus,
            keyring: keyring.clone(),
            heard: writers.role.blocking(),
            tls: tls.clone(),
            chain: RoleChainWatch::new(cluster, replay_until.min(reader.root())),
            store_name: kv.name(),
            shared_store,
            watch_identity,
            commit: config.commit,
        };
        let role_stage = RoleStage::new(shared.clone(), RoleOut::of(writers), readers.role, exit.clone(), setup);
        spawn("role", Box::new(role_stage.with_files(is_shared)), &bells.role)?;

        let (out, keys) = (ProducerOut::of(writers), keyring.block_keys());
        let links =
            ProducerLinks { inbox: readers.producer, transactions: readers.transactions, bundles: readers.bundles };
        let producer = ProducerStage::new(shared.clone(), out, keys, links, &bells.producer, root.clone())
            .map_err(|error| no_threads("producer", &error))?;
        spawn("producer", Box::new(producer), &bells.producer)?;
        let (out, allows_private) = (BlockEngineOut::of(writers), config.network.allow_private_addresses);
        let engine = BlockEngineStage::new(shared.clone(), out, keyring.engine_keys(), allows_private);
        spawn("block-engine", Box::new(engine), &bells.block_engine)?;
        let earnings = EarningsStage::new(shared.clone(), readers.earnings, config.ledger.clone());
        spawn("earnings", Box::new(earnings), &bells.earnings)?;
        let (forks, node_state, bell) = (root.forks().clone(), shared.node_state.clone(), bells.history.clone());
        let durable =
            DurablePoint::new(forks.clone(), node_state.clone(), ledger.syncer(), bell, config.write_cache_bytes);
        let durable = Arc::new(durable);
        let roots = RootStage { orders: readers.roots, out: RootsOut::of(writers), durable: durable.clone() };
        spawn("roots", Box::new(roots), &bells.roots)?;
        if !config.account_index.by.is_empty() {
            let stage = AccountIndexStage::new(forks.clone(), node_state.clone(), exit.clone());
            spawn("account-index", Box::new(stage), &Doorbell::default())?;
        }
        spawn(
            "accounts",
            Box::new(AccountsStage::new(forks, node_state, durable.clone(), exit.clone())),
            &bells.accounts,
        )?;
        if let Some(writer) = history {
            spawn("history", Box::new(HistoryStage::new(shared.clone(), writer)), &bells.history)?;
        }
        if let Some(how) = config.write_snapshots {
            let (links, place) = ((SnapshotsOut::of(writers), readers.snapshots), (config.archives.clone(), how));
            let forks = root.forks().clone();
            let mut stage = SnapshotStage::new(shared.clone(), links, exit.clone(), forks, place, archives);
            stage.has_ready_standby = Box::new(move || pair.has_ready_standby());
            stage.durable = Some(durable.clone());
            spawn("snapshots", Box::new(stage), &bells.snapshots)?;
        }
        if let Some(log) = stream_log {
            let stream = StreamStage::new(readers.stream, shared.node_state.clone(), log, root.slot());
            spawn("stream", Box::new(stream), &bells.stream)?;
        }
        let due = config.write_snapshots.map(|how| how.intervals);
        let replay = ReplayStage::new(shared.clone(), ReplayOut::of(writers), readers.replay, root, due);
        spawn("replay", Box::new(replay), &bells.replay)?;
        let shreds = ShredStage::new(
            shared.clone(),
            ShredsOut::of(writers),
            (readers.tvu_packets, readers.shreds),
            &bells.shreds,
            (ports.tvu.clone(), ports.vote_sender.clone()),
            ledger,
            contacts::address_rule(config),
        );
        let shreds = shreds.map_err(|error| no_threads("shreds", &error))?;
        spawn("shreds", Box::new(shreds), &bells.shreds)?;
        let repair = RepairStage::new(
            shared.clone(),
            RepairOut::of(writers),
            RepairLinks {
                answers: readers.repair_packets,
                requests: readers.serve_repair_packets,
                inbox: readers.repair,
            },
            RepairPorts { client: ports.repair.clone(), server: ports.serve_repair.clone() },
            &bells.repair,
            [random_seed(), random_seed(), random_seed()],
        );
        let repair = repair.map_err(|error| no_threads("repair", &error))?;
        spawn("repair", Box::new(repair), &bells.repair)?;
        let tpu = TpuStage::new(shared.clone(), TpuOut::of(writers), readers.tpu_packets, readers.vote_packets)
            .map_err(|error| no_threads("tpu", &error))?;
        let tpu = tpu.with_forwarded(readers.tpu_forwards_packets, readers.relayed_transactions);
        spawn("tpu", Box::new(tpu), &bells.tpu)?;
        let sender = ports.quic_client(quic.transactions.handle(), &tls)?;
        let forwarding = ForwardingStage::new(shared.clone(), readers.forwards, sender.clone());
        spawn("forwarding", Box::new(forwarding), &bells.forwarding)?;
        let send_transaction = SendTransactionStage::new(
            shared.clone(),
            SendTransactionOut::of(writers),
            readers.send_transaction,
            sender,
            config.tpu.clone(),
        );
        spawn("courier", Box::new(send_transaction), &bells.send_transaction)?;
        let contact = (**shared.node_state.contact.load()).clone();
        let gossip = Gossip::new(contacts::gossip_config(config), contact, random_seed());
        let gossip = GossipStage::new(
            shared,
            GossipOut::of(writers),
            (readers.gossip_packets, readers.gossip),
            ports.gossip.clone(),
            gossip,
            !config.network.entrypoints.is_empty(),
        );
        spawn("gossip", Box::new(gossip), &bells.gossip)?;
        Ok((threads, durable))
    }
}

fn no_threads(stage: &str, error: &impl Display) -> Failure {
    Failure::failed(format!("starting the threads of the {stage} stage: {error}"))
}
