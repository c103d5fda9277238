//! Parses the flags that limit what JSON-RPC requests may use.

use {
    crate::args::{AUTO, RpcLimitArgs},
    tandem_node::config::Limits,
};

/// Parses the JSON-RPC limit flags, and returns a warning for each that is ignored. Earlier Tandem versions ignored
/// them all, so after an upgrade no value may prevent startup or reject a request that used to work.
pub fn read(args: &RpcLimitArgs, memory_bytes: u64) -> (Limits, Vec<String>) {
    let mut warnings = Vec::new();
    let mut read = |flag: &str, given: &Option<String>, lowest: usize| {
        let text = given.as_ref().filter(|text| *text != AUTO)?;
        let number = text.parse().ok().filter(|number| (lowest..=NUMBER_MAX).contains(number));
        if number.is_none() {
            warnings.push(format!("--{flag} {text} is ignored, because it is no number from {lowest} to {NUMBER_MAX}"));
        }
        number
    };
    let lowest = Limits::DEFAULT;
    let scan_mb = read(
        "accounts-index-scan-results-limit-mb",
        &args.accounts_index_scan_results_limit_mb,
        lowest.scan_bytes >> 20,
    );
    let mut limits = Limits {
        scan_bytes: scan_mb.map_or(lowest.scan_bytes.max((memory_bytes / 64) as usize), |mb| mb << 20),
        ..lowest
    };
    for (flag, given, limit) in [
        ("rpc-max-multiple-accounts", &args.rpc_max_multiple_accounts, &mut limits.multiple_accounts),
        ("rpc-max-request-body-size", &args.rpc_max_request_body_size, &mut limits.request_bytes),
        ("rpc-pubsub-max-active-subscriptions", &args.rpc_pubsub_max_active_subscriptions, &mut limits.subscriptions),
        ("rpc-pubsub-queue-capacity-bytes", &args.rpc_pubsub_queue_capacity_bytes, &mut limits.notification_bytes),
    ] {
        *limit = read(flag, given, *limit).unwrap_or(*limit);
    }
    (limits, warnings)
}

const NUMBER_MAX: usize = 1_000_000_000_000;

#[cfg(test)]
mod tests {
    use {super::*, crate::args::Cli, clap::Parser};

    #[test]
    fn a_flag_raises_its_limit_and_a_low_or_bad_value_only_warns() {
        let line = "validator --rpc-max-multiple-accounts 1000 --rpc-max-request-body-size 10 \
            --rpc-pubsub-max-active-subscriptions many --accounts-index-scan-results-limit-mb 300";
        let limits = |line: &str| {
            read(&Cli::parse_from(line.split_whitespace()).run_args().unwrap().unwrap().rpc_limits, 64 << 30)
        };
        let (raised, warnings) = limits(line);
        let expected = Limits { multiple_accounts: 1_000, scan_bytes: 300 << 20, ..Limits::DEFAULT };
        assert_eq!((raised, warnings.len()), (expected, 2));
        assert_eq!(limits("validator --rpc-port 1"), (Limits { scan_bytes: 1 << 30, ..Limits::DEFAULT }, Vec::new()));
    }
}
