//! The RPC methods for blockhashes, fees, airdrops, and sending and simulating transactions.

use {
    super::{accounts::LazyAccounts, cluster::health_reply},
    crate::{
        context::{Context, Health, PinnedBank, Submission},
        encode,
        error::{Reply, internal, invalid, preflight, refused},
        method_table::{MethodTable, Work},
        params::{bank, bank_of, message, parse, transaction, with_context},
    },
    serde::{
        Serialize, Serializer,
        ser::{Error, SerializeMap},
    },
    solana_account_decoder::UiAccountEncoding,
    solana_commitment_config::CommitmentConfig,
    solana_message::{
        AccountKeys, Message, SanitizedVersionedMessage, VersionedMessage, inner_instruction::InnerInstructionsList, v0,
    },
    solana_rpc_client_types::{
        config::{
            RpcContextConfig, RpcRequestAirdropConfig, RpcSendTransactionConfig, RpcSimulateTransactionAccountsConfig,
            RpcSimulateTransactionConfig,
        },
        response::{Response, RpcBlockhash, RpcSimulateTransactionResult, UiLoadedAddresses},
    },
    solana_transaction_status::{
        UiInnerInstructions, UiTransactionEncoding, map_inner_instructions, parse_ui_inner_instructions,
    },
    tandem_bank::{Bank, PreparedTx, SimulationResult, VerifyMode},
    tandem_entry::verify_signatures,
    tandem_types::{Hash, Pubkey, Signature, TransactionError, VersionedTransaction},
};

/// How far a node may be behind and still run a preflight. This is agave's default `--health-check-slot-distance`.
/// `getHealth` is stricter, because operators read it to learn whether this machine could take over.
const PREFLIGHT_SLOTS_BEHIND_MAX: u64 = 128;

/// Adds the methods that send and simulate transactions to `table`.
pub fn register(table: &mut MethodTable) {
    table.quick("getLatestBlockhash", |params, context| {
        let bank = bank_of(context, params.optional()?)?;
        Ok(with_context(&bank, latest_blockhash(&bank)))
    });
    table.quick("isBlockhashValid", |params, context| {
        let (blockhash, config): (String, Option<RpcContextConfig>) = params.read(1..=2)?;
        // This error lacks the "Invalid param" prefix of other methods.
        let blockhash: Hash = blockhash.parse().map_err(|error| invalid(format!("{error:?}")))?;
        let bank = bank_of(context, config)?;
        Ok(with_context(&bank, bank.is_blockhash_valid(&blockhash)))
    });
    table.quick("getFeeForMessage", |params, context| {
        let (text, config): (String, Option<RpcContextConfig>) = params.read(1..=2)?;
        let message = message(&text)?;
        let bank = bank_of(context, config)?;
        Ok(with_context(&bank, fee(&bank, message)?))
    });
    // A preflight takes a millisecond or more, so only it needs a blocking thread.
    table.sized("sendTransaction", |params, context| {
        let (text, config): (String, Option<RpcSendTransactionConfig>) = params.read(1..=2)?;
        let config = config.unwrap_or_default();
        match config.skip_preflight {
            true => send(context, &text, config).map(Work::Done),
            false => Ok(Work::Long(Box::new(move |context| send(context, &text, config)))),
        }
    });
    table.slow("simulateTransaction", |params, context| {
        let (text, config): (String, Option<RpcSimulateTransactionConfig>) = params.read(1..=2)?;
        simulate(context, &text, config.unwrap_or_default())
    });
    table.quick("requestAirdrop", |params, context| {
        let (to, lamports, config): (String, u64, Option<RpcRequestAirdropConfig>) = params.read(2..=3)?;
        airdrop(context, &to, lamports, config.unwrap_or_default())
    });
}

/// Computes the fee from the message alone, as agave 4.5 does: its blockhash, nonce and lookup tables need not exist.
fn fee(bank: &Bank, message: VersionedMessage) -> Reply<Option<u64>> {
    let unfit = |reason: String| invalid(format!("invalid transaction message: {reason}"));
    let message = match SanitizedVersionedMessage::try_from(message).map_err(|error| unfit(error.to_string()))?.message
    {
        // The fee does not depend on the accounts of an instruction, and program ids never come from a lookup table.
        VersionedMessage::V0(v0::Message { header, account_keys, recent_blockhash, mut instructions, .. }) => {
            instructions.iter_mut().for_each(|instruction| instruction.accounts.clear());
            VersionedMessage::Legacy(Message { header, account_keys, recent_blockhash, instructions })
        }
        other @ (VersionedMessage::Legacy(_) | VersionedMessage::V1(_)) => other,
    };
    let signatures = vec![Signature::default(); usize::from(message.header().num_required_signatures)];
    let transaction = VersionedTransaction { signatures, message };
    let prepared = bank.prepare(transaction, VerifyMode::Done).map_err(|error| unfit(error.to_string()))?;
    Ok(bank.fee_for_message(&prepared))
}

/// Returns the bank's blockhash, and the last block height at which a transaction may use it.
pub fn latest_blockhash(bank: &Bank) -> RpcBlockhash {
    let blockhash = bank.last_blockhash();
    RpcBlockhash {
        blockhash: blockhash.to_string(),
        last_valid_block_height: last_valid_block_height(bank, &blockhash),
    }
}

/// Returns the last block height at which a transaction with `blockhash` can land. A hash that the bank does not know
/// gets a full lifetime from now, because it may be a durable nonce or belong to a newer block.
fn last_valid_block_height(bank: &Bank, blockhash: &Hash) -> u64 {
    let fresh = bank.block_height().saturating_add(BLOCKHASH_AGE_MAX);
    bank.blockhash_last_valid_block_height(blockhash).unwrap_or(fresh)
}

fn send(context: &Context, text: &str, config: RpcSendTransactionConfig) -> Reply<String> {
    let (bytes, transaction) = transaction(text, config.encoding)?;
    let commitment = match config.skip_preflight {
        true => Some(CommitmentConfig::processed()),
        false => config.preflight_commitment.map(|commitment| CommitmentConfig { commitment }),
    };
    let bank = bank(context, commitment, config.min_context_slot)?;
    let blockhash = *transaction.message.recent_blockhash();
    // Without preflight nothing but the form is checked, as in agave: a leader checks the rest.
    let is_signed = config.skip_preflight || verify_signatures(&transaction).is_ok();
    let first = transaction.signatures.first().copied().unwrap_or_default();
    let prepared = match prepare(&bank, transaction)? {
        Ok(prepared) => prepared,
        // No leader would accept the transaction, so it is not sent.
        Err(_) if config.skip_preflight => return Ok(first.to_string()),
        Err(error) => return Err(preflight(error.clone(), failed(error))),
    };
    if !is_signed {
        return Err(preflight(TransactionError::SignatureFailure, failed(TransactionError::SignatureFailure)));
    }
    let (signature, message_hash) = (*prepared.signature(), *prepared.message_hash());
    if !config.skip_preflight {
        check_preflight_health(context)?;
        let simulation = bank.simulate(&prepared, false);
        if let Some(error) = simulation.err.clone() {
            // Agave leaves balances and addresses out here.
            let result = RpcSimulateTransactionResult {
                loaded_addresses: None,
                pre_balances: None,
                post_balances: None,
                pre_token_balances: None,
                post_token_balances: None,
                ..simulated(simulation, &prepared, UiTransactionEncoding::JsonParsed)
            };
            return Err(preflight(error, result));
        }
    }
    submit(
        context,
        Submission {
            bytes,
            signature,
            message_hash,
            last_valid_block_height: last_valid_block_height(&bank, &blockhash),
            repeats_max: config.max_retries,
        },
    )
}

/// Sanitizes a transaction. A failure is an RPC error, except for `AccountLoadedTwice`, which is returned in the inner
/// result because clients expect it as a simulation error.
fn prepare(bank: &Bank, transaction: VersionedTransaction) -> Reply<Result<PreparedTx, TransactionError>> {
    match bank.prepare(transaction, VerifyMode::Done) {
        Err(error) if error != TransactionError::AccountLoadedTwice => {
            Err(invalid(format!("invalid transaction: {error}")))
        }
        prepared => Ok(prepared),
    }
}

fn submit(context: &Context, submission: Submission) -> Reply<String> {
    let signature = submission.signature.to_string();
    (context.submit)(submission).map_err(internal)?;
    Ok(signature)
}

fn simulate(
    context: &Context,
    text: &str,
    config: RpcSimulateTransactionConfig,
) -> Reply<Response<SimulationResponse>> {
    let inner_encoding = config.inner_instructions_encoding.unwrap_or(UiTransactionEncoding::JsonParsed);
    if ![UiTransactionEncoding::Json, UiTransactionEncoding::JsonParsed].contains(&inner_encoding) {
        return Err(invalid(format!(
            "unsupported inner instructions encoding: {inner_encoding}. Supported encodings: json, jsonParsed"
        )));
    }
    let (_, mut transaction) = transaction(text, config.encoding)?;
    let bank = bank(context, config.commitment, config.min_context_slot)?;
    let mut replacement = None;
    if config.replace_recent_blockhash {
        if config.sig_verify {
            return Err(invalid("sigVerify may not be used with replaceRecentBlockhash"));
        }
        transaction.message.set_recent_blockhash(bank.last_blockhash());
        replacement = Some(latest_blockhash(&bank));
    }
    let is_signed = !config.sig_verify || verify_signatures(&transaction).is_ok();
    let prepared = match prepare(&bank, transaction)? {
        Ok(prepared) => prepared,
        Err(error) => {
            let result = RpcSimulateTransactionResult { replacement_blockhash: replacement, ..failed(error) };
            return Ok(with_context(&bank, SimulationResponse { result, accounts: None }));
        }
    };
    let simulation = match is_signed {
        true => bank.simulate(&prepared, config.inner_instructions),
        false => SimulationResult { err: Some(TransactionError::SignatureFailure), ..SimulationResult::default() },
    };
    let accounts = config.accounts.map(|wanted| post_accounts(&bank, &prepared, &simulation, &wanted)).transpose()?;
    let result = RpcSimulateTransactionResult {
        replacement_blockhash: replacement,
        ..simulated(simulation, &prepared, inner_encoding)
    };
    Ok(with_context(&bank, SimulationResponse { result, accounts }))
}

/// The result of a simulation, whose accounts are encoded one at a time while the response is written.
struct SimulationResponse {
    result: RpcSimulateTransactionResult,
    accounts: Option<LazyAccounts>,
}

impl Serialize for SimulationResponse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(accounts) = &self.accounts else { return self.result.serialize(serializer) };
        let fields = serde_json::to_value(&self.result).map_err(S::Error::custom)?;
        let mut map = serializer.serialize_map(None)?;
        for (name, value) in fields.as_object().into_iter().flatten() {
            match name.as_str() {
                "accounts" => map.serialize_entry(name, accounts)?,
                _ => map.serialize_entry(name, value)?,
            }
        }
        map.end()
    }
}

/// Returns the accounts that a client wants to see as they would be after the transaction.
fn post_accounts(
    bank: &PinnedBank,
    prepared: &PreparedTx,
    simulation: &SimulationResult,
    wanted: &RpcSimulateTransactionAccountsConfig,
) -> Reply<LazyAccounts> {
    let encoding = wanted.encoding.unwrap_or(UiAccountEncoding::Base64);
    if matches!(encoding, UiAccountEncoding::Binary | UiAccountEncoding::Base58) {
        return Err(invalid("base58 encoding not supported"));
    }
    let most = prepared.message().account_keys().len();
    if wanted.addresses.len() > most {
        return Err(invalid(format!("Too many accounts provided; max {most}")));
    }
    let (keys, changed) = if simulation.err.is_some() {
        // A failed simulation shows null for each address, even for a malformed one.
        (vec![Pubkey::default(); wanted.addresses.len()], vec![(Pubkey::default(), None)])
    } else {
        let changed = simulation.post_accounts.iter().map(|(key, account)| (*key, Some(account.clone())));
        (wanted.addresses.iter().map(|text| parse(text)).collect::<Reply<_>>()?, changed.collect())
    };
    Ok(LazyAccounts { bank: bank.clone(), keys, changed, encoding, slice: None })
}

fn simulated(
    simulation: SimulationResult,
    prepared: &PreparedTx,
    inner_encoding: UiTransactionEncoding,
) -> RpcSimulateTransactionResult {
    let keys = prepared.message().account_keys();
    let inner_instructions = simulation.inner_instructions.map(|lists| shown(lists, &keys, inner_encoding));
    let mut result = RpcSimulateTransactionResult {
        err: simulation.err.map(Into::into),
        logs: Some(simulation.logs),
        accounts: None,
        units_consumed: Some(simulation.units_consumed),
        loaded_accounts_data_size: Some(simulation.loaded_accounts_bytes),
        return_data: simulation.return_data.map(Into::into),
        inner_instructions,
        replacement_blockhash: None,
        fee: simulation.fee,
        pre_balances: None,
        post_balances: None,
        pre_token_balances: None,
        post_token_balances: None,
        loaded_addresses: Some(UiLoadedAddresses::from(&prepared.get_loaded_addresses())),
    };
    if let Some(balances) = simulation.balances {
        let tokens = |balances| encode::token_balances(balances).into_iter().map(Into::into).collect();
        result.pre_token_balances = Some(tokens(&balances.pre_token));
        result.post_token_balances = Some(tokens(&balances.post_token));
        result.pre_balances = Some(balances.pre);
        result.post_balances = Some(balances.post);
    }
    result
}

fn shown(
    lists: InnerInstructionsList,
    keys: &AccountKeys<'_>,
    encoding: UiTransactionEncoding,
) -> Vec<UiInnerInstructions> {
    let one = |inner| match encoding == UiTransactionEncoding::Json {
        true => UiInnerInstructions::from(inner),
        false => parse_ui_inner_instructions(inner, keys),
    };
    map_inner_instructions(lists).map(one).collect()
}

/// Returns the simulation result of a transaction that failed before execution.
fn failed(error: TransactionError) -> RpcSimulateTransactionResult {
    RpcSimulateTransactionResult {
        err: Some(error.into()),
        logs: Some(Vec::new()),
        accounts: None,
        units_consumed: Some(0),
        loaded_accounts_data_size: Some(0),
        return_data: None,
        inner_instructions: None,
        replacement_blockhash: None,
        fee: None,
        pre_balances: None,
        post_balances: None,
        pre_token_balances: None,
        post_token_balances: None,
        loaded_addresses: None,
    }
}

fn airdrop(context: &Context, to: &str, lamports: u64, config: RpcRequestAirdropConfig) -> Reply<String> {
    let no_faucet = || refused("Invalid request: this node has no faucet; start it with --faucet-keypair");
    let faucet = context.faucet.as_ref().ok_or_else(no_faucet)?;
    let to = parse(to)?;
    // Agave takes a finalized blockhash here; a confirmed one lives longer.
    let bank = context.bank(Some(config.commitment.unwrap_or(CommitmentConfig::confirmed())));
    let blockhash = match &config.recent_blockhash {
        Some(text) => parse(text)?,
        None => bank.last_blockhash(),
    };
    let transfer = VersionedTransaction::from(solana_system_transaction::transfer(faucet, &to, lamports, blockhash));
    submit(
        context,
        Submission {
            bytes: wincode::serialize(&transfer).map_err(internal)?,
            signature: transfer.signatures.first().copied().unwrap_or_default(),
            message_hash: transfer.message.hash(),
            last_valid_block_height: last_valid_block_height(&bank, &blockhash),
            repeats_max: None,
        },
    )
}

fn check_preflight_health(context: &Context) -> Reply<()> {
    match (context.health)() {
        Health::Behind { slots } if slots <= PREFLIGHT_SLOTS_BEHIND_MAX => Ok(()),
        // An owner that loses its own votes has a current bank, and can still forward transactions to the leaders.
        Health::Ok | Health::Unhealthy => Ok(()),
        health @ (Health::Behind { .. } | Health::Unknown) => health_reply(health),
    }
}

/// The number of blocks for which a blockhash is valid (solana-clock: MAX_PROCESSING_AGE).
const BLOCKHASH_AGE_MAX: u64 = 150;

#[cfg(test)]
mod tests {
    use {super::*, solana_message::inner_instruction::InnerInstruction, tandem_types::Keypair};

    #[test]
    fn inner_instructions_are_shown_parsed_or_as_they_are() {
        let to = Pubkey::new_from_array([7; 32]);
        let message = solana_system_transaction::transfer(&Keypair::new(), &to, 5, Hash::default()).message;
        let first = |encoding| {
            let inner = InnerInstruction { instruction: message.instructions[0].clone(), stack_height: 2 };
            let shown = shown(vec![vec![inner]], &AccountKeys::new(&message.account_keys, None), encoding);
            serde_json::json!(shown[0].instructions[0])
        };
        assert_eq!(first(UiTransactionEncoding::JsonParsed)["parsed"]["info"]["lamports"], 5);
        assert_eq!(first(UiTransactionEncoding::Json)["programIdIndex"], 2);
    }
}
