//! Parses and checks RPC parameters. The error texts are agave's, which come from jsonrpc-derive and rpc.rs.

use {
    crate::{
        context::{Context, PinnedBank},
        error::{Error, Reply, invalid, min_context_slot, too_many_params},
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
    /// Parses `count` parameters into a tuple. Optional ones must be `Option`s, and an omitted one is read as `null`.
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
            return Err(too_many_params(&expected, format!("Got: {}", given.len())));
        }
        given.resize(most, Value::Null);
        read(Value::Array(given))
    }

    /// Parses the parameters of a method that takes a single optional one.
    pub fn optional<T: DeserializeOwned>(self) -> Reply<Option<T>> {
        self.read(0..=1).map(|(only,)| only)
    }

    /// Fails if the call has any parameter.
    pub fn none(self) -> Reply<()> {
        match self {
            Self::None => Ok(()),
            Self::Array(given) if given.is_empty() => Ok(()),
            given @ (Self::Array(_) | Self::Map(_)) => Err(too_many_params("No parameters were expected", given)),
        }
    }
}

fn read<T: DeserializeOwned>(given: Value) -> Reply<T> {
    serde_json::from_value(given).map_err(|error| invalid(format!("Invalid params: {error}.")))
}

/// Parses a public key, a signature or a hash from a parameter.
pub fn parse<T: FromStr<Err: std::fmt::Debug>>(text: &str) -> Reply<T> {
    text.parse().map_err(|error| invalid(format!("Invalid param: {error:?}")))
}

/// Returns the bank of a commitment level. Fails if its slot is below `min`, the request's `minContextSlot`.
pub fn bank(context: &Context, commitment: Option<CommitmentConfig>, min: Option<Slot>) -> Reply<PinnedBank> {
    let bank = context.bank(commitment);
    match min {
        Some(min) if bank.slot() < min => Err(min_context_slot(bank.slot())),
        Some(_) | None => Ok(bank),
    }
}

/// Returns the bank that a request's `commitment` and `minContextSlot` select.
pub fn bank_of(context: &Context, config: Option<RpcContextConfig>) -> Reply<PinnedBank> {
    let config = config.unwrap_or_default();
    bank(context, config.commitment, config.min_context_slot)
}

/// The `apiVersion` in RPC responses: the agave release that we follow, rather than the linked crate's own version.
static API_VERSION: LazyLock<RpcApiVersion> =
    LazyLock::new(|| serde_json::from_value(AGAVE_RELEASE.into()).expect("invariant: a release has three numbers"));

/// Wraps a value in an RPC response with the bank's slot as its context.
pub fn with_context<T>(bank: &Bank, value: T) -> Response<T> {
    Response { context: RpcResponseContext { slot: bank.slot(), api_version: Some(API_VERSION.clone()) }, value }
}

/// Returns the commitment or its default, and refuses `processed` (rpc.rs: check_is_at_least_confirmed).
pub fn at_least_confirmed(commitment: Option<CommitmentConfig>) -> Reply<CommitmentConfig> {
    let commitment = commitment.unwrap_or_default();
    if commitment.is_at_least_confirmed() {
        Ok(commitment)
    } else {
        Err(invalid("Method does not support commitment below `confirmed`"))
    }
}

/// Rejects the base58 encoding if the request's `maxSupportedTransactionVersion` is 1 or more, because such
/// transactions can be too long for it (rpc.rs: validate_max_supported_transaction_version_for_encoding).
pub fn check_encoding(encoding: UiTransactionEncoding, version_max: Option<u8>) -> Reply<()> {
    let is_base58 = matches!(encoding, UiTransactionEncoding::Binary | UiTransactionEncoding::Base58);
    if is_base58 && version_max.is_some_and(|version| version >= 1) {
        return Err(invalid("base58 encoding is not supported with maxSupportedTransactionVersion >= 1"));
    }
    Ok(())
}

/// Decodes a transaction from base58 (the default) or base64, and returns it with its wire bytes.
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

/// Decodes a transaction message from base64.
pub fn message(text: &str) -> Reply<VersionedMessage> {
    let what = type_name::<VersionedMessage>();
    let bytes = decode(text, TransactionBinaryEncoding::Base64, what)?;
    wincode::deserialize(&bytes).map_err(|error| undecodable(what, error))
}

fn undecodable(what: &str, error: impl Display) -> Error {
    invalid(format!("failed to deserialize {what}: {error}"))
}

/// Decodes base58 or base64 within the size limits. `what` is the type name that agave's errors show.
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
    // The length is checked first, because decoding base58 takes quadratic time.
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

/// The longest base58 text of a packet of 1232 bytes (rpc.rs: MAX_BASE58_SIZE).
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
