//! Parses subscription parameters and fills in the defaults, so that equivalent subscriptions compare equal.

use {
    crate::{
        context::Context,
        error::{Error, Reply, invalid, no_method},
        methods::accounts,
        params::{at_least_confirmed, check_encoding},
        protocol::Params,
    },
    solana_account_decoder::UiAccountEncoding,
    solana_commitment_config::CommitmentConfig,
    solana_rpc_client_types::{
        config::{
            RpcAccountInfoConfig, RpcBlockSubscribeConfig, RpcBlockSubscribeFilter, RpcProgramAccountsConfig,
            RpcSignatureSubscribeConfig, RpcTransactionLogsConfig, RpcTransactionLogsFilter,
        },
        filter::RpcFilterType,
    },
    solana_transaction_status::{TransactionDetails, UiTransactionEncoding},
    std::str::FromStr,
    tandem_types::{Pubkey, Signature},
};

#[derive(Clone, PartialEq, Eq, Hash)]
pub enum SubscriptionParams {
    Account {
        key: Pubkey,
        encoding: UiAccountEncoding,
        commitment: CommitmentConfig,
    },
    Program {
        program: Pubkey,
        filters: Vec<RpcFilterType>,
        encoding: UiAccountEncoding,
        commitment: CommitmentConfig,
    },
    Logs {
        of: LogsFilter,
        commitment: CommitmentConfig,
    },
    /// A signature subscription. With `with_arrival`, the client is also notified when the transaction is received.
    Signature {
        signature: Signature,
        commitment: CommitmentConfig,
        with_arrival: bool,
    },
    Block(BlockParams),
    Slot,
    SlotsUpdates,
    Root,
    Vote,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum LogsFilter {
    Anybody { with_votes: bool },
    Account(Pubkey),
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct BlockParams {
    pub mentioned: Option<Pubkey>,
    pub commitment: CommitmentConfig,
    pub encoding: UiTransactionEncoding,
    pub details: TransactionDetails,
    pub with_rewards: bool,
    pub version_max: Option<u8>,
}

impl SubscriptionParams {
    /// Parses the parameters of a subscribe call. `kind` is the method's name without `Subscribe`.
    pub fn read(kind: &str, params: Params, context: &Context) -> Reply<Self> {
        match kind {
            "account" => account(params),
            "program" => program(params),
            "logs" => logs(params),
            "signature" => signature(params),
            "block" => block(params, context),
            "slot" => params.none().map(|()| Self::Slot),
            "slotsUpdates" => params.none().map(|()| Self::SlotsUpdates),
            "root" => params.none().map(|()| Self::Root),
            "vote" => {
                params.none()?;
                Self::is_offered(kind, context).then_some(Self::Vote).ok_or_else(no_method)
            }
            _ => Err(no_method()),
        }
    }

    pub const KINDS: [&str; 9] =
        ["account", "program", "logs", "signature", "block", "slot", "slotsUpdates", "root", "vote"];

    /// Returns whether this kind of subscription is enabled on the node.
    pub fn is_offered(kind: &str, context: &Context) -> bool {
        match kind {
            "block" => context.pubsub.blocks,
            "vote" => context.pubsub.votes,
            _ => true,
        }
    }

    /// Returns the method name of this subscription's notifications.
    pub fn notification(&self) -> &'static str {
        match self {
            Self::Account { .. } => "accountNotification",
            Self::Program { .. } => "programNotification",
            Self::Logs { .. } => "logsNotification",
            Self::Signature { .. } => "signatureNotification",
            Self::Block(_) => "blockNotification",
            Self::Slot => "slotNotification",
            Self::SlotsUpdates => "slotsUpdatesNotification",
            Self::Root => "rootNotification",
            Self::Vote => "voteNotification",
        }
    }
}

/// Parses a public key or a signature, with the error text of agave's rpc_pubsub.rs: param.
fn parse<T: FromStr>(text: &str, what: &str) -> Reply<T> {
    text.parse().map_err(|_| invalid(format!("Invalid Request: Invalid {what} provided")))
}

fn account(params: Params) -> Reply<SubscriptionParams> {
    let (key, config): (String, Option<RpcAccountInfoConfig>) = params.read(1..=2)?;
    let config = config.unwrap_or_default();
    Ok(SubscriptionParams::Account {
        key: parse(&key, "pubkey")?,
        encoding: config.encoding.unwrap_or(UiAccountEncoding::Binary),
        commitment: config.commitment.unwrap_or_default(),
    })
}

fn program(params: Params) -> Reply<SubscriptionParams> {
    let (program, config): (String, Option<RpcProgramAccountsConfig>) = params.read(1..=2)?;
    let config = config.unwrap_or_default();
    // agave adds a second "Invalid params" prefix to these errors.
    let twice = |error: Error| invalid(format!("Invalid params: {}", error.message()));
    Ok(SubscriptionParams::Program {
        filters: accounts::checked(config.filters).map_err(twice)?,
        program: parse(&program, "pubkey")?,
        encoding: config.account_config.encoding.unwrap_or(UiAccountEncoding::Binary),
        commitment: config.account_config.commitment.unwrap_or_default(),
    })
}

fn logs(params: Params) -> Reply<SubscriptionParams> {
    let (filter, config): (RpcTransactionLogsFilter, Option<RpcTransactionLogsConfig>) = params.read(1..=2)?;
    let of = match filter {
        RpcTransactionLogsFilter::All => LogsFilter::Anybody { with_votes: false },
        // Under Tower BFT, votes are still transactions.
        #[allow(deprecated)]
        RpcTransactionLogsFilter::AllWithVotes => LogsFilter::Anybody { with_votes: true },
        RpcTransactionLogsFilter::Mentions(keys) => match keys.as_slice() {
            [key] => LogsFilter::Account(parse(key, "mentions")?),
            _ => return Err(invalid("Invalid Request: Only 1 address supported")),
        },
    };
    Ok(SubscriptionParams::Logs { of, commitment: config.and_then(|config| config.commitment).unwrap_or_default() })
}

fn signature(params: Params) -> Reply<SubscriptionParams> {
    let (signature, config): (String, Option<RpcSignatureSubscribeConfig>) = params.read(1..=2)?;
    let config = config.unwrap_or_default();
    Ok(SubscriptionParams::Signature {
        signature: parse(&signature, "signature")?,
        commitment: config.commitment.unwrap_or_default(),
        with_arrival: config.enable_received_notification.unwrap_or_default(),
    })
}

fn block(params: Params, context: &Context) -> Reply<SubscriptionParams> {
    let (filter, config): (RpcBlockSubscribeFilter, Option<RpcBlockSubscribeConfig>) = params.read(1..=2)?;
    if !context.pubsub.blocks {
        return Err(no_method());
    }
    let config = config.unwrap_or_default();
    let encoding = config.encoding.unwrap_or(UiTransactionEncoding::Base64);
    check_encoding(encoding, config.max_supported_transaction_version)?;
    Ok(SubscriptionParams::Block(BlockParams {
        commitment: at_least_confirmed(config.commitment)?,
        mentioned: match filter {
            RpcBlockSubscribeFilter::All => None,
            RpcBlockSubscribeFilter::MentionsAccountOrProgram(key) => Some(parse(&key, "mentions_account_or_program")?),
        },
        encoding,
        details: config.transaction_details.unwrap_or_default(),
        with_rewards: config.show_rewards.unwrap_or_default(),
        version_max: config.max_supported_transaction_version,
    }))
}
