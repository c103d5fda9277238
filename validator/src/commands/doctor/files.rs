//! Checks the keypair files and the TLS certificates.

use {
    super::{DoctorTarget, Finding},
    crate::{args::TowerStorageKind, commands::store_location::address},
    std::{collections::HashMap, fs, os::unix::fs::PermissionsExt, path::Path},
    tandem_etcd::{Certificate, check_client},
    tandem_identity::{Key, KeyFile},
    tandem_status::{check::Level, health::certificate_level},
    tandem_types::Pubkey,
};

/// The public keys that `doctor` could read from the validator's flags.
#[derive(Default)]
pub struct LocalKeys {
    pub identity: Option<Pubkey>,
    pub authorized_voters: Vec<Pubkey>,
    pub vote_account: Option<Pubkey>,
    /// Whether the identity or an authorized voter key comes from a pipe, and so was not read.
    pub has_unread_key: bool,
    /// The Alpenglow BLS public key that is derived from each keypair, in base58.
    pub bls_keys: HashMap<Pubkey, String>,
}

impl LocalKeys {
    fn take(&mut self, key: &Key) -> Pubkey {
        let votes = key.bls_public_key().map(|public| bs58::encode(public).into_string());
        self.bls_keys.extend(votes.map(|votes| (key.pubkey(), votes)));
        key.pubkey()
    }
}

/// Checks the key and certificate files, and returns the public keys that could be read.
pub fn inspect(target: &DoctorTarget<'_>, findings: &mut Vec<Finding>) -> LocalKeys {
    let run = &target.run;
    let has_unread_key = run.identity.iter().chain(&run.authorized_voter).any(|path| tandem_identity::is_stream(path));
    let mut keys = LocalKeys { has_unread_key, ..LocalKeys::default() };
    match &run.identity {
        Some(path) => keys.identity = keypair("--identity", path, findings).map(|key| keys.take(&key)),
        None => findings.push(Finding::fail(
            "identity",
            "none is given",
            "doctor needs the validator's flags, or a running validator in --ledger",
            "validator --config FILE doctor, or give it the flags that the validator is started with",
        )),
    }
    for path in &run.authorized_voter {
        let voter = keypair("--authorized-voter", path, findings).map(|key| keys.take(&key));
        keys.authorized_voters.extend(voter);
    }
    if let Some(text) = run.vote_account.as_ref().filter(|text| !is_pipe("--vote-account", Path::new(text), findings)) {
        match address("--vote-account", text) {
            Ok(account) => keys.vote_account = Some(account),
            Err(failure) => {
                let remedy = failure.remedy.unwrap_or_else(|| "give the vote account's address".to_owned());
                findings.push(Finding::fail("vote account", text, failure.what, remedy));
            }
        }
    }
    if run.store.tower_storage == TowerStorageKind::Etcd {
        certificates(target, findings);
    }
    keys
}

fn keypair(flag: &str, path: &Path, findings: &mut Vec<Finding>) -> Option<Key> {
    if is_pipe(flag, path, findings) {
        return None;
    }
    let subject = format!("keypair {}", path.display());
    match KeyFile::read(path).and_then(|file| Ok((matches!(file, KeyFile::InService(_)), file.into_key()?))) {
        Ok((true, key)) => {
            findings.push(super::signer::inspect_key(&subject, &key));
            findings.extend(path.exists().then(|| private(&subject, path, &format!("{} ({flag})", key.pubkey()))));
            Some(key)
        }
        Ok((false, key)) => {
            let pubkey = key.pubkey();
            findings.push(private(&subject, path, &format!("{pubkey} ({flag})")));
            Some(key)
        }
        Err(failure) => {
            findings.push(Finding::fail(
                subject,
                format!("cannot be used as {flag}"),
                failure.what,
                failure.remedy.unwrap_or_else(|| format!("correct {flag} or the file, as the line above says")),
            ));
            None
        }
    }
}

/// Returns true, and adds a warning, if the key comes from a pipe or from standard input.
fn is_pipe(flag: &str, path: &Path, findings: &mut Vec<Finding>) -> bool {
    let is_pipe = tandem_identity::is_stream(path);
    if is_pipe {
        findings.push(Finding::warn(
            format!("keypair {}", path.display()),
            format!("not checked ({flag})"),
            "doctor cannot look at a key that comes from a pipe or standard input, which can be read only once",
            "nothing needs to change; `validator contact-info` shows the identity of a running validator",
        ));
    }
    is_pipe
}

/// Marks the TLS client certificate's check as passed, because etcd has accepted the certificate. The local check uses
/// this machine's CA file, so it fails wrongly if etcd trusts an intermediate CA instead.
pub fn note_accepted_certificate(endpoint: &str, findings: &mut [Finding]) {
    for finding in findings.iter_mut().filter(|finding| finding.subject.starts_with(CLIENT_CERTIFICATE)) {
        *finding = Finding::ok(&finding.subject, format!("etcd {endpoint} has accepted it"));
    }
}

/// Warns if other users can read a secret.
fn private(subject: &str, path: &Path, fact: &str) -> Finding {
    let mode = fs::metadata(path).map_or(0, |found| found.permissions().mode() & 0o777);
    if mode & 0o077 != 0 {
        return Finding::warn(
            subject,
            format!("{fact}, mode {mode:o}"),
            "other users of this machine can read it, and sign with it",
            format!("chmod 600 {}", path.display()),
        );
    }
    Finding::ok(subject, format!("{fact}, mode {mode:o}"))
}

fn certificates(target: &DoctorTarget<'_>, findings: &mut Vec<Finding>) {
    let store = &target.run.store;
    for (flag, path) in [("--etcd-cacert-file", &store.etcd_cacert_file), ("--etcd-cert-file", &store.etcd_cert_file)] {
        match path {
            Some(path) => findings.push(certificate(flag, path)),
            None => findings.push(Finding::warn(
                flag,
                "not given",
                "without TLS certificates, anyone who reaches etcd can change the vote history",
                "make certificates with `validator certs init`, and give the flags it prints",
            )),
        }
    }
    if let Some(key) = &store.etcd_key_file {
        findings.push(match fs::File::open(key) {
            Ok(_) => private(&format!("key {}", key.display()), key, "readable"),
            Err(error) => Finding::fail(
                format!("key {}", key.display()),
                "cannot be read",
                error,
                "copy it from the machine that made it, and chmod 600 it",
            ),
        });
    }
    if let (Some(ca), Some(cert), Some(key)) = (&store.etcd_cacert_file, &store.etcd_cert_file, &store.etcd_key_file) {
        let subject = format!("{CLIENT_CERTIFICATE} {}", cert.display());
        findings.push(match check_client(ca, cert, key) {
            Ok(()) => Finding::ok(subject, format!("etcd will take it: signed by {}, for clients", ca.display())),
            Err(reason) => Finding::fail(
                subject,
                format!("a server that trusts {} will reject it", ca.display()),
                reason,
                "issue it with that authority for client use (validator certs renew), and copy the certificate and \
                 its key here",
            ),
        });
    }
}

fn certificate(flag: &str, path: &Path) -> Finding {
    let subject = format!("certificate {}", path.display());
    let leaf = match Certificate::decisive(path, flag == "--etcd-cacert-file") {
        Ok(leaf) => leaf,
        Err(error) => return Finding::fail(subject, "cannot be used", error.reason, error.remedy),
    };
    let (left, fact) = (leaf.days_left(), format!("{}, expires {}", leaf.subject, leaf.expires));
    let remedy = "validator pair apply --renew-certificates, on the workstation; or validator certs renew, and copy the \
                  certificate and its key to this machine. No restart is needed";
    match certificate_level(left) {
        Level::Bad if left < 0 => Finding::fail(subject, fact, format!("it expired {} days ago", -left), remedy),
        Level::Bad => Finding::fail(subject, fact, format!("{left} days are left"), remedy),
        Level::Warn => Finding::warn(subject, fact, format!("{left} days are left"), remedy),
        Level::Fine => Finding::ok(subject, format!("{fact} (in {left} days)")),
    }
}

const CLIENT_CERTIFICATE: &str = "client certificate";
