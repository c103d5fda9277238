//! Flags of `validator certs`.

use {
    super::OutputFormat,
    clap::{Args, Subcommand},
    std::path::PathBuf,
};

#[derive(Subcommand, Debug)]
pub enum CertsCommand {
    /// Create a certificate authority (CA), server certificates for etcd and client certificates for the validators
    Init(CertsInitArgs),
    /// Issue new certificates for the same names; no restart is needed
    Renew(CertsRenewArgs),
    /// Show a certificate's subject, names and expiry date
    Show(CertsShowArgs),
}

#[derive(Args, Debug)]
#[command(after_help = "Writes etcd-ca.pem and etcd-ca-key.pem, etcd.pem (etcd-1.pem, etcd-2.pem, … when there are \
                  several members), and a certificate and key for each machine. Every file is readable by its owner \
                  only. Keep etcd-ca-key.pem off all machines.")]
pub struct CertsInitArgs {
    /// Folder to write to
    #[arg(long, value_name = "DIR", default_value = "certs")]
    pub dir: PathBuf,

    /// All names and addresses of one etcd member, separated by commas; give the flag once for each member
    #[arg(long = "member", value_name = "HOST[,HOST]", default_values = ["127.0.0.1"])]
    pub members: Vec<String>,

    /// Name of a validator's certificate file; give the flag once for each machine
    #[arg(long = "machine", value_name = "NAME", default_values = ["validator", "secondary-validator"])]
    pub machines: Vec<String>,

    /// Days until the server and client certificates expire
    #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,

    /// Days until the authority expires
    #[arg(long, value_name = "DAYS", default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=36500))]
    pub ca_days: u32,

    /// Overwrite existing files. Certificates from the old CA stop working
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Replaces the keys and certificates in --dir. Copy each certificate with its key to its machine. \
                  Validators and etcd use them from their next connection on."
)]
pub struct CertsRenewArgs {
    /// Certificates to renew, by file name without .pem [default: all that the CA signed]
    pub names: Vec<String>,

    /// Folder of the authority and the certificates
    #[arg(long, value_name = "DIR", default_value = "certs")]
    pub dir: PathBuf,

    /// Days until they expire
    #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,
}

#[derive(Args, Debug)]
pub struct CertsShowArgs {
    /// Certificate files (PEM)
    #[arg(required = true)]
    pub files: Vec<PathBuf>,

    #[command(flatten)]
    pub format: OutputFormat,
}
