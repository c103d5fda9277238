//! Parses the flags that limit the TPU ports, and those that choose where `sendTransaction` forwards to.

use {
    crate::args::{AUTO, SendArgs, TpuLimitArgs},
    tandem_admin::leading::resolve_receiver,
    tandem_node::config::{QuicServerOptions, Tpu},
};

/// Returns the TPU settings. A bad flag value only adds a warning, as earlier versions accepted any value.
pub fn read(limits: &TpuLimitArgs, send: &SendArgs) -> (Tpu, Vec<String>) {
    let mut warnings = Vec::new();
    let mut number = |flag: &str, given: &[String], least: usize, default: usize| -> usize {
        let Some(text) = given.last().filter(|text| *text != AUTO) else { return default };
        text.parse().ok().filter(|number| (least..=LIMIT_MAX).contains(number)).unwrap_or_else(|| {
            warnings.push(format!(
                "--tpu-max-{flag} {text} is ignored, because it is no number from {least} to {LIMIT_MAX}"
            ));
            default
        })
    };
    let usual = QuicServerOptions::agave();
    let per_peer =
        Some(number("connections-per-peer", &limits.tpu_max_connections_per_peer, 1, 0)).filter(|it| *it > 0);
    let port = QuicServerOptions {
        connections_per_ip_per_minute: number(
            "connections-per-ipaddr-per-minute",
            &limits.tpu_max_connections_per_ipaddr_per_minute,
            1,
            usual.connections_per_ip_per_minute as usize,
        ) as u32,
        connections_per_staked_peer: number(
            "connections-per-staked-peer",
            &limits.tpu_max_connections_per_staked_peer,
            1,
            per_peer.unwrap_or(usual.connections_per_staked_peer),
        ),
        connections_per_unstaked_peer: number(
            "connections-per-unstaked-peer",
            &limits.tpu_max_connections_per_unstaked_peer,
            1,
            per_peer.unwrap_or(usual.connections_per_unstaked_peer),
        ),
        streams_per_ms: number("streams-per-ms", &limits.tpu_max_streams_per_ms, 1, usual.streams_per_ms as usize)
            as u64,
        ..usual
    };
    let mut with_connections = |prefix: &str, staked: &[String], unstaked: &[String]| QuicServerOptions {
        staked_connections_max: number(&format!("{prefix}staked-connections"), staked, 1, port.staked_connections_max),
        unstaked_connections_max: number(
            &format!("{prefix}unstaked-connections"),
            unstaked,
            0,
            port.unstaked_connections_max,
        ),
        ..port
    };
    let forwards_port =
        with_connections("fwd-", &limits.tpu_max_fwd_staked_connections, &limits.tpu_max_fwd_unstaked_connections);
    let port = with_connections("", &limits.tpu_max_staked_connections, &limits.tpu_max_unstaked_connections);
    let resolve = |name: &String| {
        resolve_receiver(name)
            .map_err(|cause| warnings.push(format!("--rpc-send-transaction-tpu-peer leaves out {cause}")))
            .ok()
    };
    let peers = Vec::from_iter(send.rpc_send_transaction_tpu_peer.iter().filter_map(resolve));
    let sends_to_leaders = peers.is_empty() || send.rpc_send_transaction_also_leader;
    (Tpu { port, forwards_port, peers, sends_to_leaders }, warnings)
}

const LIMIT_MAX: usize = 1_000_000;

#[cfg(test)]
mod tests {
    use {super::*, crate::args::Cli, clap::Parser};

    fn read_flags(flags: &str) -> (Tpu, Vec<String>) {
        let run = Cli::parse_from(["validator"].into_iter().chain(flags.split_whitespace())).run;
        read(&run.tpu_limits, &run.send)
    }

    #[test]
    fn each_port_has_its_limits_and_a_bad_value_only_warns() {
        let (Tpu { port, forwards_port, .. }, warnings) = read_flags(
            "--tpu-max-connections-per-peer 3 --tpu-max-connections-per-staked-peer 9 --tpu-max-streams-per-ms -1 \
             --tpu-max-fwd-unstaked-connections 0 --tpu-max-staked-connections 0 --tpu-max-unstaked-connections auto",
        );
        assert_eq!((port.connections_per_staked_peer, forwards_port.connections_per_unstaked_peer), (9, 3));
        assert_eq!((port.unstaked_connections_max, forwards_port.unstaked_connections_max), (3_000, 0));
        assert_eq!((port.streams_per_ms, port.staked_connections_max, warnings.len()), (500, 2_000, 2));
    }

    #[test]
    fn leaders_are_left_out_only_for_a_peer_that_can_be_used() {
        for (peers, expected) in [
            ("127.0.0.1:8009 127.0.0.1:8010", (2, false, 0)),
            ("127.0.0.1:8009 --rpc-send-transaction-also-leader", (1, true, 0)),
            ("127.0.0.1", (0, true, 1)),
        ] {
            let (tpu, warnings) = read_flags(&format!("--rpc-send-transaction-tpu-peer {peers}"));
            assert_eq!((tpu.peers.len(), tpu.sends_to_leaders, warnings.len()), expected);
        }
    }
}
