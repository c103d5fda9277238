//! Flags of the Yellowstone gRPC stream.

use {
    clap::Args,
    serde_json::Value,
    std::{net::IpAddr, path::PathBuf},
    tandem_env::exit::Failure,
};

#[derive(Args, Debug, Clone, PartialEq)]
#[command(next_help_heading = "Yellowstone gRPC (for indexers)")]
pub struct GrpcArgs {
    /// Serve Yellowstone's gRPC protocol on this port
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub grpc_port: Option<u16>,

    /// Address that gRPC listens on [default: 127.0.0.1]
    #[arg(long, value_name = "ADDRESS")]
    pub grpc_bind_address: Option<IpAddr>,

    /// File with the token that clients must send as x-token
    #[arg(long, value_name = "FILE")]
    pub grpc_token_file: Option<PathBuf>,

    /// Serve gRPC over TLS with this certificate chain. A renewed file is used without a restart
    #[arg(long, value_name = "FILE", requires = "grpc_tls_key")]
    pub grpc_tls_cert: Option<PathBuf>,

    /// Private key of --grpc-tls-cert
    #[arg(long, value_name = "FILE", requires = "grpc_tls_cert")]
    pub grpc_tls_key: Option<PathBuf>,

    /// Memory for updates, which decides how far back from_slot reaches [default: 1GiB]
    #[arg(long, value_name = "SIZE")]
    pub grpc_memory: Option<String>,

    /// Bytes a second that all subscribers share, or 0 for no limit [default: 100MB with etcd, otherwise 0]
    #[arg(long, value_name = "SIZE")]
    pub grpc_max_bandwidth: Option<String>,

    /// Take the gRPC settings from the configuration file of Yellowstone's plugin. No plugin is ever loaded
    #[arg(long, alias = "accountsdb-plugin-config", value_name = "FILE", num_args = 1..)]
    pub geyser_plugin_config: Vec<PathBuf>,
}

impl GrpcArgs {
    /// Reads the `--geyser-plugin-config` file. Fails if there are several, or if it is not for Yellowstone gRPC.
    pub fn yellowstone_config(&self) -> Result<Option<String>, Failure> {
        let mut found = None;
        for path in &self.geyser_plugin_config {
            let refused = |cause: &dyn std::fmt::Display| {
                Failure::usage(format!("--geyser-plugin-config {}: {cause}", path.display())).remedy(
                    "Geyser plugins are not supported, except that Tandem serves Yellowstone's protocol itself: give \
                     that plugin's file or --grpc-port, or run agave-validator",
                )
            };
            let text =
                path.is_file().then(|| tandem_env::limits::read_text(path)).ok_or_else(|| refused(&"no such file"))?;
            let text = text.map_err(|error| refused(&error))?;
            let json: Value =
                serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| refused(&error))?;
            if !json["libpath"].as_str().is_some_and(|library| library.contains("yellowstone_grpc_geyser")) {
                return Err(refused(&"its libpath does not name libyellowstone_grpc_geyser"));
            }
            if found.replace(text).is_some() {
                return Err(refused(&"a node has only one gRPC server"));
            }
        }
        Ok(found)
    }
}
