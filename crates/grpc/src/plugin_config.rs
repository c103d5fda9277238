//! Reads the configuration file of Yellowstone's Geyser plugin, so that a start script for agave works unchanged.

use {
    crate::{Compression, Settings, Token},
    serde::{Deserialize, de::DeserializeOwned},
    serde_json::{Map, Value},
    std::{net::SocketAddr, path::PathBuf},
};

/// The settings that are taken from the configuration file of Yellowstone's Geyser plugin.
#[derive(Debug)]
pub struct PluginConfig {
    pub address: SocketAddr,
    /// The files of the certificate chain and of its key.
    pub tls: Option<[PathBuf; 2]>,
    pub settings: Settings,
    /// The configuration keys that only tune Yellowstone's plugin, and have no effect in Tandem.
    pub ignored: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tls {
    cert_path: PathBuf,
    key_path: PathBuf,
}

#[derive(Deserialize)]
struct Compressions {
    send: Option<Vec<Compression>>,
}

impl PluginConfig {
    /// Parses Yellowstone's configuration. Fails if it is malformed, or may restrict access in a way Tandem cannot.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut file: Map<String, Value> =
            serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| error.to_string())?;
        let Some(Value::Object(mut grpc)) = file.remove("grpc") else { return Err("`grpc` is missing".to_owned()) };
        grpc.retain(|_, value| !value.is_null());
        let mut settings = Settings::default();
        let address = take(&mut grpc, "address")?.ok_or("`grpc.address` is missing")?;
        let tls = take(&mut grpc, "tls_config")?.map(|Tls { cert_path, key_path }| [cert_path, key_path]);
        settings.token = take::<String>(&mut grpc, "x_token")?.map(|token| Token::new(token.as_bytes()));
        settings.is_unary_disabled = take(&mut grpc, "unary_disabled")?.unwrap_or(false);
        let sent = take(&mut grpc, "compression")?.and_then(|Compressions { send }| send);
        settings.compression = sent.unwrap_or(settings.compression);
        let name = if grpc.contains_key("filter_limits") { "filter_limits" } else { "filters" };
        settings.filter_limits = take(&mut grpc, name)?.unwrap_or_default();
        let is_enforced =
            |key: &String| key == "subscription_limit" && grpc.get("subscription_limit_enforce") == Some(&true.into());
        if let Some(key) = grpc.keys().find(|key| is_enforced(key) || !TUNING.iter().any(|it| key.starts_with(it))) {
            return Err(format!("`grpc.{key}` may restrict access, and Tandem cannot enforce it"));
        }
        let outer = file.into_iter().map(|(key, _)| key).filter(|key| key != "libpath");
        let ignored = outer.chain(grpc.keys().map(|key| format!("grpc.{key}"))).collect();
        Ok(Self { address, tls, settings, ignored })
    }
}

fn take<T: DeserializeOwned>(grpc: &mut Map<String, Value>, key: &str) -> Result<Option<T>, String> {
    grpc.remove(key).map(serde_json::from_value).transpose().map_err(|error| format!("`grpc.{key}`: {error}"))
}

/// The prefixes of the configuration keys that size the Yellowstone plugin's queues, threads and buffers.
const TUNING: [&str; 11] = [
    "channel_capacity",
    "encoder_threads",
    "filter_name",
    "max_decoding_message_size",
    "processed_messages_max",
    "replay_stored_slots",
    "server_",
    "snapshot_",
    "subscription_limit",
    "traffic_reporting",
    "unary_concurrency_limit",
];
