//! Generates a random chain block by block, with forks, skipped slots, epoch boundaries and roots.

use {
    crate::{
        block::{BankResult, Block, Outcome, Step},
        footers::{Footers, SHRED_VERSION},
        generators, genesis,
        rng::ChainRng,
        world::{SOL, World, lamports},
    },
    solana_instruction::Instruction,
    solana_message::{Message, VersionedMessage, v0, v1},
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
    tandem_bank::{Bank, BankError, CommitInfo, DeadBlock, VerifyMode},
    tandem_entry::{Entry, Footer},
    tandem_genesis::Genesis,
    tandem_types::{Epoch, Hash, Pubkey, Slot, VersionedTransaction},
};

/// A randomly generated chain of blocks on our bank, for comparison with agave's.
pub struct Chain {
    pub genesis: Genesis,
    first: Arc<Bank>,
    rng: ChainRng,
    world: World,
    footers: Footers,
    /// The banks of all forks, from the root on.
    banks: BTreeMap<Slot, Arc<Bank>>,
    tip: Slot,
    highest: Slot,
    sent: VecDeque<VersionedTransaction>,
    blockhashes: VecDeque<Hash>,
    /// The current epoch, and the randomly drawn percentage of validators that vote in it.
    turnout: (Epoch, u64),
    /// The feature gates that `Chain::activate` was called for.
    requested_gates: Vec<Pubkey>,
}

impl Chain {
    /// Starts a random chain at a frozen slot 0. It fakes the signatures of feature keys, so it can activate any gate.
    pub fn new(seed: u64) -> Result<Self, BankError> {
        Self::begin(seed, World::new(seed, true), false)
    }

    /// Starts a random chain that runs Alpenglow from its genesis, with slot 0 frozen.
    pub fn alpenglow(seed: u64) -> Result<Self, BankError> {
        Self::begin(seed, World::new(seed, true), true)
    }

    /// Starts a chain whose signatures are all valid. It differs from the one that `new` makes of the same seed.
    pub fn signed(seed: u64) -> Result<Self, BankError> {
        Self::begin(seed, World::new(seed, false), false)
    }

    fn begin(seed: u64, mut world: World, is_alpenglow: bool) -> Result<Self, BankError> {
        let mut rng = ChainRng::new(seed);
        let genesis = genesis::random(&mut world, &mut rng, is_alpenglow);
        let first = Bank::from_genesis(&genesis.config, genesis.hash)?;
        genesis.slot_zero().entries.iter().for_each(|tick| first.register_tick(&tick.hash));
        first.freeze();
        Ok(Self {
            genesis,
            first: first.clone(),
            rng,
            footers: Footers::new(&world),
            world,
            banks: BTreeMap::from([(0, first)]),
            tip: 0,
            highest: 0,
            sent: VecDeque::new(),
            blockhashes: VecDeque::new(),
            turnout: (0, 95),
            requested_gates: Vec::new(),
        })
    }

    /// Returns the frozen bank of slot 0.
    pub fn first(&self) -> &Arc<Bank> {
        &self.first
    }

    /// Returns the newest slot of the main fork.
    pub fn tip(&self) -> Slot {
        self.tip
    }

    /// Activates `gate` in the next epoch, by creating its feature account in each fork's next block. The chain's
    /// random choices are the same for any `gate`. It fakes the feature key's signature, so it does not work on
    /// `Chain::signed`.
    pub fn activate(&mut self, gate: Pubkey) {
        self.requested_gates.push(gate);
    }

    /// Generates the next block. Returns `None` if the epoch has no staked leader, which ends the chain.
    pub fn next_block(&mut self) -> Option<Block> {
        let root = self.advance_root();
        let parent = self.parent();
        let slot = self.slot_on(&parent)?;
        let bank = Bank::child(&parent, slot);
        self.highest = slot;
        let mut maker = BlockBuilder { bank: &bank, last_hash: parent.last_blockhash(), steps: Vec::new() };
        self.create_feature_accounts(&mut maker);
        self.vote(&mut maker);
        for _ in 0..self.rng.below(TRANSACTIONS_MAX) {
            self.transact(&mut maker);
        }
        let mut refused_footers = Vec::new();
        let footer = bank.is_alpenglow().then(|| self.apply_footer(&bank, &mut refused_footers));
        maker.tick_to_the_end();
        let steps = maker.steps;
        bank.freeze();
        self.blockhashes.push_front(bank.last_blockhash());
        self.blockhashes.truncate(BLOCKHASHES_KEPT);
        let result = result_of(&bank);
        self.banks.insert(slot, bank.clone());
        // A side fork may win or be left alone.
        if parent.slot() == self.tip || self.rng.percent(50) {
            self.tip = slot;
        }
        Some(Block { slot, parent: parent.slot(), root, steps, footer, refused_footers, result, bank })
    }

    /// Generates random Alpenglow footers until the bank accepts one. `refused` gets the rejected ones.
    fn apply_footer(&mut self, bank: &Bank, refused: &mut Vec<Footer>) -> Footer {
        loop {
            // The first blocks can reward nobody.
            let turnout = if refused.len() < 3 { self.turnout.1 } else { 0 };
            let footer = self.footers.random(bank, &mut self.rng, turnout);
            if bank.check_footer(&footer, SHRED_VERSION, VerifyMode::Signatures).is_ok() {
                bank.apply_footer(&footer, SHRED_VERSION).expect("a footer that passes its checks can be applied");
                return footer;
            }
            refused.push(footer);
        }
    }

    /// Picks the next block's parent: usually the tip, and sometimes a recent ancestor at or above the root.
    fn parent(&mut self) -> Arc<Bank> {
        let mut parent = self.banks[&self.tip].clone();
        if self.rng.percent(8) {
            for _ in 0..1 + self.rng.below(4) {
                match self.banks.get(&parent.parent_slot()) {
                    Some(older) => parent = older.clone(),
                    None => break,
                }
            }
        }
        parent
    }

    /// Picks the next block's slot. It sometimes skips slots, but stays within the known leader schedules.
    fn slot_on(&mut self, parent: &Bank) -> Option<Slot> {
        let skipped = match self.rng.below(100) {
            0..=84 => 0,
            85..=97 => 1 + self.rng.below(4),
            _ => self.rng.below(40),
        };
        let slot = self.highest + 1;
        (slot..=slot + skipped).rev().find(|slot| parent.leader_at(*slot).is_some())
    }

    fn create_feature_accounts(&mut self, maker: &mut BlockBuilder<'_>) {
        let (bank, payer) = (maker.bank, self.world.payers[0]);
        for gate in self.requested_gates.clone().iter().filter(|gate| bank.account(gate).is_none()) {
            let instructions = generators::create_feature_account(&payer, gate, bank);
            let message = Message::new_with_blockhash(&instructions, Some(&payer), &bank.last_blockhash());
            maker.add(self.sign(VersionedMessage::Legacy(message)).into_iter().collect());
        }
    }

    fn vote(&mut self, maker: &mut BlockBuilder<'_>) {
        let epoch = maker.bank.epoch();
        if self.turnout.0 != epoch {
            self.turnout = (epoch, self.rng.pick(&[0, 50, 90, 100, 100]).unwrap_or(100));
        }
        for vote in self.world.votes.clone() {
            if self.rng.percent(self.turnout.1)
                && let Some(instructions) = generators::votes::cast(&vote, &mut self.rng, maker.bank)
            {
                let voter = instructions[0].accounts[1].pubkey;
                let payer = if lamports(maker.bank, &voter) > SOL { voter } else { self.world.payer(&mut self.rng) };
                let message = Message::new_with_blockhash(&instructions, Some(&payer), &maker.bank.last_blockhash());
                let tx = self.sign(VersionedMessage::Legacy(message));
                maker.add(tx.into_iter().collect());
            }
        }
    }

    fn transact(&mut self, maker: &mut BlockBuilder<'_>) {
        let count = if self.rng.percent(70) { 1 } else { 2 + self.rng.below(4) };
        let txs: Vec<VersionedTransaction> = (0..count).filter_map(|_| self.transaction(maker.bank)).collect();
        self.sent.extend(txs.iter().cloned());
        self.sent.drain(..self.sent.len().saturating_sub(SENT_KEPT));
        maker.add(txs);
    }

    fn transaction(&mut self, bank: &Bank) -> Option<VersionedTransaction> {
        let Self { rng, world, .. } = self;
        if rng.percent(3) {
            // This repeats a transaction, which may be in an ancestor, be in another fork, or have expired.
            let index = rng.below(self.sent.len() as u64);
            return self.sent.get(index as usize).cloned();
        }
        let mut instructions = generators::random(world, rng, bank).filter(|instructions| !instructions.is_empty())?;
        let mut payer = if rng.percent(94) { world.payer(rng) } else { rng.pick(&world.poor)? };
        let mut blockhash = match rng.below(100) {
            0..=89 => bank.last_blockhash(),
            90..=97 => rng.pick(self.blockhashes.make_contiguous())?,
            _ => rng.hash(),
        };
        let is_v1 = rng.percent(8) || generators::need_v1(&instructions);
        if !is_v1 && rng.percent(30) {
            instructions = [generators::budget(rng), instructions].concat();
        }
        if rng.percent(8)
            && let Some((advance, hash)) = generators::use_nonce(world, rng, bank)
        {
            instructions.insert(0, advance);
            blockhash = hash;
            if rng.percent(10) {
                payer = rng.pick(&world.nonces)?;
            }
        }
        let message = self.message(&instructions, payer, blockhash, is_v1, bank)?;
        self.sign(message)
    }

    fn message(
        &mut self,
        instructions: &[Instruction],
        payer: Pubkey,
        blockhash: Hash,
        is_v1: bool,
        bank: &Bank,
    ) -> Option<VersionedMessage> {
        let Self { rng, world, .. } = self;
        if is_v1 {
            let config = v1::TransactionConfig {
                priority_fee: rng.percent(50).then(|| rng.amount(1_000_000)),
                compute_unit_limit: rng.percent(95).then(|| 200_000 + rng.below(1_201_000) as u32),
                loaded_accounts_data_size_limit: rng.percent(95).then(|| (4 << 20) + rng.below(61 << 20) as u32),
                heap_size: rng.percent(10).then(|| 1024 * rng.below(260) as u32),
            };
            return v1::Message::try_compile_with_config(&payer, instructions, blockhash, config)
                .ok()
                .map(VersionedMessage::V1);
        }
        if rng.percent(30) {
            let tables: Vec<_> = generators::usable_table(world, rng, bank).into_iter().collect();
            return v0::Message::try_compile(&payer, instructions, &tables, blockhash).ok().map(VersionedMessage::V0);
        }
        Some(VersionedMessage::Legacy(Message::new_with_blockhash(instructions, Some(&payer), &blockhash)))
    }

    fn sign(&mut self, message: VersionedMessage) -> Option<VersionedTransaction> {
        let bytes = message.serialize();
        let signers = &message.static_account_keys()[..usize::from(message.header().num_required_signatures)];
        let signatures =
            signers.iter().map(|key| self.world.sign(key, &bytes, &mut self.rng)).collect::<Option<_>>()?;
        Some(VersionedTransaction { signatures, message })
    }

    /// Occasionally roots an ancestor of the tip, and drops the banks that do not descend from it.
    fn advance_root(&mut self) -> Option<Slot> {
        if !self.rng.percent(15) {
            return None;
        }
        let mut line = vec![self.tip];
        while let Some(parent) = line.last().map(|slot| self.banks[slot].parent_slot())
            && self.banks.contains_key(&parent)
            && !line.contains(&parent)
        {
            line.push(parent);
        }
        let root = line
            .get(self.rng.below(12) as usize)
            .copied()
            .filter(|root| *root > self.banks.keys().next().copied().unwrap_or(0))?;
        let bank = self.banks[&root].clone();
        let report = bank.forks().set_root(&bank).expect("invariant: nothing is on a disk that could be full");
        self.banks.retain(|slot, _| *slot >= root && !report.dropped.contains(slot));
        Some(root)
    }
}

struct BlockBuilder<'a> {
    bank: &'a Bank,
    last_hash: Hash,
    steps: Vec<Step>,
}

impl BlockBuilder<'_> {
    /// Adds the transactions as one entry if the bank accepts it, and otherwise one by one.
    fn add(&mut self, txs: Vec<VersionedTransaction>) {
        if txs.is_empty() {
            return;
        }
        match self.bank.execute_entry(txs.clone(), VerifyMode::Done) {
            Ok(infos) => self.push(txs, infos.iter().map(outcome).collect()),
            Err(DeadBlock::Transaction { error, .. }) if txs.len() == 1 => {
                self.steps.extend(txs.into_iter().map(|tx| Step::Refused(tx, error.clone())));
            }
            Err(DeadBlock::Transaction { .. }) => txs.into_iter().for_each(|tx| self.add(vec![tx])),
            Err(DeadBlock::Cost { error, .. }) => panic!("a block of this size is far below its limits: {error}"),
        }
    }

    fn push(&mut self, txs: Vec<VersionedTransaction>, outcomes: Vec<Outcome>) {
        let entry = Entry::after(&self.last_hash, 1, txs);
        self.last_hash = entry.hash;
        self.steps.push(Step::Entry(entry, outcomes));
    }

    fn tick_to_the_end(&mut self) {
        while !self.bank.is_complete() {
            self.push(Vec::new(), Vec::new());
            self.bank.register_tick(&self.last_hash);
        }
    }
}

fn outcome(info: &CommitInfo) -> Outcome {
    Outcome {
        status: info.status.clone(),
        fee: info.fee,
        compute_units: info.compute_units,
        loaded_accounts_bytes: info.loaded_accounts_bytes,
    }
}

fn result_of(bank: &Bank) -> BankResult {
    let mut rewards: Vec<_> = bank
        .rewards()
        .into_iter()
        .map(|(key, info)| (key, format!("{:?}", info.reward_type), info.lamports, info.post_balance))
        .collect();
    rewards.sort();
    BankResult {
        hash: bank.hash(),
        last_blockhash: bank.last_blockhash(),
        capitalization: bank.capitalization(),
        signature_count: bank.signature_count(),
        transaction_count: bank.transaction_count(),
        cost: bank.block_cost().used,
        leader: (bank.leader().identity, bank.leader().vote),
        rewards,
    }
}

const TRANSACTIONS_MAX: u64 = 14;
const SENT_KEPT: usize = 200;
const BLOCKHASHES_KEPT: usize = 170;
