//! Tests the role stage when the identity's recorded owner is an earlier process on the same ledger folder.

use {
    super::*,
    crate::{
        stages::{
            role::handover::Stopwatch,
            testing::{World, leader, settle, world},
        },
        startup::runs,
        topology::{Readers, RoleOut},
    },
    tandem_coordination::facts::StoreFacts,
    tandem_failover::inputs::{StoreCommand, VotingInput},
    tandem_fence::records::{Nonce, OwnerRecord, Preference},
    tandem_role::{
        Config, ConfiguredRole, Failback, OnLoss, OnRestart, config::CHAIN_TOWER_HOLD_SLOTS, event::ClaimOrder,
    },
    tandem_types::{InstanceId, Signer, Term, UnixMillis},
};

const HOST: &str = "alpha";

fn stage(world: &World, inbox: Rx<RoleInput>, run: InstanceId) -> RoleStage {
    let history = runs::record(world.folder.path(), HOST, run).expect("recorded");
    let identity = leader().pubkey();
    world.keyring.hold_identity(leader());
    let machine =
        Machine::new(config(), run, Some(identity), Keypair::new().pubkey()).on_machine(None, history.dead_runs);
    let setup = RoleSetup {
        consensus: tandem_failover::Consensus::TowerBft,
        machine,
        keyring: world.keyring.clone(),
        role_sender: world.writers.role.blocking(),
        tls: TpuIdentity::new(&leader()),
        chain: ChainWatch::new(tandem_monitor::catch_up::Cluster::Begun, 0),
        store_name: "a store".to_owned(),
        shared_store: None,
        watch_identity: Box::new(|_| Ok(None)),
        commit: None,
    };
    RoleStage::new(world.shared.clone(), RoleOut::of(&world.writers), inbox, ExitLatch::default(), setup)
}

fn config() -> Config {
    Config {
        role: ConfiguredRole::Primary,
        host: HOST.to_owned(),
        failback: Failback::Preferred,
        on_restart: OnRestart::ByRole,
        exit_timeout: None,
        is_self_restart: false,
        on_identity_loss: OnLoss::Exit,
        on_store_loss: OnLoss::Exit,
        require_tower: false,
        adopt_chain_tower: false,
        store_is_exclusive: false,
        store_timeout: Duration::from_secs(5),
        intent_deadline: Duration::from_secs(2),
        caught_up_slots_max: CAUGHT_UP_SLOTS_MAX,
        replay_deadline: Duration::from_secs(2),
        takeover_deadline: Duration::from_secs(30),
        chain_tower_hold_slots: CHAIN_TOWER_HOLD_SLOTS,
        listen_slots: 0,
        standby_poll: Duration::from_secs(1),
        release_poll: Duration::from_millis(50),
    }
}

fn commands(voting: &mut Rx<VotingInput>) -> Vec<StoreCommand> {
    let commands = std::iter::from_fn(|| voting.pop()).map(|input| match input {
        VotingInput::Store(command) => command,
        _ => panic!("the role stage speaks of the store"),
    });
    commands.collect()
}

fn owned_by(instance: InstanceId) -> Box<StoreFacts> {
    let owner = OwnerRecord {
        term: Term(4),
        instance,
        host: HOST.to_owned(),
        version: String::new(),
        standby_identity: String::new(),
        slot_at_claim: 0,
        released: false,
        lease: None,
        preference: Preference::Primary,
        claimed_at: UnixMillis(0),
        nonce: Nonce::default(),
        vote_account: None,
        moved_to: None,
        ended: None,
        machine: None,
        handover: None,
        release_cause: None,
        handover_cause: None,
    };
    Box::new(StoreFacts {
        owner: Some(owner),
        owner_revision: 70,
        has_record: false,
        has_earlier_chain: false,
        last_vote: None,
        builds_on: None,
        watermark: None,
        intent: None,
        beat: 0,
        accepted: false,
        is_sealed: false,
        directives: Ok(Default::default()),
        directives_revision: 0,
        file: tandem_coordination::facts::FileFacts::Nothing,
    })
}

/// Returns the vote store commands of a restarted primary (process 2, formerly 1) that finds `owner` has the identity.
fn approach(owner: InstanceId) -> Vec<StoreCommand> {
    let (world, readers, _ledger) = world();
    runs::record(world.folder.path(), HOST, InstanceId([1; 16])).expect("recorded");
    let Readers { role, mut voting, .. } = readers;
    let mut stage = stage(&world, role, InstanceId([2; 16]));
    settle(&mut stage);
    let asked = commands(&mut voting);
    let [StoreCommand::Read { read }] = asked[..] else { panic!("{} commands", asked.len()) };
    let event = Event::StoreRead { read, facts: owned_by(owner) };
    world.writers.role.blocking().send(RoleInput::Event(event)).expect("open");
    settle(&mut stage);
    commands(&mut voting)
}

#[test]
fn a_run_of_this_ledger_that_has_ended_is_not_asked_to_let_go() {
    let sent = approach(InstanceId([1; 16]));
    assert!(matches!(
        sent[..],
        [StoreCommand::Claim { claim: ClaimOrder { owner_revision: 70, term_seen: Term(4), .. }, .. }]
    ));
}

#[test]
fn any_other_run_of_this_name_keeps_the_identity_until_it_is_known_to_be_dead() {
    assert!(approach(InstanceId([9; 16])).is_empty());
}

#[test]
fn a_report_tells_the_slots_missed_also_where_nobody_asked_for_it() {
    let mut stopwatch = Stopwatch::default();
    stopwatch.mark("intent");
    let report = tandem_role::event::HandoverReport {
        other_owner: None,
        role: tandem_role::RoleState::Active,
        term: Term(5),
        last_vote_slot: Some(99),
        slots_missed: 4,
    };
    let shown = stopwatch.report(&report, leader().pubkey());
    assert_eq!((shown.slots_missed, shown.last_vote_slot, shown.term), (4, Some(99), Some(5)));
    assert_eq!(shown.phases_ms.keys().collect::<Vec<_>>(), ["adopt", "claim", "intent", "read", "switch"]);
}

#[test]
fn a_vote_for_a_late_block_does_not_take_the_last_vote_back() {
    let (world, readers, _ledger) = world();
    let mut stage = stage(&world, readers.role, InstanceId([1; 16]));
    for slot in [7, 5] {
        let recorded = RoleInput::Event(tandem_role::event::Event::Recorded { slot });
        world.writers.role.blocking().send(recorded).expect("a reader");
    }
    settle(&mut stage);
    assert_eq!(stage.driver.last_vote(), Some(7));
}
