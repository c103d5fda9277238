//! `validator certs show`: prints the contents of certificate files.

use {
    serde_json::json,
    std::path::Path,
    tandem_config::args::CertsShowArgs,
    tandem_env::exit::{Failure, Status},
    tandem_etcd::Certificate,
};

/// Runs `validator certs show`.
pub fn show(args: &CertsShowArgs) -> Result<(), Failure> {
    let mut all = Vec::new();
    for file in &args.files {
        // `certs/*.pem` names the keys as well.
        if args.files.len() > 1 && is_key(file) {
            continue;
        }
        let found = Certificate::read(file).map_err(|error| Failure::caused(Status::Usage, &error))?;
        all.extend(found.into_iter().map(|certificate| (file, certificate)));
    }
    if args.format.json() {
        let values: Vec<_> = all
            .iter()
            .map(|(file, found)| {
                json!({
                    "file": file,
                    "subject": found.subject,
                    "issuer": found.issuer,
                    "names": found.names,
                    "notAfter": found.not_after,
                    "expires": found.expires,
                    "daysLeft": found.days_left(),
                    "authority": found.is_authority,
                    "forClients": found.for_clients,
                    "forServers": found.for_servers,
                })
            })
            .collect();
        println!("{}", json!(values));
        return Ok(());
    }
    for (file, found) in all {
        let uses = match (found.is_authority, found.for_servers, found.for_clients) {
            (true, _, _) => "an authority",
            (false, true, true) => "servers and clients",
            (false, true, false) => "servers",
            (false, false, true) => "clients",
            (false, false, false) => "neither servers nor clients",
        };
        println!("{}", file.display());
        println!("  subject  {}", found.subject);
        println!("  issuer   {}", found.issuer);
        println!("  names    {}", if found.names.is_empty() { "none".to_owned() } else { found.names.join(" ") });
        println!("  for      {uses}");
        match found.days_left() {
            left if left < 0 => println!("  expired  {} ({} days ago)", found.expires, -left),
            left => println!("  expires  {} (in {left} days)", found.expires),
        }
    }
    Ok(())
}

/// Returns whether the file holds a private key and no certificate.
fn is_key(file: &Path) -> bool {
    let text = tandem_env::limits::read_text(file).unwrap_or_default();
    text.contains("PRIVATE KEY-----") && !text.contains("-----BEGIN CERTIFICATE")
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        clap::Parser,
        tandem_config::args::{CertsCommand, Cli, Command},
    };

    #[test]
    fn keys_beside_certificates_are_passed_over() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let file = folder.path().join(name);
            std::fs::write(&file, text).unwrap();
            file
        };
        let (key, certificate) = ("-----BEGIN PRIVATE KEY-----\n", "-----BEGIN CERTIFICATE-----\n");
        let both = [key, certificate].concat();
        let files = [write("key.pem", key), write("one.pem", certificate), write("both.pem", &both)];
        assert_eq!(files.map(|file| is_key(&file)), [true, false, false]);
        let junk = write("junk.pem", "junk");
        for refused in [write("only.pem", key), junk] {
            let words = ["validator", "certs", "show"].map(Into::into).into_iter().chain([refused]);
            let Some(Command::Certs { command: CertsCommand::Show(args) }) = Cli::parse_from(words).command else {
                panic!("it is another command");
            };
            assert!(show(&args).is_err(), "{args:?}");
        }
    }
}
