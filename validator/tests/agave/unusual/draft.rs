//! Builds the unusual block of one test case. Entry hashes, the bank hash and signatures are computed after the case's
//! edit, so that this edit is the only possible reason to reject the block.

use {
    super::{
        rows::Edit,
        sets::{LAST_IN_SLOT, Position, RawFecSet, cut},
    },
    solana_instruction::{AccountMeta, Instruction},
    solana_transaction::Transaction,
    std::sync::Arc,
    tandem_bank::{Bank, BlockExecution, VerifyMode},
    tandem_bls::{AggregateSignature, BlsSecretKey, Vote, bitmap},
    tandem_entry::{Aggregate, Entry, FinalCertificate, Footer, RewardCertificate},
    tandem_env::wall_clock,
    tandem_lab::peer::{
        blocks::{Builder, SOL, encode, header, transfer},
        chain::ReplayedBlock,
        serve::ServedBlock,
    },
    tandem_shred::alpenglow_block_id,
    tandem_types::{Block, Hash, Keypair, Pubkey, Signer, VersionedTransaction},
};

/// A test block before signing. It starts out with one transfer, and a footer with the newest finalization certificate.
pub struct Draft<'a> {
    pub builder: Builder<'a>,
    pub parent: &'a ReplayedBlock,
    pub bank: Arc<Bank>,
    pub footer: Footer,
    /// The entries before the block footer; `ticks` follow it. A zero entry hash is replaced by the correct one.
    pub entries: Vec<Entry>,
    pub ticks: Vec<Entry>,
    /// The rank and BLS key of the scripted leader and of a second validator. Together they have over 80 % of stake.
    signers: &'a [(usize, BlsSecretKey); 2],
    execution: BlockExecution,
}

pub struct BuiltBlock {
    pub replayed: ReplayedBlock,
    /// The shreds to send, by FEC set.
    pub sent: Vec<Vec<Vec<u8>>>,
    pub served: ServedBlock,
}

impl<'a> Draft<'a> {
    pub fn new(
        builder: Builder<'a>,
        parent: &'a ReplayedBlock,
        finalized: Option<Block>,
        signers: &'a [(usize, BlsSecretKey); 2],
    ) -> Self {
        let bank = Bank::child(&parent.bank, builder.slot);
        let mut execution = BlockExecution::new(&bank);
        execution.waive_cost_limits();
        let footer = Footer { time_ns: bank.nearest_time(wall_clock().0 * 1_000_000), ..Footer::default() };
        let mut draft =
            Self { builder, parent, bank, footer, entries: Vec::new(), ticks: vec![tick()], signers, execution };
        draft.footer.finalized = finalized.map(|Block { slot, id: block }| FinalCertificate {
            slot,
            block,
            votes: draft.sign(Vote::Notarize { slot, block }, 2),
            notarized: None,
        });
        draft.add(vec![draft.transfer()]);
        draft
    }

    /// Adds an entry and executes it. A transaction that makes the block invalid has no effect on the bank.
    pub fn add(&mut self, transactions: Vec<VersionedTransaction>) {
        let entry = Entry { transactions, ..tick() };
        let _invalid = self.execution.feed(vec![entry.clone()], VerifyMode::Done).and_then(|_| self.execution.wait());
        self.entries.push(entry);
    }

    pub fn transfer(&self) -> VersionedTransaction {
        transfer(self.builder.payer, self.bank.last_blockhash())
    }

    /// Adds an entry with one transaction.
    pub fn call(&mut self, payer: &Keypair, instructions: &[Instruction]) {
        let blockhash = self.bank.last_blockhash();
        self.add(vec![
            Transaction::new_signed_with_payer(instructions, Some(&payer.pubkey()), &[payer], blockhash).into(),
        ]);
    }

    /// Returns the aggregate BLS signature on `vote` by the first `count` of the test's validator keys.
    pub fn sign(&self, vote: Vote, count: usize) -> Aggregate {
        let (signers, version) = (&self.signers[..count], self.builder.chain.shred_version);
        let mut signatures =
            signers.iter().map(|(_, key)| AggregateSignature::of_verified(key.sign(vote, version)).unwrap());
        let mut sum = signatures.next().unwrap();
        signatures.for_each(|signature| sum.add(&signature));
        Aggregate {
            signature: sum.to_compressed(),
            signers: bitmap(&Vec::from_iter(signers.iter().map(|it| it.0)), &[]),
        }
    }

    /// Adds a reward certificate for the leader's Skip vote `age` slots ago to the footer, and returns its votes.
    pub fn reward_skip(&mut self, age: u64) -> &mut Aggregate {
        let slot = self.bank.slot() - age;
        let votes = self.sign(Vote::Skip { slot }, 1);
        &mut self.footer.skipped.insert(RewardCertificate { slot, votes }).votes
    }

    /// Adds to the footer a reward certificate for a Notarize vote `age` slots ago that names a nonexistent block.
    pub fn reward_notarize(&mut self, age: u64) {
        let (slot, block) = (self.bank.slot() - age, Default::default());
        self.footer.notarized =
            Some((block, RewardCertificate { slot, votes: self.sign(Vote::Notarize { slot, block }, 1) }));
    }

    /// Brings the cost of the block to exactly `total`, with transactions of `payer`.
    pub fn spend_up_to(&mut self, payer: &Keypair, total: u64) {
        const UNITS_MAX: u64 = 300_000;
        let before = self.bank.block_cost().used;
        self.burn(payer, UNITS_MAX);
        let used = self.bank.block_cost().used;
        let (overhead, left) = (used - before - UNITS_MAX, total - used);
        let count = left.div_ceil(UNITS_MAX);
        (0..count).for_each(|index| self.burn(payer, (left + index) / count - overhead));
    }

    /// Brings the block's cost to exactly `total`, with enough payers that none reaches the per-account cost limit.
    pub fn spread_up_to(&mut self, total: u64) {
        for share in 1..=5 {
            let (payer, blockhash) = (Keypair::new(), self.bank.last_blockhash());
            self.add(vec![
                solana_system_transaction::transfer(self.builder.payer, &payer.pubkey(), SOL, blockhash).into(),
            ]);
            self.spend_up_to(&payer, total * share / 5);
        }
    }

    /// Adds a transaction that uses exactly `units` compute units: it sets that limit and calls a costlier ZK proof.
    fn burn(&mut self, payer: &Keypair, units: u64) {
        let limit = [&[2][..], &(units as u32).to_le_bytes()].concat();
        let proof = [&[8][..], &self.entries.len().to_le_bytes()].concat();
        let programs = [(COMPUTE_BUDGET, limit), (ZK_PROOF, proof)];
        self.call(payer, &programs.map(|(program, data)| Instruction::new_with_bytes(program, &data, Vec::new())));
    }

    /// Adds transactions that allocate `total` bytes. They fail for lack of a signature, but count for the block limit.
    pub fn allocate(&mut self, total: u64) {
        for index in 0..20 {
            let data = [&8u32.to_le_bytes()[..], &((total + index) / 20).to_le_bytes()].concat();
            let accounts = vec![AccountMeta::new(Keypair::new().pubkey(), false)];
            self.call(self.builder.payer, &[Instruction::new_with_bytes(Pubkey::default(), &data, accounts)]);
        }
    }

    /// Applies a test case's edit, and returns the signed block.
    pub fn write(mut self, edit: Edit) -> BuiltBlock {
        if let Edit::Content(edit) = edit {
            edit(&mut self);
        }
        self.freeze();
        let mut components = vec![header(self.parent.block), encode(&self.entries), self.footer.to_component()];
        components.extend((!self.ticks.is_empty()).then(|| encode(&self.ticks)));
        if let Edit::Components(edit) = edit {
            edit(&mut components, &self);
        }
        let mut sets = cut(&components, (self.bank.slot() - self.parent.block.slot) as u16);
        if let Edit::Sets(edit) = edit {
            edit(&mut sets);
        }
        self.seal(&sets)
    }

    fn freeze(&mut self) {
        let mut hash = self.bank.last_blockhash();
        for entry in self.entries.iter_mut().chain(&mut self.ticks) {
            if entry.hash == Hash::default() {
                entry.hash = Entry::after(&hash, entry.num_hashes, entry.transactions.clone()).hash;
            }
            hash = entry.hash;
        }
        let _invalid =
            self.bank.votes_of(&self.footer).and_then(|votes| self.bank.apply_votes(self.footer.time_ns, votes));
        self.bank.register_tick(&hash);
        self.bank.freeze();
        self.footer.bank_hash = self.bank.hash();
    }

    fn seal(self, sets: &[RawFecSet]) -> BuiltBlock {
        let (slot, shred_version, parent) = (self.bank.slot(), self.builder.chain.shred_version, self.parent.block);
        let mut position = Position { slot, shred_version, first_index: 0, chained_root: self.parent.last_root };
        let (mut sent, mut served) =
            (Vec::new(), ServedBlock { parent, data_shreds: Vec::new(), set_roots: Vec::new() });
        let last = sets.iter().position(|set| set.flags == LAST_IN_SLOT).unwrap_or(sets.len());
        for (index, set) in sets.iter().enumerate() {
            let (shreds, root) = set.seal(&position, self.builder.leader);
            (position.first_index, position.chained_root) = (position.first_index + 32, root);
            // A set beyond the block's end is sent first, because it would come too late otherwise.
            sent.insert(if index > last { 0 } else { index }, shreds[set.sent.clone()].to_vec());
            if index <= last {
                served.data_shreds.extend_from_slice(&shreds[..32]);
                served.set_roots.push(root);
            }
        }
        let block = Block { slot, id: alpenglow_block_id(&served.set_roots, parent.slot, parent.id) };
        self.bank.set_block_id(block.id);
        let (bank, last_root, time_ns) = (self.bank, *served.set_roots.last().unwrap(), self.footer.time_ns);
        let replayed =
            ReplayedBlock { block, bank, parent, last_root, time_ns, signatures: Vec::new(), discarded: None };
        BuiltBlock { replayed, sent, served }
    }
}

pub fn tick() -> Entry {
    Entry { num_hashes: 1, hash: Hash::default(), transactions: Vec::new() }
}

const COMPUTE_BUDGET: Pubkey = Pubkey::from_str_const("ComputeBudget111111111111111111111111111111");
const ZK_PROOF: Pubkey = Pubkey::from_str_const("ZkE1Gama1Proof11111111111111111111111111111");
