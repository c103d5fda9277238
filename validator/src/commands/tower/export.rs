//! `validator vote-history export`.

use {
    super::{Interchange, Source, history, no_tower, write_file},
    crate::{
        args::{TowerExportArgs, TowerFormat},
        commands::place::{Access, Place, address, store_failure},
    },
    std::path::Path,
    tandem_env::exit::Failure,
    tandem_tower_storage::{Record, StoreSnapshot},
    tandem_types::Pubkey,
    tandem_wire::tower_file,
};

pub fn export(ledger: &Path, args: &TowerExportArgs) -> Result<(), Failure> {
    let source = Source::find(ledger, &args.place, Place::new(ledger, &args.place)?)?;
    let place = &source.place;
    let vote_account = args.vote_account.as_deref().map(|text| address("--vote-account", text)).transpose()?;
    let mut store = source.open(Access::Look, vote_account)?;
    let snapshot = store.read().map_err(|error| store_failure(&error))?;
    source.check_export(&mut store, &snapshot)?;
    let is_owned = snapshot.owner.as_ref().is_some_and(|owner| !owner.released);
    if let Some(Record::Votes(_)) = snapshot.record() {
        history::export(place, args, &mut store)?;
    } else {
        signed_by(&snapshot, place.identity)?;
        let tower = snapshot.tower.as_ref().ok_or_else(|| no_tower(place))?;
        let watermark = snapshot.window.map(|window| window.watermark);
        let name = tower_file::file_name(&place.identity);
        let (name, bytes) = match args.format {
            TowerFormat::Bin => (name, tower.bytes().to_vec()),
            TowerFormat::Json => {
                let file = Interchange::of(tower, &place.genesis_hash, &place.identity, vote_account, watermark);
                (name.replace(".bin", ".json"), file.encode())
            }
        };
        write_file(args, &name, tower.last_slot(), &bytes)?;
    }
    if is_owned {
        println!("A machine owns the identity, so this file is out of date as soon as it votes again.");
    }
    Ok(())
}

/// A file of this name with another identity's signature would be refused wherever it is brought.
fn signed_by(snapshot: &StoreSnapshot, identity: Pubkey) -> Result<(), Failure> {
    let Some(signer) = snapshot.signed_by.filter(|signer| *signer != identity) else { return Ok(()) };
    Err(Failure::refused(format!(
        "the newest tower of this vote account is signed by identity {signer}, not by {identity}"
    ))
    .remedy(format!("the vote account changed its identity: validator vote-history export --identity {signer}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tower_that_another_identity_signed_is_exported_as_that_ones() {
        let [own, other] = [1, 2].map(|byte| Pubkey::new_from_array([byte; 32]));
        let snapshot = |signed_by| StoreSnapshot {
            owner: None,
            owner_revision: 0,
            tower: None,
            signed_by,
            speaker: None,
            window: None,
            votes: None,
            has_earlier_chain: false,
            intent: None,
            beat: 0,
            revision: 1,
            store_id: 1,
            accepted: false,
        };
        assert!(signed_by(&snapshot(None), own).is_ok() && signed_by(&snapshot(Some(own)), own).is_ok());
        let failure = signed_by(&snapshot(Some(other)), own).expect_err("it is the other's");
        assert!(failure.what.contains("signed by identity") && failure.remedy.unwrap().contains(&other.to_string()));
    }
}
