//! A test harness that steps the leader state machine under either consensus.

use {
    crate::{Effect, Event, Leader},
    tandem_types::MonoTime,
};

/// A leader under test. Each step gives a time in milliseconds, an event and the expected effects.
pub(crate) struct Run {
    pub window: Leader,
}

impl Run {
    pub(crate) fn of(window: Leader) -> Self {
        let mut run = Self { window };
        run.at(0, Event::Allow, "");
        run
    }

    #[track_caller]
    pub(crate) fn at(&mut self, ms: u64, event: Event, expect: &str) {
        let mut out = Vec::new();
        self.window.handle(MonoTime::from_millis(ms), event, &mut out);
        let outputs: Vec<String> = out.iter().map(describe).collect();
        assert_eq!(outputs.join(", "), expect);
    }

    #[track_caller]
    pub(crate) fn due(&self, ms: Option<u64>) {
        assert_eq!(self.window.next_deadline().map(MonoTime::as_millis), ms);
    }
}

/// Formats an effect in the short form that the tests expect.
pub(crate) fn describe(effect: &Effect) -> String {
    match effect {
        Effect::Anchor { tick_height, .. } => format!("anchor {tick_height}"),
        Effect::ClaimSlot { slot } => format!("claim {slot}"),
        Effect::WantRun { from, .. } => format!("run from {from}?"),
        Effect::Start { slot, parent } => format!("start {slot} on {}", parent.slot),
        Effect::StartEarly { slot, parent } => format!("start {slot} early on {}", parent.slot),
        Effect::ConfirmParent { slot } => format!("confirm {slot}"),
        Effect::UpdateParent { slot, parent } => format!("update {slot} to {}", parent.slot),
        Effect::End { slot } => format!("end {slot}"),
        Effect::Abandon { slot, why } => format!("abandon {slot} {why:?}"),
        Effect::Missed { slot, why } => format!("missed {slot} {why:?}"),
        Effect::Halted => "halted".to_owned(),
    }
}
