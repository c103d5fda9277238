//! The RPC methods for SPL token balances, supplies and holders.

use {
    super::{accounts::find, supply::LargestAccounts},
    crate::{
        IndexKind,
        account_index::check_indexed,
        context::Context,
        error::{Reply, invalid},
        method_table::MethodTable,
        params::{bank, parse, with_context},
        protocol::Params,
        scans::Scan,
    },
    solana_account::{AccountSharedData, ReadableAccount},
    solana_account_decoder::{
        UiAccount, UiAccountData, UiAccountEncoding, encode_ui_account,
        parse_account_data::{AccountAdditionalDataV3, SplTokenAdditionalDataV2},
        parse_token::{get_token_account_mint, token_amount_to_ui_amount_v3},
    },
    solana_commitment_config::CommitmentConfig,
    solana_rpc_client_types::{
        config::{RpcAccountInfoConfig, RpcTokenAccountsFilter},
        filter::RpcFilterType,
        response::{Response, RpcKeyedAccount, RpcTokenAccountBalance},
    },
    spl_token_2022_interface::{
        extension::{
            AccountType, BaseStateWithExtensions, StateWithExtensions, interest_bearing_mint::InterestBearingConfig,
            scaled_ui_amount::ScaledUiAmountConfig,
        },
        generic_token_account::GenericTokenAccount,
        state::{Account as TokenAccount, Mint},
    },
    std::collections::HashMap,
    tandem_accounts::{Selection, TOKEN_PROGRAMS},
    tandem_bank::Bank,
    tandem_chain::clock,
    tandem_types::Pubkey,
};

/// Adds the token methods to `table`.
pub fn register(table: &mut MethodTable) {
    table.quick("getTokenAccountBalance", |params, context| {
        let (key, commitment): (String, Option<CommitmentConfig>) = params.read(1..=2)?;
        let key = parse(&key)?;
        let bank = context.bank(commitment);
        let account = bank.account(&key).ok_or_else(|| invalid("Invalid param: could not find account"))?;
        let token = Some(&account).filter(|account| is_token_program(account.owner()));
        let token = token.and_then(read_account);
        let token = token.ok_or_else(|| invalid("Invalid param: not a Token account"))?;
        let (_, mint) = mint_of(&bank, &token.mint)?;
        Ok(with_context(&bank, token_amount_to_ui_amount_v3(token.amount, &mint)))
    });
    table.quick("getTokenSupply", |params, context| {
        let (key, commitment): (String, Option<CommitmentConfig>) = params.read(1..=2)?;
        let key = parse(&key)?;
        let bank = context.bank(commitment);
        let account = bank.account(&key).ok_or_else(|| invalid("Invalid param: could not find account"))?;
        if !is_token_program(account.owner()) {
            return Err(invalid("Invalid param: not a Token mint"));
        }
        let (supply, mint) =
            read_mint(&bank, account.data()).ok_or_else(|| invalid("Invalid param: mint could not be unpacked"))?;
        Ok(with_context(&bank, token_amount_to_ui_amount_v3(supply, &mint)))
    });
    table.scan("getTokenLargestAccounts", |params, context, scan| {
        let (mint, commitment): (String, Option<CommitmentConfig>) = params.read(1..=2)?;
        let mint = parse(&mint)?;
        largest_holders(context, scan, &context.bank(commitment), &mint)
    });
    table.scan("getTokenAccountsByOwner", |params, context, scan| {
        let is_owned = |data: &[u8], owner: &Pubkey| key_at(data, OWNER_OFFSET) == Some(owner.as_array());
        token_accounts(context, scan, params, |owner, _| Some((IndexKind::TokenOwner, owner)), is_owned)
    });
    table.scan("getTokenAccountsByDelegate", |params, context, scan| {
        let is_delegated = |data: &[u8], delegate: &Pubkey| {
            let has_delegate = data.get(DELEGATE_OFFSET..DELEGATE_OFFSET + 4) == Some(&[1, 0, 0, 0]);
            has_delegate && key_at(data, DELEGATE_OFFSET + 4) == Some(delegate.as_array())
        };
        token_accounts(context, scan, params, |_, mint| mint.map(|mint| (IndexKind::TokenMint, mint)), is_delegated)
    });
}

fn largest_holders(
    context: &Context,
    scan: &Scan<'_>,
    bank: &Bank,
    mint: &Pubkey,
) -> Reply<Response<Vec<RpcTokenAccountBalance>>> {
    let (program, data) = mint_of(bank, mint)?;
    if !is_token_program(&program) {
        return Err(invalid("Invalid param: not a Token mint"));
    }
    let selection = Selection::program(program).and((IndexKind::TokenMint, *mint));
    check_indexed(&context.account_index, selection.keys())?;
    let mut largest = LargestAccounts::default();
    scan.visit(bank, &selection, |key, account| {
        if has_mint(account.data(), mint) {
            largest.offer(read_account(account).map_or(0, |token| token.amount), *key);
        }
    })?;
    let holder = |(amount, key): (u64, Pubkey)| RpcTokenAccountBalance {
        address: key.to_string(),
        amount: token_amount_to_ui_amount_v3(amount, &data),
    };
    Ok(with_context(bank, largest.descending().map(holder).collect()))
}

/// Serves `getTokenAccountsByOwner` and `getTokenAccountsByDelegate`. `found_by` picks agave's secondary index for the
/// requested wallet and mint. `is_of` tests whether the wallet is a token account's owner or delegate.
fn token_accounts(
    context: &Context,
    scan: &Scan<'_>,
    params: Params,
    found_by: impl Fn(Pubkey, Option<Pubkey>) -> Option<(IndexKind, Pubkey)>,
    is_of: impl Fn(&[u8], &Pubkey) -> bool,
) -> Reply<Response<Vec<RpcKeyedAccount>>> {
    let (who, filter, config): (String, RpcTokenAccountsFilter, Option<RpcAccountInfoConfig>) = params.read(2..=3)?;
    let who: Pubkey = parse(&who)?;
    let (mint, program): (Option<Pubkey>, Option<Pubkey>) = match filter {
        RpcTokenAccountsFilter::Mint(text) => (Some(parse(&text)?), None),
        RpcTokenAccountsFilter::ProgramId(text) => (None, Some(parse(&text)?)),
    };
    let config = config.unwrap_or_default();
    let bank = bank(context, config.commitment, config.min_context_slot)?;
    let program = match (mint, program) {
        (Some(mint), _) => mint_of(&bank, &mint)?.0,
        (None, program) => program.unwrap_or_default(),
    };
    if !is_token_program(&program) {
        let what = if mint.is_some() { "not a Token mint" } else { "unrecognized Token program id" };
        return Err(invalid(format!("Invalid param: {what}")));
    }
    let selection = found_by(who, mint).into_iter().fold(Selection::program(program), Selection::and);
    check_indexed(&context.account_index, selection.keys())?;
    let is_wanted = |account: &AccountSharedData| {
        let data = account.data();
        is_token_account_data(data) && is_of(data, &who) && mint.is_none_or(|mint| has_mint(data, &mint))
    };
    Ok(with_context(&bank, find(scan, &bank, &Selection { token_mint: mint, ..selection }, is_wanted, &config)?))
}

/// Encodes token accounts as `jsonParsed`, and leaves out those that cannot be parsed.
pub fn parsed(bank: &Bank, found: Vec<(Pubkey, AccountSharedData)>) -> Vec<RpcKeyedAccount> {
    let mut mints: HashMap<Pubkey, Option<AccountAdditionalDataV3>> = HashMap::new();
    found
        .into_iter()
        .filter_map(|(key, account)| {
            let mint = get_token_account_mint(account.data());
            let data = mint.and_then(|mint| *mints.entry(mint).or_insert_with(|| additional(bank, &mint)));
            let shown = encode_ui_account(&key, &account, UiAccountEncoding::JsonParsed, data, None);
            let is_parsed = matches!(shown.data, UiAccountData::Json(_));
            is_parsed.then(|| RpcKeyedAccount { pubkey: key.to_string(), account: shown })
        })
        .collect()
}

/// Encodes one account of a token program as `jsonParsed`, with its mint's decimals.
pub fn show(bank: &Bank, key: &Pubkey, account: &AccountSharedData) -> UiAccount {
    let data = get_token_account_mint(account.data()).and_then(|mint| additional(bank, &mint));
    encode_ui_account(key, account, UiAccountEncoding::JsonParsed, data, None)
}

/// Returns the secondary index and key for `getProgramAccounts` filters that select token accounts by owner or mint,
/// and then adds a filter that excludes uninitialized accounts. Fails if that owner or mint is not 32 bytes long
/// (rpc.rs: get_spl_token_owner_filter, get_spl_token_mint_filter).
pub fn refine(program: &Pubkey, filters: &mut Vec<RpcFilterType>) -> Reply<Option<(IndexKind, Pubkey)>> {
    if !is_token_program(program) {
        return Ok(None);
    }
    let bytes_at = |filter: &RpcFilterType, offset| match filter {
        RpcFilterType::Memcmp(compare) if compare.offset() == offset => compare.raw_bytes_as_ref().map(<[u8]>::to_vec),
        RpcFilterType::Memcmp(_) | RpcFilterType::DataSize(_) | RpcFilterType::TokenAccountState => None,
    };
    let is_of_account = |filter: &RpcFilterType| match filter {
        RpcFilterType::DataSize(size) => *size == ACCOUNT_BYTES as u64,
        RpcFilterType::Memcmp(_) => bytes_at(filter, ACCOUNT_BYTES) == Some(vec![AccountType::Account as u8]),
        RpcFilterType::TokenAccountState => true,
    };
    for (by, what, offset) in [(IndexKind::TokenOwner, "owner", OWNER_OFFSET), (IndexKind::TokenMint, "mint", 0)] {
        let keys: Vec<Vec<u8>> = filters.iter().filter_map(|filter| bytes_at(filter, offset)).collect();
        if let Some(odd) = keys.iter().find(|key| key.len() != PUBKEY_BYTES) {
            let length = odd.len();
            return Err(invalid(format!(
                "Incorrect byte length {length} for SPL token {what} filter, expected {PUBKEY_BYTES}"
            )));
        }
        let last = keys.last().and_then(|key| Pubkey::try_from(key.as_slice()).ok());
        if let Some(key) = last
            && filters.iter().any(is_of_account)
        {
            filters.push(RpcFilterType::TokenAccountState);
            return Ok(Some((by, key)));
        }
    }
    Ok(None)
}

/// Returns whether `program` is SPL Token or Token-2022.
pub fn is_token_program(program: &Pubkey) -> bool {
    TOKEN_PROGRAMS.contains(program)
}

/// Returns whether `data` is that of an initialized token account.
pub fn is_token_account_data(data: &[u8]) -> bool {
    TokenAccount::valid_account_data(data)
}

fn additional(bank: &Bank, mint: &Pubkey) -> Option<AccountAdditionalDataV3> {
    let (_, data) = mint_of(bank, mint).ok()?;
    Some(AccountAdditionalDataV3 { spl_token_additional_data: Some(data) })
}

/// Returns a mint's token program, and the data needed to format its UI amounts.
fn mint_of(bank: &Bank, mint: &Pubkey) -> Reply<(Pubkey, SplTokenAdditionalDataV2)> {
    if *mint == NATIVE_MINT {
        return Ok((TOKEN_PROGRAMS[0], SplTokenAdditionalDataV2::with_decimals(NATIVE_DECIMALS)));
    }
    let account = bank.account(mint).ok_or_else(|| invalid("Invalid param: could not find mint"))?;
    let (_, data) =
        read_mint(bank, account.data()).ok_or_else(|| invalid("Invalid param: Token mint could not be unpacked"))?;
    Ok((*account.owner(), data))
}

/// Parses a mint into its supply and the data needed to format its UI amounts.
fn read_mint(bank: &Bank, data: &[u8]) -> Option<(u64, SplTokenAdditionalDataV2)> {
    let mint = StateWithExtensions::<Mint>::unpack(data).ok()?;
    let now = || clock(bank).unix_timestamp;
    let data = SplTokenAdditionalDataV2 {
        decimals: mint.base.decimals,
        interest_bearing_config: mint.get_extension::<InterestBearingConfig>().map(|config| (*config, now())).ok(),
        scaled_ui_amount_config: mint.get_extension::<ScaledUiAmountConfig>().map(|config| (*config, now())).ok(),
    };
    Some((mint.base.supply, data))
}

fn read_account(account: &AccountSharedData) -> Option<TokenAccount> {
    StateWithExtensions::<TokenAccount>::unpack(account.data()).map(|token| token.base).ok()
}

fn has_mint(data: &[u8], mint: &Pubkey) -> bool {
    is_token_account_data(data) && key_at(data, 0) == Some(mint.as_array())
}

fn key_at(data: &[u8], offset: usize) -> Option<&[u8; 32]> {
    data.get(offset..)?.first_chunk()
}

const PUBKEY_BYTES: usize = 32;
const ACCOUNT_BYTES: usize = 165;
const OWNER_OFFSET: usize = 32;
/// The offset of the delegate (a 4-byte option tag, then the key) in an SPL Token or Token-2022 account.
const DELEGATE_OFFSET: usize = 72;
/// The mint of wrapped SOL. It is handled specially, because a cluster need not have an account for it.
const NATIVE_MINT: Pubkey = Pubkey::from_str_const("So11111111111111111111111111111111111111112");
const NATIVE_DECIMALS: u8 = 9;
