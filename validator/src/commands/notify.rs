//! `validator notify test`: sends a test message to each configured alert receiver.

use {
    super::finding::{self, Finding},
    crate::{args::NotifyCommand, config::machine_name},
    tandem_env::{exit::Failure, wall_clock},
    tandem_notify::{Message, Receiver},
};

/// Sends a test message to each configured alert receiver, and fails if one does not accept it.
pub fn notify(command: &NotifyCommand) -> Result<(), Failure> {
    let NotifyCommand::Test { format, receivers } = command;
    let receivers = receivers.receivers();
    if receivers.is_empty() {
        return Err(Failure::usage("no receiver of notifications is configured")
            .remedy("add one, such as slack-webhook, under [notify] in the configuration file; --help lists them"));
    }
    let message = Message::test(machine_name(), wall_clock().0);
    let send = |receiver: &Receiver| match receiver.send(&message) {
        Ok(()) => Finding::ok(receiver.service, "has accepted the test"),
        Err(error) => {
            let remedy = if error.is_refused { "correct its setting" } else { "check that this machine can reach it" };
            Finding::fail(receiver.service, "has not accepted the test", error.reason, remedy)
        }
    };
    finding::report(&receivers.iter().map(send).collect::<Vec<_>>(), format.json())
}
