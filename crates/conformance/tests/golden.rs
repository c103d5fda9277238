//! Checks that random chains still give the bank hashes that agave's bank once computed for them, in serial and in
//! parallel execution. `ci/conformance/run --golden` records the expected hashes.

use {
    std::{collections::BTreeMap, sync::Arc, thread},
    tandem_bank::{Bank, BankError, VerifyMode},
    tandem_conformance::{Block, Chain, ChainHash, Genesis, SHRED_VERSION},
    tandem_types::Slot,
};

#[test]
fn chains_that_agave_agreed_with_are_still_the_same() {
    check_all(include_str!("../golden/agave.txt"), Chain::new);
}

#[test]
fn alpenglow_chains_that_agave_agreed_with_are_still_the_same() {
    check_all(include_str!("../golden/alpenglow.txt"), Chain::alpenglow);
}

type NewChain = fn(u64) -> Result<Chain, BankError>;

fn check_all(file: &str, new_chain: NewChain) {
    let lines: Vec<&str> = file.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(!lines.is_empty());
    let (first, second) = lines.split_at(lines.len() / 2);
    thread::scope(|scope| {
        scope.spawn(|| first.iter().for_each(|line| check(line, new_chain)));
        second.iter().for_each(|line| check(line, new_chain));
    });
}

/// Checks one line of the golden file: a seed, a block count, and the hash over their bank hashes.
fn check(line: &str, new_chain: NewChain) {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [seed, blocks, expected] = words[..] else { panic!("not three words: {line}") };
    let (seed, blocks): (u64, usize) = (seed.parse().expect("a seed"), blocks.parse().expect("a count"));
    let mut chain = new_chain(seed).expect("a genesis");
    let mut follower = Follower::new(&chain.genesis);
    let mut hash = ChainHash::default();
    for _ in 0..blocks {
        let block = chain.next_block().expect("somebody leads");
        follower.follow(&block);
        hash.add(&block.result.hash);
    }
    let found = hash.finish().to_string();
    assert_eq!(found, expected, "seed {seed}: `ci/conformance/run --seeds {seed}` names the first block that differs");
}

/// A second set of banks, which replays the blocks as a node does, with independent entries in parallel.
struct Follower(BTreeMap<Slot, Arc<Bank>>);

impl Follower {
    fn new(genesis: &Genesis) -> Self {
        let first = Bank::from_genesis(&genesis.config, genesis.hash).expect("a genesis");
        genesis.slot_zero().entries.iter().for_each(|tick| first.register_tick(&tick.hash));
        first.freeze();
        Self(BTreeMap::from([(0, first)]))
    }

    fn follow(&mut self, block: &Block) {
        if let Some(root) = block.root.map(|root| self.0[&root].clone()) {
            let report = root.forks().set_root(&root).expect("nothing is on a disk");
            self.0.retain(|slot, _| *slot >= root.slot() && !report.dropped.contains(slot));
        }
        let bank = Bank::child(&self.0[&block.parent], block.slot);
        let mut entries = block.entries();
        if let Some(footer) = &block.footer {
            bank.execute_entries(entries.drain(..entries.len() - 1).collect(), VerifyMode::Done)
                .expect("valid entries");
            bank.apply_footer(footer, SHRED_VERSION).expect("a valid footer");
        }
        bank.execute_entries(entries, VerifyMode::Done).expect("the block is good");
        bank.freeze();
        assert_eq!(bank.hash(), block.result.hash, "slot {} side by side", block.slot);
        self.0.insert(block.slot, bank);
    }
}
