//! `validator certs`: manages the certificates for mutual TLS between etcd and the validators of a pair.

mod init;
mod renew;
mod show;

use {
    std::path::{Path, PathBuf},
    tandem_config::args::CertsCommand,
    tandem_env::{
        exit::{Failure, Status},
        write_durably,
    },
    tandem_etcd::authority::IssuedCertificate,
};

pub use init::{CLIENT_NAME, https, make};
pub(crate) use renew::Issuer;

/// Runs a subcommand of `validator certs`.
pub fn certs(command: &CertsCommand) -> Result<(), Failure> {
    match command {
        CertsCommand::Init(args) => init::init(args),
        CertsCommand::Renew(args) => renew::renew(args),
        CertsCommand::Show(args) => show::show(args),
    }
}

/// Returns the paths of the certificate and the key called `name`.
fn files(dir: &Path, name: &str) -> [PathBuf; 2] {
    [dir.join(format!("{name}.pem")), dir.join(format!("{name}-key.pem"))]
}

/// Writes a private key and then its certificate, so that no certificate exists without its key. A process that reloads
/// them between the two writes sees a mismatch, and keeps its old key and certificate.
fn write_pair(dir: &Path, name: &str, issued: &IssuedCertificate) -> Result<(), Failure> {
    let [certificate, key] = files(dir, name);
    write(&key, &issued.key)?;
    write(&certificate, &issued.certificate)
}

/// Writes a file atomically, readable only by its owner.
fn write(path: &Path, text: &str) -> Result<(), Failure> {
    write_durably(path, text.as_bytes()).map_err(|error| Failure::caused(Status::Failed, &error))
}

pub(crate) const AUTHORITY: &str = "etcd-ca";
