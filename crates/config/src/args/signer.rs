//! Flags of `validator signer`.

use {
    super::{OutputFormat, RunArgs},
    clap::{Args, Subcommand},
    std::path::PathBuf,
};

#[derive(Subcommand, Debug)]
pub enum SignerCommand {
    /// Run the service. It starts without keys, and only root and its own user can give it any
    #[command(after_help = "A validator asks this service for the key FILE if the file FILE.signer lies beside it. \
                            That file has one line: the key's address, a space, and the path of the socket.")]
    Run {
        #[command(flatten)]
        at: SignerSocket,
        /// Name or number of the user who may ask for signatures
        #[arg(long, value_name = "USER", default_value = "sol")]
        allow_user: String,
    },
    /// Send a validator's tip settings, and those of its key files that have a FILE.signer, to the service
    Load {
        #[command(flatten)]
        at: SignerSocket,
        #[command(flatten)]
        run: Box<RunArgs>,
    },
    /// Send one key to the service, and print its address
    Add {
        #[command(flatten)]
        at: SignerSocket,
        /// Keypair file; read from standard input when left out
        keypair: Option<PathBuf>,
    },
    /// Wipe a key from the service. A validator that needs it stops voting
    Remove {
        #[command(flatten)]
        at: SignerSocket,
        /// Address or keypair file of the key
        key: String,
    },
    /// Show the service's keys, its refusals, and what its sandbox lacks
    Status {
        #[command(flatten)]
        at: SignerSocket,
        #[command(flatten)]
        format: OutputFormat,
    },
}

#[derive(Args, Debug)]
pub struct SignerSocket {
    /// Unix socket of the signer service
    #[arg(long, value_name = "PATH", default_value = "/run/tandem-signer/socket")]
    pub socket: PathBuf,
}
