//! Formats a notification about a health change or a failover, as JSON for programs and as text for people.

use {
    serde::Serialize,
    tandem_status::{
        check::{Check, Level},
        health::{OwnerReport, SentState},
    },
};

/// A notification of health or failover changes. Webhooks and commands get it as JSON, with [`Message::text`] added.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Message {
    /// The validator identity that the notification is about: the staked one, or a non-voting node's own.
    pub identity: String,
    /// The machine that sends the message.
    pub host: String,
    pub at_unix_ms: u64,
    /// The worst level of all health checks that have a result, whether they have changed or not.
    pub level: Level,
    pub changes: Vec<CheckChange>,
    /// The names of the health checks that have not changed and are not green.
    pub still_failing: Vec<String>,
    pub owner_change: Option<OwnerChange>,
    pub is_test: bool,
}

/// A health check whose level has changed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct CheckChange {
    pub check: String,
    pub level: Level,
    pub previous_level: Level,
    pub text: String,
    pub remedy: Option<String>,
}

/// A takeover of the identity. The old and the new host are equal if the voting machine has only restarted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct OwnerChange {
    #[serde(flatten)]
    pub owner: OwnerReport,
    pub previous_host: String,
}

impl Message {
    /// Returns the message of `validator notify test`.
    pub fn test(host: String, at_unix_ms: u64) -> Self {
        Self { host, at_unix_ms, is_test: true, ..Self::default() }
    }

    /// Adds to this notification the health and failover changes since `sent`, and returns the updated `sent`. A health
    /// check whose result is unknown keeps its last level, and one that no longer applies counts as green.
    pub(crate) fn compare(&mut self, sent: &SentState, checks: &[&Check], owner: Option<&OwnerReport>) -> SentState {
        let mut next = sent.clone();
        let gone = sent.levels.keys().filter(|name| checks.iter().all(|check| check.name != **name));
        let gone = gone.map(|name| (name, Level::Fine, "this check no longer applies", None));
        let known = checks.iter().filter(|check| !check.is_unknown);
        let known = known.map(|check| (&check.name, check.level, check.text.as_str(), check.remedy.as_deref()));
        for (name, level, text, remedy) in known.chain(gone) {
            let previous_level = next.levels.insert(name.clone(), level).unwrap_or_default();
            if level != previous_level {
                let (text, remedy) = (printable(text), remedy.map(printable));
                self.changes.push(CheckChange { check: printable(name), level, previous_level, text, remedy });
            }
        }
        next.levels.retain(|_, level| *level != Level::Fine);
        self.level = next.levels.values().copied().max().unwrap_or_default();
        let unchanged = next.levels.iter().filter(|(name, level)| sent.levels.get(*name) == Some(level));
        self.still_failing = unchanged.map(|(name, _)| printable(name)).collect();
        if let Some((owner, previous)) = owner.zip(sent.owner.as_ref()).filter(|(new, old)| new.term != old.term) {
            self.owner_change = Some(OwnerChange { owner: owner.clone(), previous_host: previous.host.clone() });
            next.owner = Some(owner.clone());
        }
        next
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.owner_change.is_none()
    }

    pub(crate) fn has_worse_check(&self) -> bool {
        self.changes.iter().any(|change| change.level > change.previous_level)
    }

    /// Returns one sentence for each health change or failover in this notification, the most severe first.
    pub(crate) fn sentences(&self) -> Vec<String> {
        let mut changes: Vec<&CheckChange> = self.changes.iter().collect();
        changes.sort_by_key(|change| std::cmp::Reverse(change.level));
        changes
            .into_iter()
            .map(CheckChange::sentence)
            .chain(self.owner_change.iter().map(OwnerChange::sentence))
            .collect()
    }

    /// Returns the whole message as plain text.
    pub fn text(&self) -> String {
        let minutes = self.at_unix_ms / 60_000;
        let origin = format!("Sent by {} at {:02}:{:02} UTC.", printable(&self.host), minutes / 60 % 24, minutes % 60);
        if self.is_test {
            return format!("TEST: notifications of the Tandem validator arrive here.\n{origin}");
        }
        let word = match self.changes.iter().map(|change| change.level).max() {
            Some(Level::Bad) => "CRITICAL",
            Some(Level::Warn) => "WARNING",
            Some(Level::Fine) => "RESOLVED",
            None => "NOTICE",
        };
        let mut lines = vec![format!("{word}: validator {}", self.identity)];
        lines.extend(self.sentences());
        lines.extend(
            (!self.still_failing.is_empty()).then(|| format!("Still not green: {}.", self.still_failing.join(", "))),
        );
        lines.push(origin);
        lines.join("\n")
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        let mut json = serde_json::json!(self);
        json["text"] = self.text().into();
        json
    }
}

impl CheckChange {
    /// Describes the health check's change and its remedy.
    pub(crate) fn sentence(&self) -> String {
        let colour = match self.level {
            Level::Fine => "green again",
            Level::Warn => "yellow",
            Level::Bad => "RED",
        };
        let remedy = self.remedy.as_ref().map_or(String::new(), |remedy| format!(" Fix: {remedy}."));
        format!("The check {} is {colour}: {}.{remedy}", self.check, self.text)
    }
}

impl OwnerChange {
    /// Describes which machine votes now, and why.
    pub(crate) fn sentence(&self) -> String {
        let (OwnerReport { host, term, handover }, previous) = (&self.owner, &self.previous_host);
        printable(&match handover {
            _ if host == previous => format!("{host} votes again after an interruption (term {term})."),
            Some(reason) => format!("{host} has taken over from {previous} by a handover: {reason} (term {term})."),
            None => format!("{host} has taken over from {previous} without a handover (term {term})."),
        })
    }
}

/// Replaces control characters, so that text from another machine or from a service stays one line of text.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
