//! Fuzzes the decoding of block components: entry batches, and the header, footer and UpdateParent markers.

use {
    crate::{
        Target,
        fixtures::{hash, repository_file, round_trip, take, take_slice},
    },
    tandem_entry::{
        BlockComponent, BlockComponentReader, Entry, Footer, Header, TickVerifier, UpdateParent, checked_size,
        decode_entries, encode_entries,
    },
    tandem_types::{BlockId, VersionedTransaction},
    tandem_wire::vote_tx::ParsedVote,
};

/// The fuzz target for entries. Its heap limit is high, as a false count can make the decoder preallocate a full block.
pub static TARGET: Target = Target { name: "entries", check, seeds, heap_bytes_max: 56 << 20 };

fn check(input: &[u8]) -> bool {
    let entries = round_trip(input, decode_entries, |entries| encode_entries(entries).unwrap());
    let header = round_trip(input, |bytes| Header::find(bytes).ok_or(()), Header::to_component);
    let footer = round_trip(input, |bytes| Footer::find(bytes).ok_or(()), Footer::to_component);
    let update = round_trip(input, |bytes| UpdateParent::find(bytes).ok_or(()), UpdateParent::to_component);
    if let Some(entries) = &entries {
        entries.iter().flat_map(|entry| &entry.transactions).for_each(check_transaction);
        if TickVerifier::new(1, Some(2)).check(entries, true).is_ok() {
            assert_eq!(tandem_entry::tick_count(entries), 1);
        }
    }
    // Replay's reader must agree with the functions above at each position in a block.
    let mut reader = BlockComponentReader::default();
    for next in [update_parent().as_header().to_component(), Footer::default().to_component(), tick()] {
        match { reader }.read(input) {
            Ok(BlockComponent::Header(read)) => assert_eq!(Some(read), header),
            Ok(BlockComponent::Entries(read)) => assert_eq!(Some(read), entries),
            Ok(BlockComponent::Footer(read)) => assert_eq!(Some(*read), footer),
            Ok(BlockComponent::Tick(read)) => assert_eq!(Some(vec![read]), entries),
            Err(_) => {}
        }
        reader.read(&next).unwrap();
    }
    entries.is_some() || header.is_some() || footer.is_some() || update.is_some()
}

/// Sanitizes a transaction as replay and the TPU do.
pub(super) fn check_transaction(transaction: &VersionedTransaction) {
    if let Ok(size) = checked_size(transaction) {
        assert_eq!(size, wincode::serialize(transaction).unwrap().len() as u64);
    }
    if let Ok(vote) = ParsedVote::of(transaction) {
        assert!(transaction.message.static_account_keys().contains(&vote.vote_account));
    }
}

fn update_parent() -> UpdateParent {
    UpdateParent { parent: 6, parent_id: BlockId(hash(6)) }
}

fn tick() -> Vec<u8> {
    encode_entries(&[Entry { num_hashes: 1, ..Entry::default() }]).unwrap()
}

/// Returns seed inputs: one block component per distinct size in recorded agave blocks, and an UpdateParent marker.
fn seeds() -> Vec<Vec<u8>> {
    let blocks =
        zstd::decode_all(&repository_file("crates/block-processor/testdata/alpenglow/blocks.bin.zst")[..]).unwrap();
    let (rest, mut seeds) = (&mut &blocks[..], Vec::new());
    while !rest.is_empty() {
        let _slot_and_parent: [u8; 16] = take(rest);
        for _ in 0..u64::from_le_bytes(take(rest)) {
            let length = usize::from_le_bytes(take(rest));
            seeds.push(take_slice(rest, length).to_vec());
        }
    }
    seeds.sort_by_key(Vec::len);
    seeds.dedup_by_key(|seed| seed.len());
    seeds.push(update_parent().to_component());
    seeds
}
