//! Flags of `validator audit`.

use {super::OutputFormat, clap::Args, std::path::PathBuf};

#[derive(Args, Debug)]
#[command(after_help = "Give all related inputs at once: the logs of sent votes from both machines (--release-log), \
                  packet captures (tcpdump -w FILE udp), ledger folders and shred captures. Votes sent over QUIC \
                  are encrypted, so a packet capture shows only those in gossip and in blocks.\n\
                  Exit status: 0 no conflict was found, 1 there is a conflict or nothing to check.")]
pub struct AuditArgs {
    /// Files of --release-log, packet captures, ledger folders or agave's vote history files
    #[arg(required = true, value_name = "FILE_OR_LEDGER")]
    pub inputs: Vec<PathBuf>,

    /// Check only what this identity signed, and verify its signatures: an address or a keypair file. Give it several
    /// times if the vote account has changed its identity
    #[arg(long, value_name = "ADDRESS")]
    pub identity: Vec<String>,

    #[command(flatten)]
    pub format: OutputFormat,
}
