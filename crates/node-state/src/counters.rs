//! Counts what a node has received, dropped or refused. Every counter exists from the start.

use {
    std::{
        collections::BTreeMap,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
    },
    tandem_net::{DatagramCounters, DatagramSenderCounters, QuicServerCounters, UdpCounters},
    tandem_telemetry::{Counter, logging},
};

#[derive(Default)]
pub struct Counters {
    counts: Counts,
    /// The counters of received and dropped UDP packets, which the receiver threads update directly.
    pub udp: Arc<UdpCounters>,
    pub quic: Arc<QuicServerCounters>,
    pub alpenglow: Arc<DatagramCounters>,
    pub alpenglow_sent: Arc<DatagramSenderCounters>,
}

struct Counts([AtomicU64; Counter::NAMES.len()]);

impl Default for Counts {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; Counter::NAMES.len()])
    }
}

impl Counters {
    /// Adds `count` to `counter`.
    pub fn add(&self, counter: Counter, count: u64) {
        if count > 0 {
            self.counts.0[counter as usize].fetch_add(count, Relaxed);
        }
    }

    /// Returns the value of `counter`.
    pub fn get(&self, counter: Counter) -> u64 {
        self.counts.0[counter as usize].load(Relaxed)
    }

    /// Returns the counts that are not 0.
    pub fn all(&self) -> BTreeMap<String, u64> {
        self.with_zeros()
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(name, count)| (name.into(), count))
            .collect()
    }

    /// Returns all counters by name. Zeros are included, so that a Prometheus alert can see a counter's first increase.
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
        let counts = Counter::NAMES.iter().copied().zip(&self.counts.0).chain(of_net);
        let mut all = BTreeMap::from_iter(counts.map(|(name, count)| (name, count.load(Relaxed))));
        all.insert("log_lines_dropped", logging::dropped());
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_counter_is_exported_under_a_name_of_its_own() {
        let counters = Counters::default();
        counters.add(Counter::SendTransactionSent, 2);
        assert_eq!(counters.all(), [("courier_sent".to_owned(), 2)].into());
        counters.counts.0.iter().for_each(|count| count.store(1, Relaxed));
        assert_eq!(counters.all().len(), Counter::NAMES.len());
    }
}
