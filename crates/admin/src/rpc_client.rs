//! A small blocking JSON-RPC client for Tandem's command-line tools.

use {
    serde::de::DeserializeOwned,
    serde_json::{Value, json},
    std::{net::SocketAddr, time::Duration},
    tandem_telemetry::system_tls,
};

#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    #[error("{url}: {reason}")]
    Transport { url: String, reason: String },
    #[error("{method} refused ({code}): {message}")]
    Refused { method: String, code: i64, message: String, data: Value },
}

#[derive(Clone)]
pub struct RpcClient {
    url: String,
    agent: ureq::Agent,
}

impl RpcClient {
    /// Creates a plain HTTP client with a timeout of 10 s.
    pub fn new(address: SocketAddr) -> Self {
        let config = ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(10))).build();
        Self { url: format!("http://{address}"), agent: config.into() }
    }

    /// Creates a client for an HTTP or HTTPS URL, or says why the URL is unusable.
    pub fn at(url: &str) -> Result<Self, String> {
        let parsed: ureq::http::Uri = url.parse().map_err(|error| format!("{error}"))?;
        let config = ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(10)));
        let config = match (parsed.scheme_str(), parsed.host()) {
            (Some("http"), Some(_)) => config,
            (Some("https"), Some(_)) => config.tls_config(system_tls()?),
            (Some(_), _) => return Err("only http:// and https:// are supported".to_owned()),
            (None, _) => return Err("it has no scheme and host".to_owned()),
        };
        Ok(Self { url: url.to_owned(), agent: config.build().into() })
    }

    /// Fetches this client's URL with HTTP GET, and returns a body of up to 10 MB as text.
    pub fn get(&self) -> Result<String, RpcError> {
        let text = self.agent.get(&self.url).call().and_then(|mut response| response.body_mut().read_to_string());
        text.map_err(|error| RpcError::Transport { url: self.url.clone(), reason: error.to_string() })
    }

    /// Calls a JSON-RPC method and deserializes its result.
    pub fn call<T: DeserializeOwned>(&self, method: &str, params: Value) -> Result<T, RpcError> {
        let transport = |reason: String| RpcError::Transport { url: self.url.clone(), reason };
        let request = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let mut response = self
            .agent
            .post(&self.url)
            .header("content-type", "application/json")
            .send(request.to_string())
            .map_err(|error| transport(error.to_string()))?;
        let text = response.body_mut().read_to_string().map_err(|error| transport(error.to_string()))?;
        let mut reply: Value = serde_json::from_str(&text).map_err(|error| transport(format!("{error}: {text}")))?;
        if let Some(error) = reply.get("error").filter(|error| !error.is_null()) {
            return Err(RpcError::Refused {
                method: method.to_owned(),
                code: error["code"].as_i64().unwrap_or_default(),
                message: error["message"].as_str().unwrap_or_default().to_owned(),
                data: error["data"].clone(),
            });
        }
        let result = reply.get_mut("result").map(Value::take).unwrap_or(Value::Null);
        serde_json::from_value(result).map_err(|error| transport(format!("unexpected reply to {method}: {error}")))
    }
}

/// Downloads at most 256 KiB of text from `url`. Redirects are refused, because they could lead to any host.
pub fn fetch_document(url: &str) -> Result<String, String> {
    let config = ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(5))).max_redirects(0);
    let config = if url.starts_with("https") { config.tls_config(system_tls()?) } else { config };
    let mut response = ureq::Agent::from(config.build()).get(url).call().map_err(|error| error.to_string())?;
    if !response.status().is_success() {
        return Err(format!("the answer has the status {}", response.status()));
    }
    response.body_mut().with_config().limit(256 << 10).read_to_string().map_err(|error| error.to_string())
}
