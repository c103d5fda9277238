//! Classifies a failed etcd write as not applied, refused, or possibly applied. Any doubtful error must count as
//! possibly applied, because callers rely on the other two classes to mean that etcd's data is unchanged.

use {
    crate::{certificate::Certificate, tls::TlsFiles},
    rustls::{AlertDescription, CertificateError, Error as TlsError},
    std::{error::Error, io, time::Duration},
    tonic::{Code, Status},
};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// This etcd member did not apply the request, so it may be sent to another member.
    NotDone(String),
    /// etcd rejected the request, and every other member would do so too.
    Refused(String),
    /// The request was not applied because its lease no longer exists.
    LeaseGone,
    /// The request may have been applied.
    Unknown(String),
}

/// The reason why no connection to an etcd member could be made. The request was therefore never sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectFailure {
    #[error("no TCP connection: {0}")]
    Tcp(#[source] io::Error),
    #[error("TLS: {0}")]
    Tls(#[source] io::Error),
    #[error("no answer within {}", human(.0))]
    Timeout(Duration),
    #[error("{0} is not a host name")]
    Name(String),
    #[error("the connection has ended")]
    Ended,
}

pub(crate) fn classify(error: &etcd_client::Error, tls: Option<&TlsFiles>) -> Failure {
    match error {
        etcd_client::Error::GRpcStatus(status) => classify_status(status, tls),
        // The client library reports these before it sends anything.
        etcd_client::Error::InvalidArgs(_) | etcd_client::Error::InvalidUri(_) => Failure::Refused(error.to_string()),
        _other => Failure::Unknown(error.to_string()),
    }
}

fn classify_status(status: &Status, tls: Option<&TlsFiles>) -> Failure {
    if let Some(failure) = connect_failure(status) {
        return Failure::NotDone(explain(failure, tls));
    }
    let text = status.message();
    let said = || if text.is_empty() { status.code().to_string() } else { text.to_owned() };
    match status.code() {
        // etcd returns these before it proposes the request (api/v3rpc/rpctypes/error.go, interceptor.go,
        // v3_server.go).
        Code::Unavailable if text == NO_LEADER || text == NOT_CAPABLE => Failure::NotDone(said()),
        Code::ResourceExhausted if text == TOO_MANY_REQUESTS => Failure::NotDone(said()),
        // etcd used the first code until 3.5, and uses the second since.
        Code::Unavailable | Code::FailedPrecondition if text == LEARNER => {
            Failure::NotDone(format!("{text}: when it has caught up, run `etcdctl member promote`"))
        }
        Code::NotFound if text == LEASE_NOT_FOUND => Failure::LeaseGone,
        // The transaction that crosses the quota is applied and still gets this error. Later ones are not applied (etcd
        // 3.4 and 3.5, server/etcdserver/apply_quota.go: applierV3.Txn first, then ErrNoSpace).
        Code::ResourceExhausted if text == NO_SPACE => Failure::Unknown(format!(
            "{text}: free space with `etcdctl compact` and `etcdctl defrag`, then `etcdctl alarm disarm`, or raise \
             --quota-backend-bytes"
        )),
        // The user is the certificate's common name. etcd returns the same error for an unknown user.
        Code::PermissionDenied if text.starts_with("etcdserver: ") => {
            let file = tls.and_then(TlsFiles::certificate);
            let name = file.and_then(|file| Certificate::read(file).ok()?.first()?.common_name.clone());
            let user = name.unwrap_or_else(|| "USER".to_owned());
            Failure::Refused(format!(
                "{text}: its user {user}, named by our certificate, is not there or may not write under /tandem/: etcdctl user add {user} \
                 --no-password; etcdctl role add tandem; etcdctl role grant-permission tandem --prefix=true readwrite /tandem/; etcdctl user \
                 grant-role {user} tandem"
            ))
        }
        Code::InvalidArgument
        | Code::Unauthenticated
        | Code::FailedPrecondition
        | Code::NotFound
        | Code::OutOfRange
        | Code::Unimplemented
            if text.starts_with("etcdserver: ") =>
        {
            Failure::Refused(said())
        }
        // After a timeout, or the loss of the leader, server or connection, the request may have been proposed.
        _unsure => Failure::Unknown(chain(status)),
    }
}

/// Returns whether connecting to etcd failed because of a TLS error, such as a bad certificate or server name.
pub(crate) fn is_tls_failure(error: &etcd_client::Error) -> bool {
    let etcd_client::Error::GRpcStatus(status) = error else { return false };
    match connect_failure(status) {
        Some(ConnectFailure::Tls(io)) => io.get_ref().is_some_and(|inner| inner.is::<TlsError>()),
        Some(ConnectFailure::Name(_)) => true,
        Some(ConnectFailure::Tcp(_) | ConnectFailure::Timeout(_) | ConnectFailure::Ended) | None => false,
    }
}

fn connect_failure(status: &Status) -> Option<&ConnectFailure> {
    let mut error: Option<&(dyn Error + 'static)> = status.source();
    while let Some(at) = error {
        if let Some(failure) = at.downcast_ref::<ConnectFailure>() {
            return Some(failure);
        }
        error = at.source();
    }
    None
}

/// Returns one line that tells an operator what is wrong with the connection and what to do.
pub(crate) fn explain(failure: &ConnectFailure, tls: Option<&TlsFiles>) -> String {
    let ConnectFailure::Tls(io) = failure else {
        return match failure {
            ConnectFailure::Tcp(_) => format!("{failure}: is etcd running there, and does a firewall let us through?"),
            ConnectFailure::Timeout(_) => {
                format!("{failure}: the member hangs, or a firewall drops our packets")
            }
            ConnectFailure::Tls(_) | ConnectFailure::Name(_) | ConnectFailure::Ended => failure.to_string(),
        };
    };
    let authority = tls.map_or_else(String::new, |tls| tls.authority().display().to_string());
    let certificate = tls
        .and_then(TlsFiles::certificate)
        .map_or_else(|| "no certificate".to_owned(), |path| path.display().to_string());
    match io.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>()) {
        Some(TlsError::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
            format!(
                "its certificate was not signed by {authority}: if an intermediate authority signed it, append that \
                 authority's certificate to the file of etcd's --cert-file; otherwise --etcd-cacert-file is not this \
                 cluster's"
            )
        }
        Some(TlsError::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        )) => format!(
            "etcd's certificate is signed with an unsupported algorithm, such as P-521 or SHA-1: issue it from an \
             authority with {SUPPORTED_KEYS}"
        ),
        // Some servers send the same alert when a client shows no certificate.
        Some(TlsError::AlertReceived(AlertDescription::HandshakeFailure))
            if tls.is_some_and(|tls| tls.certificate().is_some()) =>
        {
            format!(
                "it shares no TLS algorithm with this validator, which happens when etcd's own key is P-521: give \
                 etcd's --key-file {SUPPORTED_KEYS}, and check its --cipher-suites"
            )
        }
        Some(TlsError::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. })) => {
            format!("its certificate has expired ({io}): renew the certificate of that etcd member")
        }
        Some(TlsError::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => format!("{io}: name one of the certificate's names with --etcd-domain-name"),
        Some(TlsError::AlertReceived(alert)) => format!(
            "it refused our certificate ({alert:?}; we showed {certificate}): give a certificate that its \
             --trusted-ca-file signed, for client authentication and not expired, with --etcd-cert-file and \
             --etcd-key-file, and append any intermediate certificates to it"
        ),
        Some(TlsError::InvalidMessage(_)) => {
            format!("{io}: it does not speak TLS there; is it http:// instead of https://?")
        }
        Some(_) | None => format!("TLS: {io}"),
    }
}

fn chain(status: &Status) -> String {
    let mut text = format!("{}: {}", status.code(), status.message());
    let mut error = status.source();
    while let Some(at) = error {
        let more = at.to_string();
        if !text.contains(&more) {
            text.push_str(": ");
            text.push_str(&more);
        }
        error = at.source();
    }
    text
}

fn human(span: &Duration) -> String {
    format!("{} ms", span.as_millis())
}

const SUPPORTED_KEYS: &str = "an RSA, P-256, P-384 or Ed25519 key";
pub(crate) const NO_LEADER: &str = "etcdserver: no leader";
const NOT_CAPABLE: &str = "etcdserver: not capable";
const LEARNER: &str = "etcdserver: rpc not supported for learner";
const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";

#[cfg(test)]
mod tests {
    use super::*;

    fn of(code: Code, text: &str) -> Failure {
        classify(&etcd_client::Error::GRpcStatus(Status::new(code, text)), None)
    }

    #[test]
    fn what_may_have_been_proposed_is_unknown() {
        for (code, text) in [
            (Code::Unavailable, "etcdserver: request timed out"),
            (Code::Unavailable, "etcdserver: request timed out, possibly due to previous leader failure"),
            (Code::Unavailable, "etcdserver: request timed out, possibly due to connection lost"),
            (Code::Unavailable, "etcdserver: server stopped"),
            (Code::Unavailable, "etcdserver: leader changed"),
            (Code::DeadlineExceeded, ""),
            (Code::Cancelled, ""),
            (Code::Unknown, "transport error"),
            (Code::Internal, "h2 protocol error"),
            (Code::Unavailable, "something a later etcd says"),
        ] {
            assert!(matches!(of(code, text), Failure::Unknown(_)), "{code:?} {text}");
        }
    }

    #[test]
    fn the_write_that_crosses_the_quota_may_have_happened() {
        let Failure::Unknown(text) = of(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded") else {
            panic!("etcd applies it, and then says that there is no space");
        };
        assert!(text.contains("etcdctl"), "{text}");
    }

    #[test]
    fn what_was_surely_not_proposed_may_go_to_another_member() {
        assert!(matches!(of(Code::Unavailable, "etcdserver: no leader"), Failure::NotDone(_)));
        assert!(matches!(of(Code::ResourceExhausted, "etcdserver: too many requests"), Failure::NotDone(_)));
        assert!(matches!(of(Code::FailedPrecondition, LEARNER), Failure::NotDone(_)));
        let refused = Status::from_error(Box::new(tonic::ConnectError(Box::new(ConnectFailure::Tcp(
            std::io::Error::from(std::io::ErrorKind::ConnectionRefused),
        )))));
        let failure = classify(&etcd_client::Error::GRpcStatus(refused), None);
        assert!(matches!(&failure, Failure::NotDone(text) if text.contains("refused")), "{failure:?}");
    }

    #[test]
    fn what_the_store_judged_is_refused() {
        assert!(matches!(of(Code::InvalidArgument, "etcdserver: request is too large"), Failure::Refused(_)));
        assert!(matches!(of(Code::PermissionDenied, "etcdserver: permission denied"), Failure::Refused(_)));
        assert_eq!(of(Code::NotFound, "etcdserver: requested lease not found"), Failure::LeaseGone);
    }
}
