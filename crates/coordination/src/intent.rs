//! Defines the request that an owner of Tandem 0.2.0, or of the vote account's previous identity, releases.

use {
    serde::{Deserialize, Serialize},
    tandem_fence::records::{Record, instance_hex},
    tandem_types::{InstanceId, Term},
};

/// A standby's request, stored in the vote store, that the machine owning the identity in `term_seen` hand it over.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IntentRecord {
    /// The host name of the identity's owner, as the requesting machine read it.
    pub from: String,
    /// The host name of the machine that asks for the identity.
    pub to: String,
    /// The process that asks for the identity.
    #[serde(with = "instance_hex")]
    pub instance: InstanceId,
    /// How long the requester waits for the handover. It counts from its write, and the owner from seeing the request.
    pub deadline_ms: u64,
    pub reason: String,
    pub term_seen: Term,
}

impl Record for IntentRecord {
    const KIND: &'static str = "intent";
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    proptest! {
        #[test]
        fn garbage_is_an_error_never_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(IntentRecord::decode(&bytes).is_err());
        }
    }
}
