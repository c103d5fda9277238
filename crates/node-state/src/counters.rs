//! Counts by name what a node has received, dropped or refused. Every counter exists from the start.

use {
    std::{
        collections::{BTreeMap, HashMap, HashSet},
        sync::{Arc, LazyLock, Mutex, PoisonError, atomic::Ordering::Relaxed},
    },
    tandem_net::{DatagramCounters, DatagramSenderCounters, QuicServerCounters, UdpCounters},
    tandem_telemetry::logging,
};

#[derive(Default)]
pub struct Counters {
    named: Mutex<HashMap<&'static str, u64>>,
    /// The receiving threads, both QUIC servers and Alpenglow's connections keep their own counters.
    pub udp: Arc<UdpCounters>,
    pub quic: Arc<QuicServerCounters>,
    pub alpenglow: Arc<DatagramCounters>,
    pub alpenglow_sent: Arc<DatagramSenderCounters>,
}

impl Counters {
    /// Counts `count` more under `name`, which must be one of `NAMES`.
    pub fn add(&self, name: &'static str, count: u64) {
        debug_assert!(KNOWN.contains(name), "the counter {name} is not in NAMES");
        if count > 0 {
            *self.named.lock().unwrap_or_else(PoisonError::into_inner).entry(name).or_default() += count;
        }
    }

    /// Returns what was added under `name`.
    pub fn get(&self, name: &str) -> u64 {
        self.named.lock().unwrap_or_else(PoisonError::into_inner).get(name).copied().unwrap_or(0)
    }

    /// Returns the counts that are not 0.
    pub fn all(&self) -> BTreeMap<String, u64> {
        self.with_zeros()
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(name, count)| (name.into(), count))
            .collect()
    }

    /// Returns every counter, those of the network and the log too. An alert on an increase needs the 0 before it.
    pub fn with_zeros(&self) -> BTreeMap<&'static str, u64> {
        let (udp, quic, alpenglow) = (&self.udp, &self.quic, &self.alpenglow);
        let sent = &self.alpenglow_sent;
        let of_net = [
            ("udp_packets", &udp.packets),
            ("udp_dropped_full", &udp.dropped_full),
            ("udp_oversize", &udp.dropped_oversize),
            ("udp_errors", &udp.errors),
            ("quic_accepted", &quic.accepted),
            ("quic_handshakes_failed", &quic.handshakes_failed),
            ("quic_refused_rate_all", &quic.refused_rate_all),
            ("quic_refused_rate_ip", &quic.refused_rate_ip),
            ("quic_refused_room", &quic.refused_room),
            ("quic_streams_invalid", &quic.streams_invalid),
            ("quic_held_back", &quic.held_back),
            ("quic_dropped_full", &quic.dropped_full),
            ("alpenglow_datagrams", &alpenglow.received),
            ("alpenglow_dropped_full", &alpenglow.dropped_full),
            ("alpenglow_dropped_rate", &alpenglow.dropped_rate),
            ("alpenglow_floods", &alpenglow.floods),
            ("alpenglow_handshakes_failed", &alpenglow.handshakes_failed),
            ("alpenglow_handshakes_refused", &alpenglow.handshakes_refused),
            ("alpenglow_sent", &sent.sent),
            ("alpenglow_sent_dropped_full", &sent.dropped_full),
            ("alpenglow_voters_lost", &sent.connections_lost),
            ("alpenglow_voters_unreachable", &sent.connections_failed),
            ("alpenglow_connections_unknown", &alpenglow.refused_no_key),
            ("alpenglow_connections_unstaked", &alpenglow.refused_not_admitted),
            ("alpenglow_connections_banned", &alpenglow.refused_banned),
            ("alpenglow_connections_too_many", &alpenglow.refused_too_many),
        ];
        let mut all = BTreeMap::from_iter(NAMES.split_whitespace().map(|name| (name, 0)));
        all.extend(of_net.map(|(name, count)| (name, count.load(Relaxed))));
        all.insert("log_lines_dropped", logging::dropped());
        all.extend(self.named.lock().unwrap_or_else(PoisonError::into_inner).iter());
        all
    }
}

static KNOWN: LazyLock<HashSet<&str>> = LazyLock::new(|| NAMES.split_whitespace().collect());

/// Lists the counters that the stages add to.
const NAMES: &str = "
    account_index_errors automatic_promotions ballots_checked_apart ballots_checked_together bam_batches
    bam_batches_committed bam_logins bam_sessions_failed block_engine_logins block_engine_packets
    block_engine_packets_refused block_engine_sessions_failed blocks_dead blocks_dumped blocks_frozen blocks_given_up
    blocks_produced blocks_synced_before_vote blocks_with_update_parent blocks_with_waived_rule certificates_refused
    conflicting_votes_received courier_expired courier_full courier_given_up courier_known courier_landed
    courier_leader_unknown courier_refused courier_sent duplicate_proofs_refused duplicate_proofs_seen duplicate_slots
    footers_already_finalized footers_refused forwarded_to_leaders forwarded_to_owner forwards_dropped_full
    forwards_expired gossip_dropped gossip_packets_failed gossip_packets_sent gossip_votes grpc_requests_refused
    grpc_subscribers_handed_over grpc_subscribers_too_slow grpc_subscriptions history_blocks_lost
    history_blocks_written history_sync_errors history_write_errors leader_early_starts leader_parent_updates
    leader_slots_missed ledger_sync_errors own_votes_elsewhere port_checks_failed port_checks_inconclusive
    port_checks_passed process_slept promises_refused quarantines relay_bytes_sent relay_certificates_received
    relay_connections relay_frames_dropped relay_frames_ignored relay_shreds_received relay_transactions_received
    relay_votes_received repair_answers_sent repair_dropped repair_plans_with_gaps repair_requests_limited
    repair_requests_refused repair_requests_sent repair_shreds repair_shreds_malformed repair_shreds_repeated
    replay_copied_bytes replay_ignored roots_not_written shred_chains_broken shred_sets_invalid shreds_bad_signature
    shreds_broadcast shreds_copied shreds_discarded shreds_drawn_ahead shreds_from_load shreds_kept
    shreds_leader_unknown shreds_received shreds_recovered shreds_refused shreds_repeated shreds_retransmitted
    shreds_through_turbine snapshots_left_to_standby snapshots_not_written snapshots_written stream_gaps
    stream_writes_not_captured switch_first_vote_wait_ms switch_first_votes tip_cranks_failed tip_cranks_postponed
    tpu_below_priority_floor tpu_received tpu_refused tpu_repeated transactions_heavy transactions_late
    transactions_replayed twin_alarms udp_dropped_kernel vote_port_received vote_port_refused vote_port_repeated
    voter_ignored votes_dropped_unverified votes_held votes_of_banned_peers votes_released";
