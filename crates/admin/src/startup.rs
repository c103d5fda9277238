//! The progress of a validator that is still starting, and the admin methods that report it.

use {
    crate::{AdminError, client::AdminClient, error::Reply},
    jsonrpsee::{
        RpcModule,
        types::{ErrorObjectOwned, error::METHOD_NOT_FOUND_CODE},
    },
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
    std::{
        fmt,
        path::Path,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
        time::{Duration, Instant},
    },
    tandem_env::{exit::Status, machine::format_size},
};

/// The current phase of the validator's startup, which all clones share.
#[derive(Clone, Default)]
pub struct Startup(Arc<Mutex<Option<Phase>>>);

struct Phase {
    name: &'static str,
    unit: &'static str,
    began: Instant,
    /// The amount already done when this startup phase began, as in a resumed download. The reported rate excludes it.
    done_at_first: u64,
    done: u64,
    total: u64,
}

/// The validator's startup progress, as the admin method `tandemStartup` returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(alias = "ValidatorStartProgress")]
pub struct StartupReport {
    pub phase: String,
    /// The unit of `done`, `total` and `per_second`. It is empty for a startup phase without measurable progress.
    pub unit: String,
    pub done: u64,
    pub total: Option<u64>,
    pub per_second: Option<u64>,
    pub seconds_left: Option<u64>,
}

impl Startup {
    /// Begins a phase that has no measure of progress.
    pub fn begin(&self, phase: &'static str) {
        self.advance(phase, 0, 0, "");
    }

    /// Records how far a phase has come. A `total` of zero means that it is not known.
    pub fn advance(&self, name: &'static str, done: u64, total: u64, unit: &'static str) {
        let mut phase = self.phase();
        match phase.as_mut().filter(|phase| (phase.name, phase.total) == (name, total) && phase.done <= done) {
            Some(phase) => phase.done = done,
            None => *phase = Some(Phase { name, unit, began: Instant::now(), done_at_first: done, done, total }),
        }
    }

    /// Records that the validator has finished starting.
    pub fn finish(&self) {
        *self.phase() = None;
    }

    /// Returns the startup progress, or `None` once the validator has finished starting.
    pub fn report(&self) -> Option<StartupReport> {
        self.phase().as_ref().map(|phase| phase.report(phase.began.elapsed()))
    }

    /// Returns the startup progress as JSON for the dashboard, both as fields and as one line of text.
    pub fn to_json(&self) -> String {
        let report = self.report();
        json!({ "text": report.as_ref().map(ToString::to_string), "startup": report }).to_string()
    }

    fn phase(&self) -> MutexGuard<'_, Option<Phase>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Phase {
    fn report(&self, elapsed: Duration) -> StartupReport {
        let rate = ((self.done - self.done_at_first) as f64 / elapsed.as_secs_f64()) as u64;
        let per_second = Some(rate).filter(|rate| *rate > 0 && elapsed >= RATE_AFTER);
        let total = Some(self.total).filter(|total| *total > 0);
        let seconds_left = total.zip(per_second).map(|(total, rate)| total.saturating_sub(self.done).div_ceil(rate));
        let (phase, unit) = (self.name.to_owned(), self.unit.to_owned());
        StartupReport { phase, unit, done: self.done, total, per_second, seconds_left }
    }
}

impl StartupReport {
    /// Queries the startup progress of `ledger`'s validator. Returns `None` if none answers or startup is over.
    pub fn ask(ledger: &Path) -> Option<Self> {
        AdminClient::connect_within(ledger, Duration::from_secs(3)).ok()?.call(METHOD, json!([])).ok()?
    }
}

impl fmt::Display for StartupReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let amount =
            |count: u64| if self.unit == "bytes" { format_size(count) } else { format!("{count} {}", self.unit) };
        f.write_str(&self.phase)?;
        match self.total {
            Some(total) => write!(f, ", {} % of {}", self.done.saturating_mul(100) / total.max(1), amount(total))?,
            None if self.done > 0 => write!(f, ", {}", amount(self.done))?,
            None => {}
        }
        if let Some(rate) = self.per_second {
            write!(f, ", {} a second", amount(rate))?;
        }
        match self.seconds_left {
            Some(seconds @ ..120) => write!(f, ", about {seconds} s left"),
            Some(seconds) => write!(f, ", about {} min left", seconds.div_ceil(60)),
            None => Ok(()),
        }
    }
}

/// Returns the admin RPC methods that are available during startup.
pub(crate) fn methods(startup: Startup) -> RpcModule<Startup> {
    let mut module = RpcModule::new(startup);
    let unique = "invariant: every method has a name of its own";
    module.register_method(METHOD, |_, startup, _| -> Reply<_> { Ok(startup.report()) }).expect(unique);
    module.register_method("pid", |_, _, _| -> Reply<u32> { Ok(std::process::id()) }).expect(unique);
    module.register_method("startProgress", |_, _, _| -> Reply<Value> { Ok(json!("LoadingLedger")) }).expect(unique);
    module
}

/// Replaces a "method not found" reply by an error that says that the validator is still starting.
pub(crate) fn explain(startup: &Startup, reply: String) -> String {
    let mut parsed: Value = serde_json::from_str(&reply).unwrap_or_default();
    if parsed["error"]["code"] != METHOD_NOT_FOUND_CODE {
        return reply;
    }
    let phase = startup.report().map_or_else(|| "almost done".to_owned(), |report| report.to_string());
    let (reason, remedy) = (format!("the validator is still starting: {phase}"), Some(REMEDY.to_owned()));
    parsed["error"] = json!(ErrorObjectOwned::from(AdminError { status: Status::Failed as u8, reason, remedy }));
    parsed.to_string()
}

pub(crate) const METHOD: &str = "tandemStartup";
const REMEDY: &str = "follow it with `validator monitor`, and try again when it runs";
const RATE_AFTER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_of_a_resumed_download_counts_only_what_came_since() {
        let startup = Startup::default();
        let text = |seconds| startup.phase().as_ref().unwrap().report(Duration::from_secs(seconds)).to_string();
        startup.begin("looking for a snapshot");
        assert_eq!(text(9), "looking for a snapshot");
        startup.advance("fetching the snapshot", 50 << 30, 100 << 30, "bytes");
        startup.advance("fetching the snapshot", 60 << 30, 100 << 30, "bytes");
        assert_eq!(text(0), "fetching the snapshot, 60 % of 100.0 GiB");
        assert_eq!(text(10), "fetching the snapshot, 60 % of 100.0 GiB, 1.0 GiB a second, about 40 s left");
        assert!(text(1_000).ends_with("about 67 min left"), "{}", text(1_000));
        startup.finish();
        assert_eq!(startup.report(), None);
    }
}
