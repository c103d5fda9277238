//! Models the store's side of `validator fallback`. Each step reads the store and acts on the stored phase, as the
//! service does. agave casts one vote and leads one slot as soon as it is offered the identity.

use {
    super::{agave::after, process::Outcome},
    crate::{AgaveVotes, ClaimRequest, VoteFile, VoteStore},
    tandem_coordination::{
        directives::Authority,
        fallback::{FallbackSeal, FallbackState, Phase},
    },
    tandem_fence::tower::StoredTower,
    tandem_types::{Slot, UnixMillis},
};

/// The leader slot that agave uses, which is past all that the modelled nodes have claimed by then.
pub const AGAVE_SLOT: Slot = 9;

/// Seals the store, offers agave the identity, or brings it back. Only a successful offer has an outcome.
pub fn step(store: &mut VoteStore) -> Option<Outcome> {
    let snapshot = store.read().ok()?;
    let tower = snapshot.tower.clone()?;
    let mut request = ClaimRequest::of_fallback(&snapshot, "agave", 0, String::new(), UnixMillis(1));
    match snapshot.directives.clone().ok()?.fallback.seal {
        None => {
            request.options.authority = Authority::Unattended;
            store
                .seal_for_fallback(&request, &FallbackSeal { phase: Phase::Sealed, ..FallbackSeal::unknown() })
                .ok()?;
        }
        Some(seal) if seal.phase == Phase::Sealed => {
            let seal = Some(FallbackSeal { phase: Phase::Offered, last_vote: tower.last_slot(), ..seal });
            store.update_fallback(&snapshot, FallbackState { request: None, seal }).ok()?;
            return tower.last_slot().map(Outcome::Offered);
        }
        Some(seal) => {
            let is_merged = tower.last_slot() > seal.last_vote;
            let tower =
                if is_merged { tower } else { StoredTower::decode(after(tower.bytes()).0, &store.identity()).ok()? };
            let file = VoteFile::Tower(Box::new(tower));
            let votes = AgaveVotes { file: Some(&file), led_until: AGAVE_SLOT, unknown_until: None };
            let request = store.merge_from_agave(request, &seal, votes).ok()?;
            store.lift_fallback_seal(&request).ok()?;
        }
    }
    None
}
