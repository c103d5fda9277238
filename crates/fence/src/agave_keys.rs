//! Maintains the keys of agave 2.3's etcd tower storage, so that agave and Tandem can fail over to each other.
//!
//! To load its tower, agave puts its start time (8 bytes, Unix milliseconds) into `<identity>/instance` without a
//! condition. It reads and writes `<identity>/tower` only while that key still has this value (solana-core 2.3,
//! consensus/tower_storage.rs:EtcdTowerStorage).
//!
//! Tandem therefore stops agave from voting by overwriting the instance key when it takes over the identity. Each later
//! write of Tandem requires that key to be unchanged, so an agave node that starts stops Tandem in turn.

use {
    crate::{
        kv::{Revision, Versioned},
        records::{Nonce, OwnerRecord, Preference},
    },
    tandem_types::{InstanceId, Pubkey, Term, UnixMillis},
};

/// The etcd keys of agave's tower storage. Unlike ours, they do not contain the genesis hash.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AgaveKeys {
    pub instance: String,
    pub tower: String,
}

impl AgaveKeys {
    /// Returns the keys that agave uses for `identity`.
    pub fn new(identity: &Pubkey) -> Self {
        Self { instance: format!("{identity}/instance"), tower: format!("{identity}/tower") }
    }
}

/// The values of agave's etcd keys `<identity>/instance` and `<identity>/tower`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AgaveView {
    pub instance: Option<Versioned<Vec<u8>>>,
    pub tower: Option<Versioned<Vec<u8>>>,
}

/// Returns the value that Tandem writes to agave's etcd key `<identity>/instance` in a takeover. agave writes a time in
/// Unix milliseconds there, so this value has its highest bit set, and no agave node can take it for its own.
pub fn instance_value(instance: &InstanceId) -> Vec<u8> {
    let mut value = [0u8; 8];
    value.copy_from_slice(&instance.0[..8]);
    value[7] |= 0x80;
    value.to_vec()
}

/// Returns the identity's owner, which is an agave node if agave's instance key in etcd is newer than our `owner`
/// record. The result keeps the revision of `owner` either way, because a takeover is conditional on that revision.
pub(crate) fn true_owner(
    owner: Option<Versioned<OwnerRecord>>,
    agave: Option<&AgaveView>,
) -> Option<Versioned<OwnerRecord>> {
    let Some(instance) = agave.and_then(|agave| agave.instance.as_ref()) else { return owner };
    let (term, mod_revision) = owner.as_ref().map_or((Term(0), 0), |owner| (owner.value.term, owner.mod_revision));
    if instance.mod_revision <= mod_revision {
        return owner;
    }
    Some(Versioned { value: agave_owner(&instance.value, term), mod_revision })
}

fn agave_owner(instance: &[u8], term: Term) -> OwnerRecord {
    let mut id = [0u8; 16];
    let known = instance.len().min(8);
    id[..known].copy_from_slice(&instance[..known]);
    let mut started = [0u8; 8];
    started[..known].copy_from_slice(&instance[..known]);
    OwnerRecord {
        term,
        instance: InstanceId(id),
        host: AGAVE_HOST.to_owned(),
        version: "agave".to_owned(),
        standby_identity: String::new(),
        slot_at_claim: 0,
        released: false,
        lease: None,
        preference: Preference::Secondary,
        claimed_at: UnixMillis(u64::from_le_bytes(started)),
        nonce: Nonce::default(),
        vote_account: None,
        moved_to: None,
        ended: None,
        machine: None,
        handover: None,
    }
}

/// Returns whether the identity's owner is an agave node.
pub fn is_agave(owner: &OwnerRecord) -> bool {
    owner.host == AGAVE_HOST
}

/// Returns whether agave's instance key in etcd is unchanged since we claimed the identity.
pub(crate) fn is_ours(agave: &AgaveView, owner_revision: Revision) -> bool {
    agave.instance.as_ref().is_some_and(|instance| instance.mod_revision == owner_revision)
}

const AGAVE_HOST: &str = "an agave node (through its own instance key)";
