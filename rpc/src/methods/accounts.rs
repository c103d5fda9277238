//! The RPC methods for balances, account data and program accounts.

use {
    super::tokens,
    crate::{
        IndexKind,
        account_index::check_indexed,
        context::{Context, PinnedBank},
        error::{Reply, invalid, refused},
        method_table::{MethodTable, Work},
        params::{bank, bank_of, parse, with_context},
        scans::{Scan, ScannedAccount},
    },
    serde::{Serialize, Serializer},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_account_decoder::{
        MAX_BASE58_BYTES, UiAccount, UiAccountData, UiAccountEncoding, UiDataSliceConfig, encode_ui_account,
    },
    solana_commitment_config::CommitmentConfig,
    solana_rpc_client_types::{
        config::{RpcAccountInfoConfig, RpcContextConfig, RpcProgramAccountsConfig},
        filter::RpcFilterType,
        response::{OptionalContext, Response, RpcKeyedAccount},
    },
    solana_sdk_ids::bpf_loader_upgradeable,
    tandem_accounts::Selection,
    tandem_bank::Bank,
    tandem_epoch::VoteAccount,
    tandem_types::Pubkey,
};

/// Adds the account methods to `table`.
pub fn register(table: &mut MethodTable) {
    table.quick("getBalance", |params, context| {
        let (key, config): (String, Option<RpcContextConfig>) = params.read(1..=2)?;
        let key = parse(&key)?;
        let bank = bank_of(context, config)?;
        Ok(with_context(&bank, bank.account(&key).map_or(0, |account| account.lamports())))
    });
    table.sized("getAccountInfo", |params, context| {
        let (key, config): (String, Option<RpcAccountInfoConfig>) = params.read(1..=2)?;
        let (key, config) = (parse(&key)?, config.unwrap_or_default());
        let bank = bank(context, config.commitment, config.min_context_slot)?;
        let encoding = config.encoding.unwrap_or(UiAccountEncoding::Binary);
        let account = bank.account(&key);
        Work::of(bytes(&account), context, move |_| {
            let account = account.map(|account| encode(&bank, &key, &account, encoding, config.data_slice));
            Ok(with_context(&bank, account.transpose()?))
        })
    });
    table.sized("getMultipleAccounts", |params, context| {
        let (keys, config): (Vec<String>, Option<RpcAccountInfoConfig>) = params.read(1..=2)?;
        if keys.len() > context.limits.multiple_accounts {
            return Err(invalid(format!("Too many inputs provided; max {}", context.limits.multiple_accounts)));
        }
        let keys = keys.iter().map(|text| parse(text)).collect::<Reply<Vec<Pubkey>>>()?;
        let config = config.unwrap_or_default();
        let bank = bank(context, config.commitment, config.min_context_slot)?;
        // The default differs from that of `getAccountInfo`, as in agave.
        let encoding = config.encoding.unwrap_or(UiAccountEncoding::Base64);
        let slice = config.data_slice;
        // Each account may need a disk read.
        if keys.len() > FEW_ACCOUNTS {
            return Ok(Work::Long(Box::new(move |context| lazy_accounts(context, bank, keys, encoding, slice))));
        }
        let bytes = keys.iter().map(|key| bytes(&bank.account(key))).sum();
        Work::of(bytes, context, move |context| lazy_accounts(context, bank, keys, encoding, slice))
    });
    table.scan("getProgramAccounts", |params, context, scan| {
        let (program, config): (String, Option<RpcProgramAccountsConfig>) = params.read(1..=2)?;
        program_accounts(context, scan, &parse(&program)?, config.unwrap_or_default())
    });
    table.quick("getMinimumBalanceForRentExemption", |params, context| {
        let (bytes, commitment): (usize, Option<CommitmentConfig>) = params.read(1..=2)?;
        if bytes > ACCOUNT_BYTES_MAX {
            return Err(refused("Invalid request"));
        }
        Ok(context.bank(commitment).minimum_balance(bytes))
    });
}

fn bytes(account: &Option<AccountSharedData>) -> usize {
    account.as_ref().map_or(0, |account| account.data().len())
}

/// Accounts that are loaded and encoded one at a time as the response is written, since 100 at once could take 1 GB.
pub(super) struct LazyAccounts {
    pub bank: PinnedBank,
    pub keys: Vec<Pubkey>,
    /// The accounts as a simulated transaction left them, which the response shows instead of the bank's values.
    pub changed: Vec<(Pubkey, Option<AccountSharedData>)>,
    pub encoding: UiAccountEncoding,
    pub slice: Option<UiDataSliceConfig>,
}

impl Serialize for LazyAccounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { bank, keys, changed, encoding, slice } = self;
        serializer.collect_seq(keys.iter().map(|key| {
            let changed = changed.iter().find(|(other, _)| other == key);
            let account = changed.map_or_else(|| bank.account(key), |(_, account)| account.clone())?;
            Some(show(bank, key, &account, *encoding, *slice))
        }))
    }
}

fn lazy_accounts(
    context: &Context,
    bank: PinnedBank,
    keys: Vec<Pubkey>,
    encoding: UiAccountEncoding,
    slice: Option<UiDataSliceConfig>,
) -> Reply<Response<LazyAccounts>> {
    if is_base58(encoding) {
        keys.iter().filter_map(|key| bank.account(key)).try_for_each(|account| check_base58(&account, slice))?;
    }
    // The accounts are loaded for their sizes only if the largest possible ones would not fit.
    let (responses, largest) = (&context.scans.responses, keys.len() * ACCOUNT_BYTES_MAX / 3 * 4);
    if responses.ensure_room(largest).is_err() {
        let accounts = keys.iter().filter_map(|key| bank.account(key));
        responses.ensure_room(accounts.map(|account| encoded_bytes_min(&account, encoding, slice)).sum())?;
    }
    Ok(with_context(&bank.clone(), LazyAccounts { bank, keys, changed: Vec::new(), encoding, slice }))
}

fn program_accounts(
    context: &Context,
    scan: &Scan<'_>,
    owner: &Pubkey,
    config: RpcProgramAccountsConfig,
) -> Reply<OptionalContext<Vec<RpcKeyedAccount>>> {
    let mut filters = checked(config.filters)?;
    let account_config = config.account_config;
    let bank = bank(context, account_config.commitment, account_config.min_context_slot)?;
    let by_token = tokens::refine(owner, &mut filters)?;
    check_indexed(&context.account_index, by_token.into_iter().chain([(IndexKind::Program, *owner)]))?;
    let selection = by_token.into_iter().fold(Selection::program(*owner), Selection::and);
    let is_wanted = |account: &AccountSharedData| filters.iter().all(|filter| matches(filter, account));
    let accounts = find(scan, &bank, &selection, is_wanted, &account_config)?;
    Ok(match config.with_context.unwrap_or(false) {
        true => OptionalContext::Context(with_context(&bank, accounts)),
        false => OptionalContext::NoContext(accounts),
    })
}

/// Validates account filters, and decodes their memcmp bytes once for all accounts.
pub fn checked(filters: Option<Vec<RpcFilterType>>) -> Reply<Vec<RpcFilterType>> {
    let mut filters = filters.unwrap_or_default();
    if filters.len() > FILTERS_MAX {
        return Err(invalid(format!("Too many filters provided; max {FILTERS_MAX}")));
    }
    for filter in &mut filters {
        filter.verify().map_err(|error| invalid(format!("Invalid param: {error:?}")))?;
        if let RpcFilterType::Memcmp(compare) = filter {
            compare.convert_to_raw_bytes().map_err(|error| invalid(format!("Invalid param: {error:?}")))?;
        }
    }
    Ok(filters)
}

/// Returns whether `account` passes `filter`.
pub fn matches(filter: &RpcFilterType, account: &AccountSharedData) -> bool {
    match filter {
        RpcFilterType::DataSize(size) => account.data().len() as u64 == *size,
        RpcFilterType::Memcmp(compare) => compare.bytes_match(account.data()),
        RpcFilterType::TokenAccountState => tokens::is_token_account_data(account.data()),
    }
}

/// Scans for the accounts in `selection` that pass `is_wanted`, and returns them encoded and sorted by address. With
/// `jsonParsed`, token accounts that cannot be parsed are left out.
pub fn find(
    scan: &Scan<'_>,
    bank: &Bank,
    selection: &Selection,
    is_wanted: impl Fn(&AccountSharedData) -> bool,
    config: &RpcAccountInfoConfig,
) -> Reply<Vec<RpcKeyedAccount>> {
    let encoding = config.encoding.unwrap_or(UiAccountEncoding::Binary);
    // Parsing needs all of the data. Otherwise only the slice is kept and counts against the memory limit.
    let early_slice = config.data_slice.filter(|_| encoding != UiAccountEncoding::JsonParsed);
    let late_slice = config.data_slice.filter(|_| early_slice.is_none());
    let mut found =
        scan.collect(bank, selection, |account| is_wanted(account).then(|| sliced(account, early_slice)))?;
    scan.ensure_room(
        found.iter().map(|found| KEYED_BYTES_MIN + encoded_bytes_min(&found.account, encoding, None)).sum(),
    )?;
    found.sort_unstable_by_key(|found| found.key);
    if selection.program.is_some_and(|program| tokens::is_token_program(&program))
        && encoding == UiAccountEncoding::JsonParsed
    {
        return Ok(tokens::parsed(bank, found.into_iter().map(|found| (found.key, found.account)).collect()));
    }
    if is_base58(encoding) {
        found.iter().try_for_each(|found| check_base58(&found.account, None))?;
    }
    let keyed = |ScannedAccount { key, account, space }| RpcKeyedAccount {
        pubkey: key.to_string(),
        account: UiAccount { space: Some(space), ..show(bank, &key, &account, encoding, late_slice) },
    };
    Ok(found.into_iter().map(keyed).collect())
}

fn sliced(account: &AccountSharedData, slice: Option<UiDataSliceConfig>) -> AccountSharedData {
    let Some(UiDataSliceConfig { offset, length }) = slice else { return account.clone() };
    let rest = account.data().get(offset..).unwrap_or_default();
    let data = rest[..length.min(rest.len())].to_vec().into();
    let (lamports, owner, is_executable) = (account.lamports(), *account.owner(), account.executable());
    AccountSharedData::create_from_existing_shared_data(lamports, data, owner, is_executable, account.rent_epoch())
}

/// Encodes an account for a response. Fails if its data is too long for base58.
pub fn encode(
    bank: &Bank,
    key: &Pubkey,
    account: &AccountSharedData,
    encoding: UiAccountEncoding,
    slice: Option<UiDataSliceConfig>,
) -> Reply<UiAccount> {
    if is_base58(encoding) {
        check_base58(account, slice)?;
    }
    Ok(show(bank, key, account, encoding, slice))
}

/// Returns a lower bound for the size of an account's data in a response.
fn encoded_bytes_min(
    account: &AccountSharedData,
    encoding: UiAccountEncoding,
    slice: Option<UiDataSliceConfig>,
) -> usize {
    if encoding == UiAccountEncoding::Base64 { sliced_bytes(account, slice) / 3 * 4 } else { 0 }
}

fn sliced_bytes(account: &AccountSharedData, slice: Option<UiDataSliceConfig>) -> usize {
    let bytes = account.data().len();
    slice.map_or(bytes, |slice| slice.length.min(bytes.saturating_sub(slice.offset)))
}

fn is_base58(encoding: UiAccountEncoding) -> bool {
    matches!(encoding, UiAccountEncoding::Binary | UiAccountEncoding::Base58)
}

fn check_base58(account: &AccountSharedData, slice: Option<UiDataSliceConfig>) -> Reply<()> {
    if sliced_bytes(account, slice) > MAX_BASE58_BYTES {
        return Err(refused(format!(
            "Encoded binary (base 58) data should be less than {MAX_BASE58_BYTES} bytes, please use Base64 encoding."
        )));
    }
    Ok(())
}

/// Encodes an account without failing. Data too long for base58 becomes an error text, as in agave's subscriptions.
pub fn show(
    bank: &Bank,
    key: &Pubkey,
    account: &AccountSharedData,
    encoding: UiAccountEncoding,
    slice: Option<UiDataSliceConfig>,
) -> UiAccount {
    if tokens::is_token_program(account.owner()) && encoding == UiAccountEncoding::JsonParsed {
        return tokens::show(bank, key, account);
    }
    if encoding == UiAccountEncoding::JsonParsed
        && let Some(substitute) = substitute_for_parsing(account)
    {
        let mut shown = encode_ui_account(key, &substitute, encoding, None, None);
        let space = account.data().len() as u64;
        if let UiAccountData::Json(parsed) = &mut shown.data {
            parsed.space = space;
        }
        return UiAccount { space: Some(space), ..shown };
    }
    encode_ui_account(key, account, encoding, None, slice)
}

/// Returns a rewritten copy of an account that agave's `jsonParsed` decoder would misread, or `None` for any other.
/// This affects ProgramData without an upgrade authority, and vote accounts newer than version 4.
fn substitute_for_parsing(account: &AccountSharedData) -> Option<AccountSharedData> {
    // ProgramData (tag 3) without an upgrade authority. Its code begins at byte 45, and the decoder looks at byte 13.
    if bpf_loader_upgradeable::check_id(account.owner())
        && let Some(header @ [3, 0, 0, 0, .., 0]) = account.data().first_chunk::<13>()
    {
        let mut substitute = account.clone();
        substitute.set_data_from_slice(&[&header[..], account.data().get(45..).unwrap_or_default()].concat());
        return Some(substitute);
    }
    // The decoder knows vote accounts up to version 4.
    VoteAccount::parse(account).ok()?.to_v4()
}

/// The most filters in one `getProgramAccounts` call (agave's MAX_GET_PROGRAM_ACCOUNT_FILTERS).
const FILTERS_MAX: usize = 4;
/// The largest size of an account's data (agave's MAX_PERMITTED_DATA_LENGTH).
const ACCOUNT_BYTES_MAX: usize = 10 * 1024 * 1024;
/// The minimum JSON size of an account with its address, excluding the account's data.
const KEYED_BYTES_MIN: usize = 160;
/// The most accounts that `getMultipleAccounts` reads without moving to a blocking thread.
const FEW_ACCOUNTS: usize = 8;
