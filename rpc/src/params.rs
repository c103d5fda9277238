//! Reading parameters: positions, strings to keys, commitments, limits. Texts of errors are those of agave, whose are
//! those of jsonrpc-derive and rpc.rs.

use {
    crate::{
        context::{Context, PinnedBank},
        error::{Error, Reply, invalid, min_context_slot, miscounted},
        protocol::Params,
    },
    base64::{Engine, prelude::BASE64_STANDARD},
    serde::de::DeserializeOwned,
    serde_json::Value,
    solana_commitment_config::CommitmentConfig,
    solana_message::{VersionedMessage, v1::MAX_TRANSACTION_SIZE},
    solana_rpc_client_types::{
        config::RpcContextConfig,
        response::{Response, RpcApiVersion, RpcResponseContext},
    },
    solana_transaction_status::{TransactionBinaryEncoding, UiTransactionEncoding},
    std::{any::type_name, fmt::Display, ops::RangeInclusive, str::FromStr, sync::LazyLock},
    tandem_bank::Bank,
    tandem_types::{AGAVE_RELEASE, PACKET_BYTES_MAX, Slot, VersionedTransaction},
};

impl Params {
    /// As a tuple of as many as the method takes at most. Those beyond the least number are `Option`s: left out is the same as `null`.
    pub fn read<T: DeserializeOwned>(self, count: RangeInclusive<usize>) -> Reply<T> {
        let (least, most) = count.into_inner();
        if least == most {
            return read(match self {
                Self::None => Value::Null,
                Self::Array(given) => Value::Array(given),
                Self::Map(given) => Value::Object(given),
            });
        }
        let mut given = match self {
            Self::None => Vec::new(),
            Self::Array(given) => given,
            Self::Map(_) => return Err(invalid("`params` should be an array")),
        };
        if given.len() < least {
            return Err(invalid(format!("`params` should have at least {least} argument(s)")));
        }
        if given.len() > most {
            let expected = format!("Expected from {least} to {most} parameters.");
            return Err(miscounted(&expected, format!("Got: {}", given.len())));
        }
        given.resize(most, Value::Null);
        read(Value::Array(given))
    }

    /// The one parameter, which may be left out.
    pub fn optional<T: DeserializeOwned>(self) -> Reply<Option<T>> {
        self.read(0..=1).map(|(only,)| only)
    }

    /// For methods that take no parameter.
    pub fn none(self) -> Reply<()> {
        match self {
            Self::None => Ok(()),
            Self::Array(given) if given.is_empty() => Ok(()),
            given @ (Self::Array(_) | Self::Map(_)) => Err(miscounted("No parameters were expected", given)),
        }
    }
}

fn read<T: DeserializeOwned>(given: Value) -> Reply<T> {
    serde_json::from_value(given).map_err(|error| invalid(format!("Invalid params: {error}.")))
}

/// A key, a signature or a hash.
pub fn parse<T: FromStr<Err: std::fmt::Debug>>(text: &str) -> Reply<T> {
    text.parse().map_err(|error| invalid(format!("Invalid param: {error:?}")))
}

/// The bank of a commitment, no older than `minContextSlot`.
pub fn bank(context: &Context, commitment: Option<CommitmentConfig>, min: Option<Slot>) -> Reply<PinnedBank> {
    let bank = context.bank(commitment);
    match min {
        Some(min) if bank.slot() < min => Err(min_context_slot(bank.slot())),
        Some(_) | None => Ok(bank),
    }
}

pub fn bank_of(context: &Context, config: Option<RpcContextConfig>) -> Reply<PinnedBank> {
    let config = config.unwrap_or_default();
    bank(context, config.commitment, config.min_context_slot)
}

/// Left to itself it would be the version of the crate that has the type.
static API_VERSION: LazyLock<RpcApiVersion> =
    LazyLock::new(|| serde_json::from_value(AGAVE_RELEASE.into()).expect("invariant: a release has three numbers"));

/// A value with the slot it is from.
pub fn with_context<T>(bank: &Bank, value: T) -> Response<T> {
    Response { context: RpcResponseContext { slot: bank.slot(), api_version: Some(API_VERSION.clone()) }, value }
}

/// What is asked of blocks that were agreed on cannot be asked of the tip (rpc.rs: check_is_at_least_confirmed).
pub fn at_least_confirmed(commitment: Option<CommitmentConfig>) -> Reply<CommitmentConfig> {
    let commitment = commitment.unwrap_or_default();
    if commitment.is_at_least_confirmed() {
        Ok(commitment)
    } else {
        Err(invalid("Method does not support commitment below `confirmed`"))
    }
}

/// Base58 was not extended to transactions of version 1, which are longer (rpc.rs: validate_max_supported_transaction_version_for_encoding).
pub fn check_encoding(encoding: UiTransactionEncoding, version_max: Option<u8>) -> Reply<()> {
    let is_base58 = matches!(encoding, UiTransactionEncoding::Binary | UiTransactionEncoding::Base58);
    if is_base58 && version_max.is_some_and(|version| version >= 1) {
        return Err(invalid("base58 encoding is not supported with maxSupportedTransactionVersion >= 1"));
    }
    Ok(())
}

/// A transaction and its bytes, in base58 (the default of old clients) or base64.
pub fn transaction(text: &str, encoding: Option<UiTransactionEncoding>) -> Reply<(Vec<u8>, VersionedTransaction)> {
    let encoding = encoding.unwrap_or(UiTransactionEncoding::Base58);
    let binary = encoding
        .into_binary_encoding()
        .ok_or_else(|| invalid(format!("unsupported encoding: {encoding}. Supported encodings: base58, base64")))?;
    let what = type_name::<VersionedTransaction>();
    let bytes = decode(text, binary, what)?;
    let transaction = wincode::deserialize(&bytes).map_err(|error| undecodable(what, error))?;
    Ok((bytes, transaction))
}

/// A message without signatures, in base64.
pub fn message(text: &str) -> Reply<VersionedMessage> {
    let what = type_name::<VersionedMessage>();
    let bytes = decode(text, TransactionBinaryEncoding::Base64, what)?;
    wincode::deserialize(&bytes).map_err(|error| undecodable(what, error))
}

fn undecodable(what: &str, error: impl Display) -> Error {
    invalid(format!("failed to deserialize {what}: {error}"))
}

/// `what` it is to be: agave tells clients the name of the type.
fn decode(text: &str, encoding: TransactionBinaryEncoding, what: &str) -> Reply<Vec<u8>> {
    // Messages of version 1 begin with 0x81 or more: that can be told from the first two characters (rpc.rs:
    // V1_BASE64_PREFIX_LOWER_BOUND). Base58 was not extended to them.
    let is_long = text.as_bytes().get(..2).is_some_and(|start| *start >= b"gQ"[..]);
    let (name, text_max, bytes_max) = match encoding {
        TransactionBinaryEncoding::Base58 => ("base58", BASE58_TEXT_MAX, PACKET_BYTES_MAX),
        TransactionBinaryEncoding::Base64 if is_long => {
            ("base64", base64_length(MAX_TRANSACTION_SIZE), MAX_TRANSACTION_SIZE)
        }
        TransactionBinaryEncoding::Base64 => ("base64", base64_length(PACKET_BYTES_MAX), PACKET_BYTES_MAX),
    };
    // Before decoding: base58 takes time that grows with the square of the length.
    if text.len() > text_max {
        let length = text.len();
        return Err(invalid(format!(
            "{name} encoded {what} too large: {length} bytes (max: encoded/raw {text_max}/{bytes_max})"
        )));
    }
    let bytes = match encoding {
        TransactionBinaryEncoding::Base58 => bs58::decode(text).into_vec().map_err(|error| format!("{error:?}")),
        TransactionBinaryEncoding::Base64 => BASE64_STANDARD.decode(text).map_err(|error| error.to_string()),
    };
    let bytes = bytes.map_err(|error| invalid(format!("invalid {name} encoding: {error}")))?;
    if bytes.len() > bytes_max {
        let length = bytes.len();
        return Err(invalid(format!("decoded {what} too large: {length} bytes (max: {bytes_max} bytes)")));
    }
    Ok(bytes)
}

const fn base64_length(bytes: usize) -> usize {
    bytes.div_ceil(3) * 4
}

/// 1232 bytes in base58 (rpc.rs: MAX_BASE58_SIZE).
const BASE58_TEXT_MAX: usize = 1683;

#[cfg(test)]
mod tests {
    use super::*;

    fn params(text: &str) -> Params {
        serde_json::from_str(text).unwrap()
    }

    fn error_of<T>(reply: Reply<T>) -> (String, Option<String>) {
        let error = reply.err().expect("an error");
        (error.message().to_owned(), error.data().map(|data| data.get().to_owned()))
    }

    #[test]
    fn counts_of_parameters_are_checked_as_agave_does() {
        let of_two = |text| params(text).read::<(u64, Option<u64>)>(1..=2);
        assert_eq!(error_of(of_two("[]")).0, "`params` should have at least 1 argument(s)");
        assert_eq!(error_of(of_two("null")).0, "`params` should have at least 1 argument(s)");
        assert_eq!(error_of(of_two(r#"{"a":1}"#)).0, "`params` should be an array");
        let many =
            ("Invalid parameters: Expected from 1 to 2 parameters.".to_owned(), Some(r#""\"Got: 3\"""#.to_owned()));
        assert_eq!(error_of(of_two("[1,2,3]")), many);
        assert_eq!(
            (of_two("[1]").unwrap(), of_two("[1,null]").unwrap(), of_two("[1,2]").unwrap()),
            ((1, None), (1, None), (1, Some(2)))
        );

        let needless =
            ("Invalid parameters: No parameters were expected".to_owned(), Some(r#""Array([Number(1)])""#.to_owned()));
        assert_eq!(error_of(params("[1]").none()), needless);
        assert!(params("null").none().is_ok() && params("[]").none().is_ok());

        let of_one = |text| params(text).read::<(u64,)>(1..=1);
        assert_eq!(error_of(of_one("null")).0, "Invalid params: invalid type: null, expected a tuple of size 1.");
        assert_eq!(error_of(of_one("[]")).0, "Invalid params: invalid length 0, expected a tuple of size 1.");
        assert_eq!(error_of(of_one("[null]")).0, "Invalid params: invalid type: null, expected u64.");
    }

    #[test]
    fn long_and_broken_transactions_are_refused() {
        let base64 = Some(UiTransactionEncoding::Base64);
        let message_of = |text: &str, encoding| error_of(transaction(text, encoding)).0;
        assert!(message_of(&"1".repeat(1684), None).contains("1684 bytes (max: encoded/raw 1683/1232)"));
        assert!(message_of(&"A".repeat(1648), base64).contains("too large"));
        let unread = "failed to deserialize solana_transaction::versioned::VersionedTransaction: ";
        assert!(message_of("gQ==", base64).starts_with(unread));
        assert!(message_of("0", None).starts_with("invalid base58 encoding"));
        assert!(message_of("a", Some(UiTransactionEncoding::Json)).starts_with("unsupported encoding: json"));
    }
}
