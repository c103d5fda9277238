//! The errors of admin methods, as they go over the socket.

use {
    jsonrpsee::types::ErrorObjectOwned,
    serde::{Deserialize, Serialize},
    tandem_env::exit::Failure,
};

/// A refusal as it goes over the socket: exit status, reason, and remedy.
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

/// Agave answers a refusal with "invalid params"; ours carries the exit status in `data`.
pub(super) const REFUSED: i32 = -32602;
const INTERNAL: i32 = -32603;
