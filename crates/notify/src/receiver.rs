//! Builds notification receivers from the operator's settings, and keeps their secret tokens out of logs and errors.

use {
    crate::{Message, command, http, message::printable, services},
    sha2::{Digest, Sha256},
    std::{fmt, path::PathBuf, time::Duration},
};

/// The operator's notification settings, from the `[notify]` section of the configuration.
#[derive(Clone, Default)]
pub struct Settings {
    pub telegram_bot_token: Option<String>,
    pub telegram_chat_id: Option<String>,
    pub telegram_api_url: Option<String>,
    pub slack_webhook: Option<String>,
    pub discord_webhook: Option<String>,
    pub pagerduty_integration_key: Option<String>,
    pub pagerduty_events_url: Option<String>,
    pub webhook: Option<String>,
    pub command: Option<PathBuf>,
    pub heartbeat_url: Option<String>,
}

/// The environment variables of agave-watchtower that are read when the matching notification flag is not set.
pub const VARIABLES: [&str; 5] =
    ["TELEGRAM_BOT_TOKEN", "TELEGRAM_CHAT_ID", "SLACK_WEBHOOK", "DISCORD_WEBHOOK", "PAGERDUTY_INTEGRATION_KEY"];

/// A destination of notifications, such as a chat or a webhook, or the heartbeat URL.
#[derive(Clone)]
#[doc(alias("Notifier", "NotificationChannel"))]
pub struct Receiver {
    /// The kind of receiver, such as `slack`.
    pub service: &'static str,
    /// The destination, or why its setting is invalid. An invalid one shows in the health verdict, and is not fatal.
    pub(crate) target: Result<Target, String>,
}

#[derive(Clone)]
pub(crate) enum Target {
    Telegram { url: String, chat_id: String },
    Slack(String),
    Discord(String),
    PagerDuty { url: String, key: String },
    Webhook(String),
    Command(PathBuf),
    Heartbeat(String),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SendError {
    pub reason: String,
    /// Whether the failure is permanent, so that resending the same message would fail again.
    pub is_refused: bool,
    /// How long the notification service has asked us to wait before retrying.
    pub retry_after: Option<Duration>,
}

impl SendError {
    /// Returns an error after which the same message is tried again.
    pub(crate) fn temporary(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), is_refused: false, retry_after: None }
    }
}

impl Settings {
    /// Fills each missing setting from its variable in [`VARIABLES`].
    pub fn with_environment(mut self, variable: impl Fn(&str) -> Option<String>) -> Self {
        let settings = [
            &mut self.telegram_bot_token,
            &mut self.telegram_chat_id,
            &mut self.slack_webhook,
            &mut self.discord_webhook,
            &mut self.pagerduty_integration_key,
        ];
        for (setting, name) in settings.into_iter().zip(VARIABLES) {
            *setting = setting.take().or_else(|| variable(name));
        }
        self
    }

    /// Returns one receiver for each service that has a setting. An empty value turns a service off.
    pub fn receivers(&self) -> Vec<Receiver> {
        let base = |url: &Option<String>, default, flag| {
            checked_url(given(url).unwrap_or(default), flag).map(|url| url.trim_end_matches('/').to_owned())
        };
        let telegram = match (given(&self.telegram_bot_token), given(&self.telegram_chat_id)) {
            (None, None) => None,
            (Some(token), Some(chat_id)) => Some(
                base(&self.telegram_api_url, "https://api.telegram.org", "--telegram-api-url")
                    .and_then(|base| checked_url(&format!("{base}/bot{token}/sendMessage"), "--telegram-bot-token"))
                    .map(|url| Target::Telegram { url, chat_id: chat_id.to_owned() }),
            ),
            _ => Some(Err("it needs both --telegram-bot-token and --telegram-chat-id".to_owned())),
        };
        let pagerduty = given(&self.pagerduty_integration_key).map(|key| {
            let url = base(&self.pagerduty_events_url, "https://events.pagerduty.com", "--pagerduty-events-url")?;
            Ok(Target::PagerDuty { url, key: key.to_owned() })
        });
        let at = |url, flag, target: fn(String) -> Target| given(url).map(|url| checked_url(url, flag).map(target));
        let command = self.command.clone().filter(|path| !path.as_os_str().is_empty());
        let all = [
            ("telegram", telegram),
            ("slack", at(&self.slack_webhook, "--slack-webhook", Target::Slack)),
            ("discord", at(&self.discord_webhook, "--discord-webhook", Target::Discord)),
            ("pagerduty", pagerduty),
            ("webhook", at(&self.webhook, "--notify-webhook", Target::Webhook)),
            ("command", command.map(|program| Ok(Target::Command(program)))),
            ("heartbeat", at(&self.heartbeat_url, "--heartbeat-url", Target::Heartbeat)),
        ];
        all.into_iter().filter_map(|(service, target)| Some(Receiver { service, target: target? })).collect()
    }
}

fn given(setting: &Option<String>) -> Option<&str> {
    setting.as_deref().map(str::trim).filter(|text| !text.is_empty())
}

/// Validates a receiver's URL. The error never repeats it, because it contains a token.
fn checked_url(url: &str, flag: &str) -> Result<String, String> {
    let parsed = url.parse::<ureq::http::Uri>().ok().filter(|uri| uri.host().is_some_and(|host| !host.is_empty()));
    match parsed.as_ref().and_then(|uri| uri.scheme_str()) {
        Some("http" | "https") => Ok(url.to_owned()),
        _ => Err(format!("{flag} does not give a valid http:// or https:// URL")),
    }
}

impl Receiver {
    /// Sends a notification, or pings the heartbeat URL. Each HTTP request or program run times out after ten seconds.
    pub fn send(&self, message: &Message) -> Result<(), SendError> {
        let sent = match &self.target {
            Err(reason) => return Err(SendError { is_refused: true, ..SendError::temporary(reason) }),
            Ok(Target::Command(program)) => command::run(program, message),
            Ok(target) => services::requests(target, message).iter().try_for_each(http::send),
        };
        sent.map_err(|error| SendError { reason: self.without_secrets(&error.reason), ..error })
    }

    /// Returns an id for this receiver that is equal on all machines, and does not reveal its URL or token.
    pub(crate) fn id(&self) -> String {
        let place = match &self.target {
            Ok(Target::Command(program)) => program.display().to_string(),
            Ok(Target::Telegram { url, chat_id }) => format!("{url} {chat_id}"),
            _ => self.secret().to_owned(),
        };
        let digest = Sha256::digest(place);
        format!("{}-{:08x}", self.service, u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]))
    }

    fn secret(&self) -> &str {
        match &self.target {
            Ok(Target::Slack(url) | Target::Discord(url) | Target::Webhook(url) | Target::Heartbeat(url)) => url,
            Ok(Target::Telegram { url: secret, .. } | Target::PagerDuty { key: secret, .. }) => secret,
            Ok(Target::Command(_)) | Err(_) => "",
        }
    }

    /// Redacts our API token from a service's reply. It matches word by word, as the reply may escape it differently.
    fn without_secrets(&self, text: &str) -> String {
        let parts = self.secret().split(|sign: char| !sign.is_alphanumeric() && !"-_".contains(sign));
        let hidden = parts
            .filter(|part| part.len() >= SECRET_BYTES_MIN)
            .fold(text.to_owned(), |text, part| text.replace(part, "***"));
        printable(&hidden).chars().take(REASON_CHARS_MAX).collect()
    }
}

impl fmt::Debug for Receiver {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.service)
    }
}

/// The shortest part of a URL that is redacted as a secret. Shorter ones are words such as `https` or `hooks`.
const SECRET_BYTES_MIN: usize = 6;
const REASON_CHARS_MAX: usize = 200;
