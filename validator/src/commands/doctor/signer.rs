//! Checks the signer's sandbox on this kernel, and the keys that a signer service should hold.

use {
    super::Finding,
    tandem_signer::{Key, SignerClient, Signers},
};

/// Starts a signer without keys, and reports the protections that it could not apply.
pub fn inspect() -> Finding {
    match Signers::with_child() {
        Ok(signers) => sandbox("signer", "runs in a process of its own", &signers.own),
        Err(error) => Finding::warn(
            "signer",
            "does not start, so the validator keeps its keys itself",
            error,
            "let the validator execute /proc/self/exe",
        ),
    }
}

/// Checks a key that belongs to a signer service.
pub fn inspect_key(subject: &str, key: &Key) -> Finding {
    if key.is_loaded() {
        return sandbox(subject, &format!("{} is in the signer service", key.pubkey()), key.signer());
    }
    Finding::fail(
        subject,
        format!("{} is not in the signer service", key.pubkey()),
        "this machine cannot sign with that key",
        "run `validator pair send-keys` on the workstation, or `validator signer add` here",
    )
}

fn sandbox(subject: &str, fact: &str, signer: &SignerClient) -> Finding {
    match signer.status().map(|status| status.missing) {
        Ok(missing) if missing.is_empty() => {
            Finding::ok(subject, format!("{fact}, with locked memory, Landlock and seccomp"))
        }
        Ok(missing) => Finding::warn(
            subject,
            format!("{fact}, but without {}", missing.join(", ")),
            "the keys are less protected than they could be",
            "use Linux 5.13 or later with Landlock and seccomp enabled, and allow 8 MiB with `ulimit -l`",
        ),
        Err(denial) => Finding::fail(subject, fact, denial, "see the signer's log, and restart it on a standby"),
    }
}
