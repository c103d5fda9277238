//! Builds fake blocks for tests of the transaction history.

use {
    crate::record::{BlockRecord, TransactionRecord},
    solana_message::{Message, MessageHeader, VersionedMessage, compiled_instruction::CompiledInstruction},
    tandem_bank::CommitInfo,
    tandem_epoch::{RewardInfo, RewardType},
    tandem_types::{Hash, Pubkey, Signature, Slot, VersionedTransaction},
};

/// The program address that every test transaction mentions.
pub const PROGRAM: Pubkey = Pubkey::new_from_array([200; 32]);

/// Returns a test block with one transaction per byte of `bytes`. That byte fills its signature and fee payer.
pub fn block(slot: Slot, bytes: &[u8]) -> BlockRecord {
    let transaction = |byte: &u8| {
        let message = Message {
            header: MessageHeader {
                num_required_signatures: 1,
                num_readonly_signed_accounts: 0,
                num_readonly_unsigned_accounts: 1,
            },
            account_keys: vec![Pubkey::from([*byte; 32]), PROGRAM],
            recent_blockhash: Hash::default(),
            instructions: vec![CompiledInstruction { program_id_index: 1, accounts: vec![0], data: vec![*byte; 9] }],
        };
        let signature = Signature::from([*byte; 64]);
        let info = CommitInfo {
            writes: None,
            signature,
            status: Ok(()),
            fee: 5000,
            compute_units: 150,
            loaded_accounts_bytes: 0,
            is_simple_vote: false,
            cost_units: None,
            unit_price: None,
            logs: None,
            inner_instructions: None,
            return_data: None,
            balances: None,
        };
        let transaction =
            VersionedTransaction { signatures: vec![signature], message: VersionedMessage::Legacy(message) };
        TransactionRecord::stored(transaction, &[], info)
    };
    let fee = RewardInfo { reward_type: RewardType::Fee, lamports: 2500, post_balance: 1 << 40, commission_bps: None };
    BlockRecord {
        slot,
        parent: slot.saturating_sub(1),
        blockhash: Hash::new_from_array([slot as u8; 32]),
        previous_blockhash: Hash::default(),
        block_height: slot,
        block_time: 1000 + slot as i64,
        transaction_count: slot * 10,
        transactions: bytes.iter().map(transaction).collect(),
        rewards: vec![(Pubkey::from([9; 32]), fee)],
        reward_partitions: None,
    }
}
