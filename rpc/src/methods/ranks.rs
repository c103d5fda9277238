//! The RPC method that lists an epoch's Alpenglow voters by rank, which is their order in certificate bitmaps.

use {
    crate::{
        context::Context,
        error::Reply,
        method_table::MethodTable,
        params::{bank, parse, with_context},
    },
    serde::Deserialize,
    serde_json::{Value, json},
    solana_rpc_client_types::response::Response,
    tandem_types::{Pubkey, Slot},
};

/// Adds the rank map method to `table`.
pub fn register(table: &mut MethodTable) {
    // Early versions of agave 4.5 use the second name.
    for name in ["getVatActiveSetRankMap", "getRankMap"] {
        table.slow(name, |params, context| {
            let (slot, config): (Slot, Option<Config>) = params.read(1..=2)?;
            rank_map(context, slot, config.unwrap_or_default())
        });
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Config {
    /// If set, the response lists only the validator with this identity. Its total stake still covers all validators.
    identity: Option<String>,
    min_context_slot: Option<Slot>,
}

/// Returns the rank map of the slot's epoch from the finalized bank, or null if that bank lacks the epoch's stakes.
fn rank_map(context: &Context, slot: Slot, config: Config) -> Reply<Response<Option<Value>>> {
    let wanted: Option<Pubkey> = config.identity.as_deref().map(parse).transpose()?;
    let bank = bank(context, None, config.min_context_slot)?;
    let epoch = bank.epoch_schedule().get_epoch(slot);
    let (Some(stakes), Ok(ranks)) = (bank.epoch_stakes(epoch), bank.ranks(slot)) else {
        return Ok(with_context(&bank, None));
    };
    let key = |vote| stakes.vote_accounts().get(vote)?.state().bls_pubkey;
    let voters =
        ranks.voters().iter().enumerate().filter(|(_, voter)| wanted.is_none_or(|wanted| wanted == voter.node));
    let validators = voters.map(|(rank, voter)| {
        json!({
            "rank": rank,
            "votePubkey": voter.vote.to_string(),
            "nodePubkey": voter.node.to_string(),
            "blsPubkeyCompressed": key(&voter.vote).map(|key| bs58::encode(key).into_string()),
            "stake": voter.stake,
        })
    });
    let validators: Vec<Value> = validators.collect();
    Ok(with_context(
        &bank,
        Some(json!({ "epoch": epoch, "totalStake": ranks.total_stake(), "validators": validators })),
    ))
}
