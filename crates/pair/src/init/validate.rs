//! Validates a machine's configuration folder with the validator's startup checks, before it becomes `/etc/tandem`.
//!
//! No check asks DNS or connects anywhere: a name that does not resolve at the moment is no reason to refuse a file.

use {
    super::{cluster::is_host_and_port, settings::ADDRESSES},
    crate::{folder::MARKER, text::is_host},
    clap::Parser,
    std::{
        ffi::OsString,
        net::{IpAddr, UdpSocket},
        path::Path,
    },
    tandem_config::{
        args::{Cli, FailoverMode},
        flags_file::expand,
    },
    tandem_env::exit::Failure,
};

/// The function that checks a validator's flags at startup. The `validator` binary passes it to this crate.
pub type StartCheck = fn(&Cli) -> Result<(), Failure>;

/// Validates a machine's configuration folder, as far as that is possible where `pair init` runs.
pub fn before_copying(folder: &Path, check: StartCheck) -> Result<(), Failure> {
    let mut cli = read(folder)?.0;
    // The validator's own machine checks etcd's certificates and the files that only it has.
    cli.run.store = Cli::parse_from(["validator"]).run.store;
    cli.run.failover = FailoverMode::Off;
    cli.run.faucet_keypair = None;
    check(&cli)
}

/// Validates a configuration folder on the machine that it is meant for.
pub fn on_machine(folder: &Path, check: StartCheck) -> Result<(), Failure> {
    let (cli, bound) = read(folder)?;
    check(&cli)?;
    bound.into_iter().try_for_each(|(flag, address)| {
        UdpSocket::bind((address, 0)).map(drop).map_err(|error| {
            Failure::usage(format!("--{flag} {address}: this machine cannot use that address: {error}"))
                .remedy("give one of its own addresses, or leave the flag out")
        })
    })
}

/// Parses the `validator.toml` in `folder`, and returns its flags and bind addresses. Paths in /etc/tandem are
/// redirected to `folder`, and host names are replaced with a placeholder so that no DNS is needed.
fn read(folder: &Path) -> Result<(Cli, Vec<(String, IpAddr)>), Failure> {
    let words = expand(vec!["validator".into(), "--config".into(), folder.join("validator.toml").into()])?;
    let mut bound = Vec::new();
    let mut rewrite = |word: OsString| -> Result<OsString, Failure> {
        let text = word.to_string_lossy();
        let Some((flag, value)) = text.strip_prefix("--").and_then(|text| text.split_once('=')) else {
            return Ok(word);
        };
        // A key of the signer has only its marker here.
        let is_staged = |name: &&str| ["", MARKER].iter().any(|end| folder.join(format!("{name}{end}")).exists());
        if let Some(staged) = value.strip_prefix("/etc/tandem/").filter(is_staged).map(|name| folder.join(name)) {
            return Ok(format!("--{flag}={}", staged.display()).into());
        }
        if flag.ends_with("bind-address") {
            bound.extend(value.parse().ok().map(|address| (flag.to_owned(), address)));
        }
        if flag == "entrypoint" || flag.ends_with("receiver-address") || ADDRESSES.contains(&flag) {
            let values = value.split(',').map(|text| without_name(flag, text.trim()));
            return Ok(format!("--{flag}={}", values.collect::<Result<Vec<_>, _>>()?.join(",")).into());
        }
        Ok(word)
    };
    let words = words.into_iter().map(&mut rewrite).collect::<Result<Vec<_>, _>>()?;
    let mut cli = Cli::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        Failure::usage(text.trim_start_matches("error: ").split("\nUsage:").next().unwrap_or_default())
    })?;
    if cli.run.entrypoint.is_empty() {
        // Otherwise `cluster` would fill in host names.
        cli.run.entrypoint.push(format!("{PLACEHOLDER}:8001"));
    }
    Ok((cli, bound))
}

/// Replaces the host name in `HOST` or `HOST:PORT` with an address, and refuses text that has neither form.
fn without_name(flag: &str, text: &str) -> Result<String, Failure> {
    if text.is_empty() || text.parse::<IpAddr>().is_ok() || text.parse::<std::net::SocketAddr>().is_ok() {
        return Ok(text.to_owned());
    }
    match text.rsplit_once(':') {
        Some((_, port)) if is_host_and_port(text) => Ok(format!("{PLACEHOLDER}:{port}")),
        None if is_host(&text.replace('_', "x")) => Ok(PLACEHOLDER.to_owned()),
        Some(_) | None => Err(Failure::usage(format!("--{flag} {text}: that is not a valid host or port"))),
    }
}

/// The address that replaces host names during validation. It is reserved for documentation, and never contacted.
const PLACEHOLDER: &str = "192.0.2.1";
