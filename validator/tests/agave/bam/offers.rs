//! Generates Jito bundles and BAM batches that write the same accounts, and checks their order and results on chain.

use {
    serde_json::{Value, json},
    solana_system_transaction::transfer,
    std::collections::HashMap,
    tandem_env::exit::Failure,
    tandem_lab::{
        block_engine::tip_programs,
        harness::{Cluster, send},
    },
    tandem_types::{Hash, Keypair, Pubkey, Signer},
};

pub struct Offers {
    payers: Vec<Keypair>,
    seed: u64,
    pub made: Vec<Offer>,
}

pub struct Offer {
    pub is_atomic: bool,
    pub packets: Vec<Vec<u8>>,
    pub signatures: Vec<String>,
    /// The index of the transaction in this bundle or batch that is built to fail, if any.
    pub failing: Option<usize>,
    written: Vec<Pubkey>,
}

/// Maps the signatures of the finalized chain to their slot, their index and their `meta`.
pub type Chain = HashMap<String, (u64, usize, Value)>;

impl Offers {
    /// Funds only a few accounts, so that most generated bundles and batches conflict with a recent one.
    pub fn new(cluster: &Cluster) -> Result<Self, Failure> {
        let (faucet, payers) = (cluster.keypair("faucet")?, Vec::from_iter((0..12).map(|_| Keypair::new())));
        send(&cluster.reference().rpc(), |blockhash| {
            let fund = |to: Pubkey| {
                let (from, to) = (
                    solana_instruction::AccountMeta::new(faucet.pubkey(), true),
                    solana_instruction::AccountMeta::new(to, false),
                );
                solana_instruction::Instruction::new_with_bincode(
                    Pubkey::default(),
                    &(2_u32, 1_000_000_000_000_u64),
                    vec![from, to],
                )
            };
            let calls = Vec::from_iter(payers.iter().map(Signer::pubkey).chain([super::node::BUILDER]).map(fund));
            solana_transaction::Transaction::new_signed_with_payer(
                &calls,
                Some(&faucet.pubkey()),
                &[&faucet],
                blockhash,
            )
        })?;
        Ok(Self { payers, seed: 1, made: Vec::new() })
    }

    fn draw(&mut self, below: usize) -> usize {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.seed >> 33) as usize % below
    }

    /// Generates a Jito bundle or BAM batch of 1 to 3 transfers, and returns its id. One in ten is built to fail.
    pub fn make(&mut self, blockhash: Hash, may_be_plain: bool) -> usize {
        let (id, size) = (self.made.len(), 1 + self.draw(3));
        let (failing, is_atomic) =
            ((self.draw(10) == 0).then(|| self.draw(size)), size > 1 || !may_be_plain || self.draw(2) == 0);
        let mut offer = Offer { is_atomic, packets: Vec::new(), signatures: Vec::new(), failing, written: Vec::new() };
        for index in 0..size {
            let (from, to) = (self.draw(12), self.draw(14));
            let to = self.payers.get(to).map_or_else(|| tip_programs::programs().tip_accounts[to % 8], Signer::pubkey);
            let lamports = 100 * (3 * id + index + 1) as u64 + if failing == Some(index) { 1 << 60 } else { 0 };
            let transaction = transfer(&self.payers[from], &to, lamports, blockhash);
            offer.written.extend([self.payers[from].pubkey(), to]);
            offer.signatures.push(transaction.signatures[0].to_string());
            offer.packets.push(bincode::serialize(&transaction).unwrap());
        }
        self.made.push(offer);
        id
    }

    /// Asserts that each bundle or batch has landed whole or not at all, and after all earlier ones that it conflicts
    /// with. Returns how many have landed.
    pub fn assert_order(&self, chain: &Chain, ids: std::ops::Range<usize>) -> usize {
        let (mut last_writes, mut landed) = (HashMap::new(), 0);
        for (id, offer) in ids.clone().zip(&self.made[ids]) {
            let places = Vec::from_iter(offer.signatures.iter().filter_map(|it| chain.get(it)).map(|it| (it.0, it.1)));
            let Some(&(slot, index)) = places.first() else { continue };
            assert_eq!(
                places,
                Vec::from_iter((index..index + offer.signatures.len()).map(|index| (slot, index))),
                "{id}"
            );
            assert!(offer.failing.is_none() || !offer.is_atomic, "{id} has failed");
            for key in &offer.written {
                assert!(
                    last_writes.insert(key, (slot, index)) <= Some((slot, index)),
                    "{id} has overtaken an earlier one"
                );
            }
            landed += 1;
        }
        landed
    }
}

/// Reads the blocks that the first node has finalized.
pub fn read_chain(cluster: &Cluster) -> Result<Chain, Failure> {
    let (node, mut chain) = (cluster.reference(), Chain::new());
    for slot in node.call::<Vec<u64>>("getBlocks", json!([1]))? {
        let block: Value = node.call("getBlock", json!([slot, { "rewards": false }]))?;
        for (index, it) in block["transactions"].as_array().unwrap().iter().enumerate() {
            chain.insert(
                it["transaction"]["signatures"][0].as_str().unwrap().to_owned(),
                (slot, index, it["meta"].clone()),
            );
        }
    }
    Ok(chain)
}
