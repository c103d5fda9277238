//! `validator certs init`: creates a certificate authority, and certificates for etcd and the validators.

use {
    super::{AUTHORITY, files, write, write_pair},
    std::{fs, net::IpAddr, path::PathBuf},
    tandem_config::args::CertsInitArgs,
    tandem_env::exit::Failure,
    tandem_etcd::authority::{Authority, Leaf, Validity},
};

/// Runs `validator certs init`.
pub fn init(args: &CertsInitArgs) -> Result<(), Failure> {
    let (members, machines) = make(args)?;
    print_instructions(args, &members, &machines);
    Ok(())
}

/// A DNS name in validators' certificates only. etcd requires it of clients, so a server's certificate cannot be one.
pub const CLIENT_NAME: &str = "validator.tandem.invalid";

/// An etcd member's name, and the hosts that its certificate is valid for.
type Member = (String, Vec<String>);

/// Writes the CA and all TLS certificates. Returns the etcd members and validator machines that got a certificate.
pub fn make(args: &CertsInitArgs) -> Result<(Vec<Member>, Vec<String>), Failure> {
    let members = members(args)?;
    let machines = machines(args, &members)?;
    let names = std::iter::once(AUTHORITY).chain(members.iter().map(|(name, _)| name.as_str()));
    let names: Vec<&str> = names.chain(machines.iter().map(String::as_str)).collect();
    let there: Vec<PathBuf> =
        names.iter().flat_map(|name| files(&args.dir, name)).filter(|path| path.exists()).collect();
    if let Some(first) = there.first().filter(|_| !args.force) {
        return Err(Failure::refused(format!("{} is there already", first.display())).remedy(
            "renew certificates with `validator certs renew`, write to another --dir, or start over with --force",
        ));
    }
    fs::create_dir_all(&args.dir).map_err(|error| Failure::failed(format!("{}: {error}", args.dir.display())))?;
    let failed = |what: &str, error| Failure::failed(format!("making the certificate of {what}: {error}"));
    let (authority, key) = Authority::create(AUTHORITY, args.ca_days).map_err(|error| failed(AUTHORITY, error))?;
    let [ca, ca_key] = files(&args.dir, AUTHORITY);
    write(&ca_key, &key)?;
    write(&ca, &authority.certificate)?;
    let valid = Validity::days(args.days);
    for (name, hosts) in &members {
        let leaf = Leaf { common_name: name.clone(), names: hosts.clone(), server: true, valid };
        write_pair(&args.dir, name, &authority.issue(&leaf).map_err(|error| failed(name, error))?)?;
    }
    for name in &machines {
        let leaf = Leaf { common_name: name.clone(), names: vec![CLIENT_NAME.to_owned()], server: false, valid };
        write_pair(&args.dir, name, &authority.issue(&leaf).map_err(|error| failed(name, error))?)?;
    }
    Ok((members, machines))
}

/// Returns each etcd member's file name and hosts, which always include localhost.
fn members(args: &CertsInitArgs) -> Result<Vec<Member>, Failure> {
    let several = args.members.len() > 1;
    let named = args.members.iter().enumerate().map(|(index, hosts)| {
        let name = if several { format!("etcd-{}", index + 1) } else { "etcd".to_owned() };
        let mut all: Vec<String> = hosts.split(',').map(|host| host.trim().to_owned()).collect();
        if let Some(wrong) = all.iter().find(|host| !is_host(host)) {
            return Err(Failure::usage(format!("--member {hosts}: {wrong:?} is neither a host name nor an address"))
                .remedy("write it as etcd1.example,10.0.0.1, without scheme and port"));
        }
        for local in ["localhost", "127.0.0.1"] {
            if !all.iter().any(|host| host == local) {
                all.push(local.to_owned());
            }
        }
        Ok((name, all))
    });
    named.collect()
}

fn machines(args: &CertsInitArgs, members: &[Member]) -> Result<Vec<String>, Failure> {
    for (index, name) in args.machines.iter().enumerate() {
        let taken = name == AUTHORITY || members.iter().any(|(member, _)| member == name);
        let plain = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if taken
            || !plain
            || name.starts_with(['.', '-'])
            || name.ends_with("-key")
            || args.machines[..index].contains(name)
        {
            return Err(Failure::usage(format!("--machine {name:?} cannot be the name of a certificate file here"))
                .remedy(
                    "use letters, digits, dots and dashes, each name once, and not the authority's or a member's",
                ));
        }
    }
    Ok(args.machines.clone())
}

fn is_host(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
        || (!host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-' || c == '*'))
}

/// Formats an HTTPS URL, with brackets around an IPv6 address.
pub fn https(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("https://[{host}]:{port}"),
        false => format!("https://{host}:{port}"),
    }
}

fn print_instructions(args: &CertsInitArgs, members: &[Member], machines: &[String]) {
    let shown = |name: &str| files(&args.dir, name).map(|path| path.display().to_string());
    let [ca, ca_key] = shown(AUTHORITY);
    println!("Authority: {ca} (give it to every machine), {ca_key} (keep it off all of them; `certs renew` needs it)");
    let port = |name: &str| if members.len() == 1 { "etcd".to_owned() } else { name.to_owned() };
    let cluster: Vec<String> =
        members.iter().map(|(name, hosts)| format!("{}={}", port(name), https(&hosts[0], 2380))).collect();
    for (name, hosts) in members {
        let [certificate, key] = shown(name);
        let (client, peer) = (https(&hosts[0], 2379), https(&hosts[0], 2380));
        // etcd listens only on IP addresses, and not on host names.
        let address = hosts.iter().find(|host| host.parse::<IpAddr>().is_ok_and(|address| !address.is_loopback()));
        let everywhere = "0.0.0.0".to_owned();
        let listen = address.unwrap_or(if hosts[0].parse::<IpAddr>().is_ok() { &hosts[0] } else { &everywhere });
        println!("\n# etcd member {name}, for {}", hosts.join(" "));
        println!("etcd --name {} --auto-compaction-retention 1000 --auto-compaction-mode revision \\", port(name));
        println!("  --cert-file={certificate} --key-file={key} --client-cert-auth --trusted-ca-file={ca} \\");
        println!("  --listen-client-urls={} --advertise-client-urls={client} \\", https(listen, 2379));
        println!(
            "  --peer-cert-file={certificate} --peer-key-file={key} --peer-client-cert-auth --peer-trusted-ca-file={ca} \\"
        );
        println!(
            "  --listen-peer-urls={} --initial-advertise-peer-urls={peer} --initial-cluster={}",
            https(listen, 2380),
            cluster.join(",")
        );
    }
    let endpoints: Vec<String> =
        members.iter().map(|(_, hosts)| format!("--etcd-endpoint {}", https(&hosts[0], 2379))).collect();
    for name in machines {
        let [certificate, key] = shown(name);
        println!("\n# machine {name}: flags of its validator");
        println!("  --tower-storage etcd --etcd-cacert-file {ca} --etcd-cert-file {certificate} \\");
        println!("  --etcd-key-file {key} {}", endpoints.join(" "));
    }
    println!(
        "\nThey expire in {} days: `validator certs renew --dir {}` makes new ones.",
        args.days,
        args.dir.display()
    );
}
