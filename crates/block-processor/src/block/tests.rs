//! Replays an Alpenglow chain recorded from agave (testdata/README.md), whose footers hold the expected bank hashes.

use {
    super::*,
    crate::testing::{RecordedBlock, recorded, start, testdata},
    std::{
        fs::{self, File},
        io::Write,
        path::PathBuf,
    },
    tandem_bank::FooterError,
    tandem_entry::{BlockComponent, BlockComponentReader, encode_entries},
    tandem_ledger::{Blockstore, Options},
};

/// Replays a recorded block and checks its bank hash. The block id is not set, because it needs the shreds.
fn replay(parent: &Arc<Bank>, block: &RecordedBlock) -> Result<Arc<Bank>, DeadReason> {
    let mut replaying = ReplayingBlock::begin(parent, block.slot, None, None);
    replaying.execute(&block.components, |_| {})?;
    replaying.bank.freeze();
    let Rules::Alpenglow(markers) = &replaying.rules else { panic!("a block of Alpenglow") };
    let (ours, claimed) = (replaying.bank.hash(), markers.bank_hash()?);
    if ours == claimed { Ok(replaying.bank) } else { Err(StateFault::BankHash { ours, claimed }.into()) }
}

/// Replay must match agave's bank hashes across the rewards of two epochs: one begun under Tower BFT, one all
/// Alpenglow.
#[test]
fn a_chain_of_alpenglow_has_the_bank_hashes_that_its_blocks_name() {
    let mut bank = start();
    let mut transactions = 0;
    for block in recorded() {
        assert_eq!(block.parent, bank.slot(), "the chain has no forks");
        bank = replay(&bank, &block).unwrap_or_else(|dead| panic!("slot {}: {dead}", block.slot));
        transactions = bank.transaction_count();
    }
    assert!(bank.epoch() >= 2 && transactions >= 10, "epoch {}, {transactions} transactions", bank.epoch());
}

/// Serializing each parsed component must reproduce agave's bytes, because our leader uses the same code.
#[test]
fn what_is_read_of_a_block_is_written_as_agave_wrote_it() {
    let mut with_votes = 0;
    for block in recorded() {
        let mut reader = BlockComponentReader::default();
        for component in &block.components {
            let written = match reader.read(&component.bytes).unwrap() {
                BlockComponent::Header(header) => header.to_component(),
                BlockComponent::Entries(entries) => encode_entries(&entries).unwrap(),
                BlockComponent::Footer(footer) => {
                    with_votes += usize::from(footer.finalized.is_some() && footer.notarized.is_some());
                    footer.to_component()
                }
                BlockComponent::Tick(tick) => encode_entries(&[tick]).unwrap(),
            };
            assert_eq!(written, component.bytes, "slot {}", block.slot);
        }
        assert!(block.components.iter().all(|component| reader.read(&component.bytes).is_err()), "the block has ended");
    }
    assert!(with_votes > 50, "only {with_votes} footers had certificates");
}

#[test]
fn what_a_block_says_of_itself_has_to_be_true() {
    let mut bank = start();
    let mut blocks = recorded().into_iter();
    // The first blocks have no reward certificates yet.
    for block in blocks.by_ref().take(12) {
        bank = replay(&bank, &block).unwrap();
    }
    let good = blocks.next().unwrap();
    let footer = good.components.len() - 2;
    // A marker has 14 bytes of count, version, kind, length and body version. In a footer the bank hash, time, user
    // agent and finalization certificate follow.
    let time_at = 14 + 32;
    let name_length = usize::from(good.components[footer].bytes[time_at + 8]);
    let certificate_at = time_at + 8 + 1 + name_length + 1;
    let damaged = |component: usize, at: usize| {
        let mut components = good.components.clone();
        components[component].bytes[at] ^= 1;
        let dead = replay(&bank, &RecordedBlock { components, ..good }).expect_err("it is not true");
        bank.forks().purge(good.slot);
        dead
    };
    assert!(matches!(damaged(0, 14), DeadReason::State(StateFault::ParentSlot { .. })));
    assert!(matches!(damaged(footer, 14), DeadReason::State(StateFault::BankHash { .. })));
    assert!(matches!(damaged(footer, time_at + 7), DeadReason::Form(FormFault::Footer(FooterError::Time))));
    assert!(matches!(
        damaged(footer, certificate_at + 8),
        DeadReason::Form(FormFault::Footer(FooterError::Votes { .. }))
    ));
    // The cached valid certificate must not cover another signature, and an invalid one must not be cached.
    for threads in [1, 8] {
        let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
        let dead = pool.install(|| damaged(footer, certificate_at + 8 + 32 + 50));
        assert!(matches!(dead, DeadReason::Form(FormFault::Footer(FooterError::Votes { .. }))), "{dead}");
    }
    assert!(replay(&bank, &good).is_ok());
}

/// Records the test chain from the ledger folder that the environment variable `LEDGER` names.
#[test]
#[ignore = "it writes the testdata, see README.md there"]
fn record() {
    let ledger = PathBuf::from(std::env::var_os("LEDGER").unwrap());
    let (_writer, blocks) = Blockstore::open(&ledger, Options::default()).unwrap();
    let mut bytes = Vec::new();
    for slot in blocks.slots_from(0).filter(|slot| *slot <= LAST_SLOT && blocks.is_complete(*slot)) {
        let components = blocks.components(slot, 0);
        let parent = blocks.slot_meta(slot).unwrap().parent.unwrap();
        [slot, parent, components.len() as u64].iter().for_each(|number| bytes.extend(number.to_le_bytes()));
        for component in components {
            bytes.extend((component.bytes.len() as u64).to_le_bytes());
            bytes.extend(component.bytes);
        }
    }
    fs::create_dir_all(testdata()).unwrap();
    let packed = zstd::encode_all(bytes.as_slice(), 19).unwrap();
    File::create(testdata().join("blocks.bin.zst")).unwrap().write_all(&packed).unwrap();
    fs::copy(ledger.join("genesis.tar.bz2"), testdata().join("genesis.tar.bz2")).unwrap();
}

const LAST_SLOT: Slot = 70;
