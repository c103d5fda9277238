//! Fuzzes the parsing of vote history and tower files. Each input is read as it is, and again with a valid signature.

use {
    crate::{
        Target,
        fixtures::{KEYPAIR, repository_file, round_trip, sign},
    },
    tandem_bls::VoteHistory,
    tandem_fence::tower::StoredTower,
    tandem_types::Signer,
    tandem_wire::tower_file::SavedTowerFile,
};

pub static TARGET: Target = Target { name: "vote_files", check, seeds, heap_bytes_max: 4 << 20 };

fn check(input: &[u8]) -> bool {
    check_file(input);
    // Both files have a version, a signature, a length, and then the signed data, which begins with the identity.
    let Some(rest) = input.get(4 + 64 + 8 + 32..) else { return false };
    let data = [KEYPAIR.pubkey().as_ref(), rest].concat();
    check_file(&[&input[..4], sign(&data).as_ref(), &data.len().to_le_bytes(), &data].concat())
}

fn check_file(file: &[u8]) -> bool {
    let identity = KEYPAIR.pubkey();
    let history = round_trip(file, |bytes| VoteHistory::read(bytes, &identity), |history| history.write(sign));
    // Towers are compared as bytes, because their threshold is a float and may be NaN.
    let tower_bytes = |bytes: &[u8]| SavedTowerFile::decode(bytes).map(|file| file.encode());
    round_trip(file, tower_bytes, Vec::clone);
    let tower =
        round_trip(file, |bytes| StoredTower::decode(bytes.to_vec(), &identity), |tower| tower.bytes().to_vec());
    history.is_some() || tower.is_some()
}

fn seeds() -> Vec<Vec<u8>> {
    ["crates/bls/testdata/vote_history.bin", "crates/wire/testdata/agave-4.4.0/tower-1_9.bin"]
        .map(repository_file)
        .to_vec()
}
