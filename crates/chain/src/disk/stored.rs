//! The on-disk structs of the transaction history. Changing or reordering a field needs a new version in `FORMAT`.

use {
    crate::record::{BlockRecord, TransactionRecord},
    serde::{Deserialize, Serialize},
    solana_message::{compiled_instruction::CompiledInstruction, inner_instruction::InnerInstruction},
    solana_transaction_context::transaction::TransactionReturnData,
    tandem_bank::{CommitInfo, TokenBalance, TransactionBalances},
    tandem_epoch::{RewardInfo, RewardType},
    tandem_types::{Hash, Pubkey, Slot, TransactionError, UnixTimestamp},
};

/// The header of a block's history file.
#[derive(Serialize, Deserialize)]
pub struct Head {
    pub slot: Slot,
    pub parent: Slot,
    blockhash: Hash,
    previous_blockhash: Hash,
    block_height: u64,
    pub block_time: UnixTimestamp,
    transaction_count: u64,
    reward_partitions: Option<u64>,
    rewards: Vec<Reward>,
    /// The compressed groups of transactions that follow the header.
    pub parts: Vec<Part>,
}

/// The size and checksum of one separately compressed group of transactions.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Part {
    pub bytes: u32,
    pub checksum: u32,
}

#[derive(Serialize, Deserialize)]
struct Reward {
    account: Pubkey,
    kind: RewardType,
    lamports: i64,
    post_balance: u64,
    commission_bps: Option<u16>,
}

impl Head {
    /// Returns the file header for `block`, whose transactions are stored in `parts`.
    pub fn new(block: &BlockRecord, parts: Vec<Part>) -> Self {
        let reward = |(account, info): &(Pubkey, RewardInfo)| Reward {
            account: *account,
            kind: info.reward_type,
            lamports: info.lamports,
            post_balance: info.post_balance,
            commission_bps: info.commission_bps,
        };
        Self {
            slot: block.slot,
            parent: block.parent,
            blockhash: block.blockhash,
            previous_blockhash: block.previous_blockhash,
            block_height: block.block_height,
            block_time: block.block_time,
            transaction_count: block.transaction_count,
            reward_partitions: block.reward_partitions,
            rewards: block.rewards.iter().map(reward).collect(),
            parts,
        }
    }

    /// Combines the header with its transactions into a block record.
    pub fn block(self, transactions: Vec<TransactionRecord>) -> BlockRecord {
        let reward = |reward: Reward| {
            let Reward { account, kind: reward_type, lamports, post_balance, commission_bps } = reward;
            (account, RewardInfo { reward_type, lamports, post_balance, commission_bps })
        };
        BlockRecord {
            slot: self.slot,
            parent: self.parent,
            blockhash: self.blockhash,
            previous_blockhash: self.previous_blockhash,
            block_height: self.block_height,
            block_time: self.block_time,
            transaction_count: self.transaction_count,
            transactions,
            rewards: self.rewards.into_iter().map(reward).collect(),
            reward_partitions: self.reward_partitions,
        }
    }
}

/// A stored transaction and its execution result, without the fields that can be derived from the transaction.
#[derive(Serialize, Deserialize)]
pub struct Transaction {
    /// The transaction in its wire format.
    bytes: Vec<u8>,
    /// The addresses loaded from lookup tables.
    looked_up: Vec<Pubkey>,
    status: Result<(), TransactionError>,
    fee: u64,
    compute_units: u64,
    loaded_accounts_bytes: u32,
    is_simple_vote: bool,
    cost_units: Option<u64>,
    logs: Option<Vec<String>>,
    inner_instructions: Option<Vec<Vec<StoredInstruction>>>,
    return_data: Option<(Pubkey, Vec<u8>)>,
    balances: Option<Balances>,
}

#[derive(Serialize, Deserialize)]
struct StoredInstruction {
    program: u8,
    accounts: Vec<u8>,
    data: Vec<u8>,
    height: u8,
}

#[derive(Serialize, Deserialize)]
struct Balances {
    pre: Vec<u64>,
    post: Vec<u64>,
    pre_token: Vec<Token>,
    post_token: Vec<Token>,
}

#[derive(Serialize, Deserialize)]
struct Token {
    account: u8,
    mint: Pubkey,
    amount: u64,
    owner: Pubkey,
    program: Pubkey,
    decimals: u8,
}

impl Transaction {
    /// Converts a transaction and its result to the on-disk struct. `None`, a serialization failure, should not occur.
    pub fn new(record: &TransactionRecord) -> Option<Self> {
        let info = &record.info;
        let inner = |inner: &InnerInstruction| StoredInstruction {
            program: inner.instruction.program_id_index,
            accounts: inner.instruction.accounts.clone(),
            data: inner.instruction.data.clone(),
            height: inner.stack_height,
        };
        let lists =
            |lists: &Vec<Vec<InnerInstruction>>| lists.iter().map(|list| list.iter().map(inner).collect()).collect();
        let transaction = record.transaction();
        let own = transaction.message.static_account_keys().len();
        Some(Self {
            bytes: wincode::serialize(&transaction).ok()?,
            looked_up: record.accounts().skip(own).copied().collect(),
            status: info.status.clone(),
            fee: info.fee,
            compute_units: info.compute_units,
            loaded_accounts_bytes: info.loaded_accounts_bytes,
            is_simple_vote: info.is_simple_vote,
            cost_units: info.cost_units,
            logs: info.logs.clone(),
            inner_instructions: info.inner_instructions.as_ref().map(lists),
            return_data: info.return_data.as_ref().map(|data| (data.program_id, data.data.clone())),
            balances: info.balances.as_ref().map(Balances::new),
        })
    }

    /// Decodes the stored transaction and its result. Returns `None` if the bytes are not a valid transaction.
    pub fn record(self) -> Option<TransactionRecord> {
        let transaction: tandem_types::VersionedTransaction = wincode::deserialize(&self.bytes).ok()?;
        let inner = |inner: StoredInstruction| InnerInstruction {
            instruction: CompiledInstruction {
                program_id_index: inner.program,
                accounts: inner.accounts,
                data: inner.data,
            },
            stack_height: inner.height,
        };
        let lists = |lists: Vec<Vec<StoredInstruction>>| {
            lists.into_iter().map(|list| list.into_iter().map(inner).collect()).collect()
        };
        let info = CommitInfo {
            writes: None,
            signature: *transaction.signatures.first()?,
            status: self.status,
            fee: self.fee,
            compute_units: self.compute_units,
            loaded_accounts_bytes: self.loaded_accounts_bytes,
            is_simple_vote: self.is_simple_vote,
            cost_units: self.cost_units,
            unit_price: None,
            logs: self.logs,
            inner_instructions: self.inner_instructions.map(lists),
            return_data: self.return_data.map(|(program_id, data)| TransactionReturnData { program_id, data }),
            balances: self.balances.map(Balances::balances),
        };
        Some(TransactionRecord::stored(transaction, &self.looked_up, info))
    }
}

impl Balances {
    fn new(balances: &TransactionBalances) -> Self {
        let token = |token: &TokenBalance| Token {
            account: token.account_index,
            mint: token.mint,
            amount: token.amount,
            owner: token.owner,
            program: token.program_id,
            decimals: token.decimals,
        };
        Self {
            pre: balances.pre.clone(),
            post: balances.post.clone(),
            pre_token: balances.pre_token.iter().map(token).collect(),
            post_token: balances.post_token.iter().map(token).collect(),
        }
    }

    fn balances(self) -> TransactionBalances {
        let token = |token: Token| TokenBalance {
            account_index: token.account,
            mint: token.mint,
            amount: token.amount,
            owner: token.owner,
            program_id: token.program,
            decimals: token.decimals,
        };
        TransactionBalances {
            pre: self.pre,
            post: self.post,
            pre_token: self.pre_token.into_iter().map(token).collect(),
            post_token: self.post_token.into_iter().map(token).collect(),
        }
    }
}
