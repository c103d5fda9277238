//! Builds the role machine that the first line of a case describes.

use {
    super::{ME, identity, standby, words::Words},
    crate::{
        config::{CHAIN_TOWER_HOLD_SLOTS, Config, ConfiguredRole, Failback, LISTEN_SLOTS, OnLoss, OnRestart},
        machine::Machine,
    },
    std::time::Duration,
    tandem_types::InstanceId,
};

pub(super) fn machine(words: &Words) -> Machine {
    let primary = words.has("primary");
    let on = |word: &str| if words.has(word) { OnLoss::Standby } else { OnLoss::Exit };
    let config = Config {
        role: if primary { ConfiguredRole::Primary } else { ConfiguredRole::Secondary },
        host: if primary { "alpha".into() } else { "beta".into() },
        failback: if words.has("sticky") { Failback::Sticky } else { Failback::Preferred },
        on_restart: if words.has("resumes") { OnRestart::Resume } else { OnRestart::ByRole },
        on_identity_loss: on("loss-standby"),
        on_store_loss: on("store-loss-standby"),
        is_self_restart: words.has("self-restart"),
        exit_timeout: words.number("exit-timeout").map(Duration::from_millis),
        require_tower: words.has("require-tower"),
        adopt_chain_tower: words.has("adopts"),
        store_is_exclusive: words.has("file-store"),
        store_timeout: Duration::from_secs(if words.has("long-wait") { 30 } else { 5 }),
        intent_deadline: Duration::from_millis(if words.has("unasked") { 0 } else { 2000 }),
        caught_up_slots_max: 8,
        replay_deadline: Duration::from_millis(10_000),
        takeover_deadline: Duration::from_millis(30_000),
        chain_tower_hold_slots: CHAIN_TOWER_HOLD_SLOTS,
        listen_slots: if words.has("listens") { LISTEN_SLOTS } else { 0 },
        standby_poll: Duration::from_millis(5000),
        release_poll: Duration::from_millis(100),
    };
    let machine = Machine::new(config, ME, (primary || words.has("knows")).then(identity), standby());
    // These are the runs of the owners `alpha` and `gamma` in the cases.
    let dead_runs =
        if words.has("recorded-runs") { vec![InstanceId([2; 16]), InstanceId([3; 16])] } else { Vec::new() };
    machine.on_machine(Some("this".into()), dead_runs)
}
