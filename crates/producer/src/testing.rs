//! A leader under either consensus, step by step.

use {
    crate::{Effect, Event, Leader},
    tandem_types::Tick,
};

/// One line a step: milliseconds, what happens, what comes of it.
pub(crate) struct Run {
    pub window: Leader,
}

impl Run {
    /// It may lead.
    pub(crate) fn of(window: Leader) -> Self {
        let mut run = Self { window };
        run.at(0, Event::Allow, "");
        run
    }

    #[track_caller]
    pub(crate) fn at(&mut self, ms: u64, event: Event, expect: &str) {
        let mut out = Vec::new();
        self.window.handle(Tick::from_millis(ms), event, &mut out);
        let told: Vec<String> = out.iter().map(tell).collect();
        assert_eq!(told.join(", "), expect);
    }

    #[track_caller]
    pub(crate) fn due(&self, ms: Option<u64>) {
        assert_eq!(self.window.next_deadline().map(Tick::as_millis), ms);
    }
}

/// In a few words.
pub(crate) fn tell(effect: &Effect) -> String {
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
