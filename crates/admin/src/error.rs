//! The errors of admin methods, as they go over the socket.

use {
    jsonrpsee::types::ErrorObjectOwned,
    serde::{Deserialize, Serialize},
    tandem_env::exit::Failure,
};

/// The wire format of a refused admin request: the command's exit status, the reason and the remedy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AdminError {
    pub status: u8,
    pub reason: String,
    pub remedy: Option<String>,
}

pub(super) type Reply<T> = Result<T, ErrorObjectOwned>;

impl From<AdminError> for ErrorObjectOwned {
    fn from(refusal: AdminError) -> Self {
        let message = match &refusal.remedy {
            Some(remedy) => format!("{} — {remedy}", refusal.reason),
            None => refusal.reason.clone(),
        };
        ErrorObjectOwned::owned(REFUSED, message, Some(refusal))
    }
}

pub(crate) fn refusal_of(failure: Failure) -> AdminError {
    AdminError { status: failure.status as u8, reason: failure.what, remedy: failure.remedy }
}

pub(super) fn stopping() -> ErrorObjectOwned {
    ErrorObjectOwned::owned(INTERNAL, "the validator is stopping", None::<()>)
}

/// The JSON-RPC error code of a refused admin request: "invalid params", as in agave.
pub(super) const REFUSED: i32 = -32602;
const INTERNAL: i32 = -32603;
