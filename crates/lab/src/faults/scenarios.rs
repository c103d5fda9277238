//! The table of fault scenarios. Each starts with a voting primary and a standby, injects a fault, and checks the
//! expected behaviour. It need not clean up, because `Lab::ready` restores the cluster.

mod empty;
mod lost;
mod machine;
mod network;
mod operator;
mod rotated;
mod scenario;
mod store;
mod twin;
mod voters;

pub use scenario::{Requirement, Scenario};

use {
    super::setup::Setup,
    scenario::{FORCED, PLANNED, RESUMES, SAFE_ONLY, Target},
};

const NETWORK: &[Requirement] = &[Requirement::Network];

const USUAL: Scenario = Scenario {
    name: "",
    what: "",
    target: Target::Text(""),
    needs: &[],
    setup: Setup::Usual,
    ruins: false,
    run: operator::planned,
};

pub const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "planned",
        what: "set-identity on the secondary, both alive",
        target: PLANNED,
        run: operator::planned,
        ..USUAL
    },
    Scenario {
        name: "kill-9",
        what: "kill -9 of the owner, then set-identity on the secondary",
        target: FORCED,
        run: machine::kill,
        ..USUAL
    },
    Scenario {
        name: "pause-past-takeover",
        what: "SIGSTOP of the owner, set-identity, then SIGCONT: the old owner wakes up",
        target: FORCED,
        run: machine::pause,
        ..USUAL
    },
    Scenario {
        name: "etcd-refused",
        what: "etcd refuses the owner: it ends with status 8, makes only blocks that it had claimed; the secondary takes over",
        target: FORCED,
        needs: NETWORK,
        run: network::etcd_refused,
        ..USUAL
    },
    Scenario {
        name: "etcd-dropped",
        what: "the owner's packets to etcd vanish: its vote thread does not hang, it ends with status 8",
        target: FORCED,
        needs: NETWORK,
        run: network::etcd_dropped,
        ..USUAL
    },
    Scenario {
        name: "etcd-answers-dropped",
        what: "the owner's packets reach etcd, but the answers are lost: it ends; the secondary takes over",
        target: FORCED,
        needs: NETWORK,
        run: network::etcd_answers_dropped,
        ..USUAL
    },
    Scenario {
        name: "etcd-one-member-dropped",
        what: "packets between the owner and etcd's leader vanish: the owner goes on through another member",
        target: RESUMES,
        needs: NETWORK,
        run: network::one_member_dropped,
        ..USUAL
    },
    Scenario {
        name: "nodes-cut",
        what: "owner and secondary cannot reach each other, both reach etcd; set-identity",
        target: PLANNED,
        needs: NETWORK,
        run: network::nodes_cut,
        ..USUAL
    },
    Scenario {
        name: "owner-isolated",
        what: "the owner reaches nobody; set-identity; the cut heals",
        target: FORCED,
        needs: NETWORK,
        run: network::isolated,
        ..USUAL
    },
    Scenario {
        name: "etcd-leader-killed",
        what: "kill -9 of etcd's leader: the owner goes on",
        target: RESUMES,
        run: store::leader_killed,
        ..USUAL
    },
    Scenario {
        name: "etcd-member-killed",
        what: "kill -9 of a follower of etcd: the owner goes on",
        target: RESUMES,
        run: store::member_killed,
        ..USUAL
    },
    Scenario {
        name: "quorum-lost-short",
        what: "two members of etcd gone and back before the write timeout: the owner goes on",
        target: RESUMES,
        run: store::quorum_lost_short,
        ..USUAL
    },
    Scenario {
        name: "quorum-lost-long",
        what: "two members of etcd gone past the write timeout: the owner ends with status 8; it is restarted",
        target: Target::Text("status 8, then reclaims"),
        run: store::quorum_lost_long,
        ..USUAL
    },
    Scenario {
        name: "nospace",
        what: "etcd's NOSPACE alarm stops all writes, and is disarmed before the write timeout",
        target: RESUMES,
        needs: &[Requirement::Program("curl")],
        run: store::no_space,
        ..USUAL
    },
    Scenario {
        name: "quota-crossed",
        what: "etcd's database grows past its quota under the owner's votes; it is compacted and disarmed",
        target: RESUMES,
        run: store::quota_crossed,
        ..USUAL
    },
    Scenario {
        name: "compaction",
        what: "etcd compacted to its newest revision and defragmented while the owner votes",
        target: RESUMES,
        run: store::compaction,
        ..USUAL
    },
    Scenario {
        name: "restored-backup",
        what: "etcd restored from a backup with an older tower: nobody votes with it",
        target: SAFE_ONLY,
        run: lost::restored_backup,
        ..USUAL
    },
    Scenario {
        name: "restored-backup-restarts",
        what: "the same, and both machines are restarted: what they knew of the store is not forgotten",
        target: SAFE_ONLY,
        run: lost::restored_backup_restarts,
        ..USUAL
    },
    Scenario {
        name: "store-given-up",
        what: "only an old backup of etcd is left: `failover recover --accept-slot` on one machine, which takes over, then on the other, and back",
        target: FORCED,
        needs: &[Requirement::Minutes],
        ruins: true,
        run: lost::given_up,
        ..USUAL
    },
    Scenario {
        name: "new-etcd-cluster",
        what: "etcd's data wiped, another cluster id: the running nodes do not vote with it",
        target: SAFE_ONLY,
        run: lost::wiped,
        ..USUAL
    },
    Scenario {
        name: "wiped-restart-always",
        what: "etcd's data wiped, and a supervisor starts the owner again whatever it ended with",
        target: SAFE_ONLY,
        run: lost::wiped_restart_always,
        ..USUAL
    },
    Scenario {
        name: "twin-file-store",
        what: "a second process with the identity's key and a file store: it ends with status 10, the owner goes on",
        target: SAFE_ONLY,
        needs: &[Requirement::NewCluster],
        run: twin::file_store,
        ..USUAL
    },
    Scenario {
        name: "twin-second-etcd",
        what: "a second process with the identity's key and another etcd: it never becomes ACTIVE, the owner goes on",
        target: SAFE_ONLY,
        run: twin::second_etcd,
        ..USUAL
    },
    Scenario {
        name: "twin-of-a-young-owner",
        what: "the same, a few seconds after the owner's first vote, and without --adopt-chain-tower",
        target: SAFE_ONLY,
        needs: &[Requirement::NewCluster],
        run: twin::young,
        ..USUAL
    },
    Scenario {
        name: "twin-second-folder",
        what: "a voter with a file store, and the same voter from another folder: one or both end with status 10",
        target: SAFE_ONLY,
        run: twin::second_folder,
        ..USUAL
    },
    Scenario {
        name: "empty-ledger",
        what: "the primary's ledger is lost, the store is sound: it claims when it has caught up",
        target: Target::Text("claims only when caught up"),
        run: empty::ledger,
        ..USUAL
    },
    Scenario {
        name: "all-lost",
        what: "45 % of the stake; both machines and etcd are replaced while nothing becomes final without them: nobody votes",
        target: SAFE_ONLY,
        setup: Setup::Weighty,
        ruins: true,
        run: empty::everything,
        ..USUAL
    },
    Scenario {
        name: "all-lost-adopting",
        what: "the same after a crash, started with --adopt-chain-tower",
        target: SAFE_ONLY,
        setup: Setup::Weighty,
        ruins: true,
        run: empty::everything_adopting,
        ..USUAL
    },
    Scenario {
        name: "deaf-standby",
        what: "the standby is cut off from all nodes: it says that it does not know where the cluster is",
        target: Target::Text("within 20 s"),
        needs: NETWORK,
        run: empty::deaf,
        ..USUAL
    },
    Scenario {
        name: "woken-by-set-identity",
        what: "SIGSTOP of the owner, takeover, SIGCONT and set-identity on it at once: it does not say that it is ACTIVE",
        target: FORCED,
        run: empty::woken_by_set_identity,
        ..USUAL
    },
    Scenario {
        name: "far-vote",
        what: "a small voter votes for a slot far ahead, by each way that votes come; then a planned handover",
        target: PLANNED,
        setup: Setup::SmallVoter,
        run: voters::far_vote,
        ..USUAL
    },
    Scenario {
        name: "rotated-voter",
        what: "another authorized voter is due in the next epochs: the owner without its key gives back, and claims with it",
        target: Target::Text("status 5, then claims"),
        setup: Setup::ShortEpochs,
        ruins: true,
        run: voters::rotated,
        ..USUAL
    },
    Scenario {
        name: "rotated-identity",
        what: "the vote account is given to another identity while the owner sleeps; set-identity to it; the owner wakes up: status 7",
        target: FORCED,
        setup: Setup::Rotating,
        ruins: true,
        run: rotated::asleep,
        ..USUAL
    },
    Scenario {
        name: "rotated-identity-awake",
        what: "the same, and the owner is awake: it gives back",
        target: Target::Text("once the root shows it"),
        setup: Setup::Rotating,
        ruins: true,
        run: rotated::awake,
        ..USUAL
    },
    Scenario {
        name: "certificate-expired",
        what: "the primary is restarted with an expired certificate: it takes nothing; the secondary takes over",
        target: FORCED,
        run: store::certificate_expired,
        ..USUAL
    },
    Scenario {
        name: "wrong-ca",
        what: "the primary is restarted with another CA: it takes nothing; the secondary takes over",
        target: FORCED,
        run: store::wrong_ca,
        ..USUAL
    },
    Scenario {
        name: "clock-ahead",
        what: "the secondary's clock is ten seconds ahead; planned handover",
        target: PLANNED,
        needs: &[Requirement::Program("faketime")],
        run: machine::clock_ahead,
        ..USUAL
    },
    Scenario {
        name: "clock-behind",
        what: "the secondary's clock is ten seconds behind; planned handover",
        target: PLANNED,
        needs: &[Requirement::Program("faketime")],
        run: machine::clock_behind,
        ..USUAL
    },
    Scenario {
        name: "disk-full",
        what: "the owner's disk is full; set-identity on the secondary",
        target: FORCED,
        needs: &[Requirement::SmallDisk],
        run: machine::disk_full,
        ..USUAL
    },
    Scenario {
        name: "two-primaries",
        what: "two nodes with the identity's key are started at once: one becomes ACTIVE, the other ends or stands by",
        target: Target::Text("one owner"),
        run: operator::two_primaries,
        ..USUAL
    },
    Scenario {
        name: "mid-leader-slot",
        what: "set-identity while the owner makes a block",
        target: PLANNED,
        run: operator::mid_leader_slot,
        ..USUAL
    },
    Scenario {
        name: "two-takeovers",
        what: "set-identity twice at once: each has an answer, one owner remains",
        target: Target::Text("one owner"),
        run: operator::two_takeovers,
        ..USUAL
    },
    Scenario {
        name: "restart",
        what: "the owner is restarted (SIGTERM): it releases, catches up, then claims",
        target: Target::Text("claims only when caught up"),
        run: operator::restart,
        ..USUAL
    },
    Scenario {
        name: "reclaim",
        what: "the secondary owns; the primary is restarted and reclaims; the secondary ends with status 7",
        target: Target::Handover(25, 150, " from its claim on"),
        run: operator::reclaim,
        ..USUAL
    },
    Scenario {
        name: "upgrade",
        what: "the guide's steps: install, hand over, restart the primary, restart the secondary",
        target: PLANNED,
        run: operator::upgrade,
        ..USUAL
    },
    Scenario {
        name: "junk-identity",
        what: "set-identity junk.json on the owner: it steps down and lives; set-identity back",
        target: Target::Handover(25, 150, ""),
        run: operator::junk_identity,
        ..USUAL
    },
    Scenario {
        name: "window-refused",
        what: "wait-for-restart-window --skip-new-snapshot-check still refuses for delinquent stake",
        target: Target::Text("status 6"),
        run: operator::window_refused,
        ..USUAL
    },
    Scenario {
        name: "require-tower-refused",
        what: "set-identity --require-tower, and the store has no tower: refused, the owner is unchanged",
        target: SAFE_ONLY,
        ruins: true,
        run: store::require_tower,
        ..USUAL
    },
];
