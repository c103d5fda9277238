//! Checks the machine's open-file limit, socket buffers and ports.

use {
    super::{DoctorTarget, Finding},
    crate::config::{OPEN_SCANS, OPEN_SCANS_REMEDY, public_scan_address},
    rustix::process::{Resource, getrlimit},
    std::{
        net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
        time::Duration,
    },
    tandem_env::exit::Failure,
    tandem_net::{
        UdpOptions, UdpPort,
        buffers::{BufferSizes, SYSCTL_COMMAND},
        port_check::{Report, Verdict},
    },
};

/// Checks the socket buffers and the ports. `runs` says whether a validator is running.
pub fn inspect(target: &DoctorTarget<'_>, runs: bool, findings: &mut Vec<Finding>) {
    findings.push(socket_buffers());
    if runs {
        findings.push(port_check(Report::read(&target.ledger)));
    }
    let run = &target.run;
    let bind = match crate::config::addresses(run) {
        Ok(addresses) => addresses,
        Err(Failure { what, remedy, .. }) => {
            let remedy = remedy.unwrap_or_default();
            findings.push(Finding::fail("addresses", what, "the validator would not start", remedy));
            return;
        }
    };
    if let Some(port) = run.gossip_port {
        findings.push(port_state("--gossip-port", SocketAddr::new(bind.sockets, port), runs, true));
    }
    if let Some(port) = run.rpc_port {
        let address = bind.rpc;
        findings.push(port_state("--rpc-port", SocketAddr::new(address, port), runs, false));
        if let Some(next) = port.checked_add(1).filter(|_| !run.has_minimal_rpc_api()) {
            findings.push(port_state("--rpc-port (WebSocket)", SocketAddr::new(address, next), runs, false));
        }
    }
    // Probing a port binds it, which could take it from a validator that is starting.
    if let Some(port) = run.metrics_port.filter(|_| !runs) {
        findings.push(port_state("--metrics-port", SocketAddr::new(bind.metrics, port), runs, false));
    }
    if let Some(address) = public_scan_address(run, bind.rpc) {
        findings.push(Finding::warn(
            "account scans",
            format!("JSON-RPC is open at {address}"),
            OPEN_SCANS,
            OPEN_SCANS_REMEDY,
        ));
    }
}

/// Checks the open-file limit of the running validator or, if none runs, the highest limit that it could set.
pub fn open_files(pid: Option<u32>) -> Finding {
    let limits = pid.and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/limits")).ok()).unwrap_or_default();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    let limit = line.map_or_else(|| getrlimit(Resource::Nofile).maximum, |soft| soft.parse().ok());
    let Some(soft) = limit else { return Finding::ok("open files", "no limit") };
    if soft < OPEN_FILES_MIN {
        return Finding::warn(
            "open files",
            format!("at most {soft}"),
            "connections of a busy cluster, the ledger and JSON-RPC clients share this number",
            "ulimit -n 65536, or LimitNOFILE=65536 in the systemd unit",
        );
    }
    Finding::ok("open files", format!("at most {soft}"))
}

/// Checks the buffer sizes that the kernel grants to a new socket, which also works while the validator is down.
fn socket_buffers() -> Finding {
    let (subject, options) = ("socket buffer limits", UdpOptions::big());
    let port = UdpPort::bind((Ipv4Addr::UNSPECIFIED, 0).into(), &options).map_err(|error| error.to_string());
    match port.and_then(|port| BufferSizes::read(&port, &options).map_err(|error| error.to_string())) {
        Ok(sizes) if sizes.is_too_small() => Finding::warn(
            subject,
            sizes,
            "the kernel drops shreds and votes when a burst fills a buffer",
            format!("run `{SYSCTL_COMMAND}`, and keep both settings in /etc/sysctl.d"),
        ),
        Ok(sizes) => Finding::ok(subject, sizes),
        Err(error) => Finding::warn(subject, "not checked", error, "sysctl net.core.rmem_max net.core.wmem_max"),
    }
}

/// Reports the running validator's latest test of whether its ports are reachable. An unreachable port is only a
/// warning here, because `doctor` already reports it as a failure from the validator's status.
fn port_check(stored: Option<(Report, Duration)>) -> Finding {
    let subject = "port check";
    let Some((Report { verdict, text }, age)) = stored else {
        let reason = "the validator has not finished its first port check, or its version has none";
        return Finding::warn(subject, "not checked", reason, "run doctor again in a minute");
    };
    let fact = format!("{text} ({} s ago)", age.as_secs());
    let see_book = "see \"Ports and firewalls\" in the book";
    match verdict {
        Verdict::NotChecked => Finding::warn(subject, "not checked", text, see_book),
        _ if age > PORT_CHECK_AGE_MAX => {
            let reason = format!("the latest result is {} s old", age.as_secs());
            Finding::warn(subject, "not checked", reason, "look for \"port check\" in the validator's log")
        }
        Verdict::Open => Finding::ok(subject, fact),
        Verdict::TcpClosed => Finding::warn(
            subject,
            fact,
            "the node can vote and produce blocks, but it announces a service that others cannot use",
            "open these TCP ports, or use --private-rpc to stop announcing JSON-RPC",
        ),
        Verdict::Unreachable => Finding::warn(subject, fact, "this machine would lose votes or blocks", see_book),
    }
}

fn port_state(flag: &str, address: SocketAddr, runs: bool, udp_too: bool) -> Finding {
    let tcp = TcpListener::bind(address).map(drop);
    let bound = if udp_too { tcp.and_then(|()| UdpSocket::bind(address).map(drop)) } else { tcp };
    let subject = format!("port {address}");
    match bound {
        Ok(()) if runs => Finding::warn(
            subject,
            "free, though the validator runs",
            format!("it was started with another {flag}"),
            "give doctor the flags the validator was started with, or only --ledger",
        ),
        Ok(()) => Finding::ok(subject, "free"),
        Err(_) if runs => Finding::ok(subject, "bound, by the running validator as far as can be seen"),
        Err(error) => Finding::fail(
            subject,
            "cannot be bound",
            error,
            format!(
                "find the process that uses it with `ss -tulpn | grep :{}`, or choose another {flag}",
                address.port()
            ),
        ),
    }
}

/// The lowest open-file limit that fits a few thousand connections and the blockstore's files.
const OPEN_FILES_MIN: u64 = 8_192;
/// The age at which the validator's port reachability test is stale. It runs each minute, but can take several.
const PORT_CHECK_AGE_MAX: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use {super::*, crate::commands::finding::Verdict as Grade};

    #[test]
    fn the_port_check_is_ok_only_with_a_recent_result() {
        let ledger = tempfile::tempdir().expect("a temporary folder");
        assert_eq!(port_check(Report::read(ledger.path())).fact, "not checked");
        for (verdict, grade) in [
            (Verdict::NotChecked, Grade::Warn),
            (Verdict::Unreachable, Grade::Warn),
            (Verdict::TcpClosed, Grade::Warn),
            (Verdict::Open, Grade::Ok),
        ] {
            let report = Report { verdict, text: "details: of the check".to_owned() };
            report.write(ledger.path()).expect("the folder is writable");
            let stored = Report::read(ledger.path());
            assert_eq!(stored.as_ref().map(|(stored, _)| stored), Some(&report));
            assert_eq!(port_check(stored).verdict, grade);
            assert_eq!(port_check(Some((report, PORT_CHECK_AGE_MAX * 2))).fact, "not checked");
        }
    }
}
