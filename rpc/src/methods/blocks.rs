//! The RPC methods for blocks and prioritization fees.

use {
    crate::{
        context::{Context, PinnedBank},
        encode,
        error::{Error, Reply, block_cleaned_up, block_not_available, invalid, not_encodable, slot_skipped},
        method_table::MethodTable,
        params::{at_least_confirmed, bank_of, check_encoding, parse},
    },
    solana_commitment_config::CommitmentConfig,
    solana_rpc_client_types::{
        config::{RpcBlockConfig, RpcBlocksConfigWrapper, RpcContextConfig, RpcEncodingConfigWrapper},
        response::{RpcPrioritizationFee, UiConfirmedBlock},
    },
    solana_transaction_status::{BlockEncodingOptions, UiTransactionEncoding},
    tandem_types::{Pubkey, Slot},
};

/// Adds the block methods to `table`.
pub fn register(table: &mut MethodTable) {
    table.slow("getBlock", |params, context| {
        let (slot, config): (Slot, Option<RpcEncodingConfigWrapper<RpcBlockConfig>>) = params.read(1..=2)?;
        let found = block(context, slot, config.map(|config| config.convert_to_current()).unwrap_or_default());
        found.map_err(|error| context.check_history().err().unwrap_or(error))
    });
    table.slow("getBlockTime", |params, context| {
        let (slot,): (Slot,) = params.read(1..=1)?;
        let tip = context.bank(Some(CommitmentConfig::processed()));
        if slot == 0 {
            return Ok(tip.genesis_creation_time());
        }
        let time = context.history.block_time(slot).filter(|_| context.is_on_chain(&tip, slot));
        time.ok_or_else(|| missing(context, slot))
    });
    table.slow("getBlocks", |params, context| {
        // The second parameter is the end slot or the config.
        let (start, second, config): (Slot, Option<RpcBlocksConfigWrapper>, Option<RpcContextConfig>) =
            params.read(1..=3)?;
        let (end, second_config) = second.map(|second| second.unzip()).unwrap_or_default();
        let tip = confirmed_tip(context, config.or(second_config))?;
        let end = end.unwrap_or_else(|| start.saturating_add(BLOCKS_RANGE_MAX)).min(tip.slot());
        if end.saturating_sub(start) > BLOCKS_RANGE_MAX {
            return Err(invalid(format!("Slot range too large; max {BLOCKS_RANGE_MAX}")));
        }
        Ok(if end < start { Vec::new() } else { context.blocks(&tip, start..=end, usize::MAX) })
    });
    table.slow("getBlocksWithLimit", |params, context| {
        let (start, limit, config): (Slot, usize, Option<RpcContextConfig>) = params.read(2..=3)?;
        at_least_confirmed(config.and_then(|config| config.commitment))?;
        if limit as u64 > BLOCKS_RANGE_MAX {
            return Err(invalid(format!("Limit too large; max {BLOCKS_RANGE_MAX}")));
        }
        let tip = bank_of(context, config)?;
        Ok(context.blocks(&tip, start..=Slot::MAX, limit))
    });
    for name in ["getFirstAvailableBlock", "minimumLedgerSlot"] {
        table.quick(name, |params, context| {
            params.none()?;
            Ok(context.history.first_block().unwrap_or_default())
        });
    }
    table.slow("getRecentPrioritizationFees", |params, context| {
        let keys: Vec<String> = params.optional()?.unwrap_or_default();
        if keys.len() > ACCOUNT_LOCKS_MAX {
            return Err(invalid(format!("Too many inputs provided; max {ACCOUNT_LOCKS_MAX}")));
        }
        let keys = keys.iter().map(|text| parse(text)).collect::<Reply<Vec<Pubkey>>>()?;
        Ok(prioritization_fees(context, &keys))
    });
}

fn confirmed_tip(context: &Context, config: Option<RpcContextConfig>) -> Reply<PinnedBank> {
    at_least_confirmed(config.and_then(|config| config.commitment))?;
    bank_of(context, config)
}

/// Returns the error that explains why `slot` has no block to serve.
fn missing(context: &Context, slot: Slot) -> Error {
    let first = context.history.first_block().unwrap_or_default();
    if slot > context.bank(None).slot() {
        block_not_available(slot)
    } else if slot < first {
        block_cleaned_up(slot, first)
    } else {
        slot_skipped(slot)
    }
}

fn block(context: &Context, slot: Slot, config: RpcBlockConfig) -> Reply<UiConfirmedBlock> {
    let encoding = config.encoding.unwrap_or(UiTransactionEncoding::Json);
    check_encoding(encoding, config.max_supported_transaction_version)?;
    let tip = context.bank(Some(at_least_confirmed(config.commitment)?));
    let block = context.history.block(slot).filter(|_| context.is_on_chain(&tip, slot));
    let options = BlockEncodingOptions {
        transaction_details: config.transaction_details.unwrap_or_default(),
        show_rewards: config.rewards.unwrap_or(true),
        max_supported_transaction_version: config.max_supported_transaction_version,
    };
    let block = block.ok_or_else(|| missing(context, slot))?;
    encode::block(&block, |_| true).encode_with_options(encoding, options).map_err(not_encodable)
}

/// Returns each recent block's lowest compute unit price for a transaction that writes `keys`, in micro-lamports.
/// Blocks with only votes are left out (prioritization_fee_cache.rs).
fn prioritization_fees(context: &Context, keys: &[Pubkey]) -> Vec<RpcPrioritizationFee> {
    let tip = context.bank(Some(CommitmentConfig::confirmed()));
    let blocks = context.history.prices(tip.slot()).into_iter();
    let mut fees: Vec<_> = blocks
        .filter(|(slot, _)| context.is_on_chain(&tip, *slot))
        .map(|(slot, prices)| RpcPrioritizationFee { slot, prioritization_fee: prices.price_to_write(keys) })
        .take(FEE_BLOCKS)
        .collect();
    fees.reverse();
    fees
}

/// The widest slot range of `getBlocks` (agave request.rs: MAX_GET_CONFIRMED_BLOCKS_RANGE).
const BLOCKS_RANGE_MAX: u64 = 500_000;
/// The most addresses in one `getRecentPrioritizationFees` call (agave rpc.rs: MAX_TX_ACCOUNT_LOCKS).
const ACCOUNT_LOCKS_MAX: usize = 128;
/// The most blocks that `getRecentPrioritizationFees` reports (prioritization_fee_cache.rs: MAX_NUM_RECENT_BLOCKS).
const FEE_BLOCKS: usize = 150;
