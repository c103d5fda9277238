//! Reads certificates and keys from PEM files, orders the chain, and explains common mistakes.

use {
    rustls::{RootCertStore, crypto::ring::sign::any_supported_type},
    rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    std::path::{Path, PathBuf},
    x509_parser::prelude::{FromDer, X509Certificate, X509Version},
};

/// An unusable certificate or key file, with the reason and the remedy.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}: {reason}: {remedy}", path.display())]
pub struct FileError {
    pub path: PathBuf,
    pub reason: String,
    pub remedy: String,
}

pub(crate) type Content<'a> = (&'a Path, &'a [u8]);

pub(crate) fn read_one(path: &Path, flag: &str) -> Result<Vec<u8>, FileError> {
    let content =
        tandem_env::limits::read_file(path, tandem_env::limits::TEXT_BYTES_MAX).map_err(|error| FileError {
            path: path.to_owned(),
            reason: format!("cannot be read ({error})"),
            remedy: format!("check the path given with {flag}, and that this user may read the file"),
        })?;
    // Windows editors put a byte order mark before the text.
    Ok(content.strip_prefix(b"\xef\xbb\xbf").map(<[u8]>::to_vec).unwrap_or(content))
}

/// Parses the trusted CA certificates of a PEM file. It skips unusable ones, and fails only if none is usable.
pub(crate) fn authorities(path: &Path, pem: &[u8]) -> Result<RootCertStore, FileError> {
    let mut roots = RootCertStore::empty();
    let mut refused = None;
    for certificate in certificates(path, pem, "--etcd-cacert-file")? {
        refused = refused.or(roots.add(certificate).err());
    }
    match refused.filter(|_| roots.is_empty()) {
        None => Ok(roots),
        Some(error) => Err(FileError {
            path: path.to_owned(),
            reason: format!("holds a certificate that cannot be an authority ({error})"),
            remedy: "give the authority's certificate, not the server's".to_owned(),
        }),
    }
}

pub(crate) fn certificates(path: &Path, pem: &[u8], flag: &str) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let wrong = |reason: String| FileError {
        path: path.to_owned(),
        reason,
        remedy: match is_der(pem) {
            true => format!("convert it: openssl x509 -inform DER -in {} -out NEW.pem", path.display()),
            false => format!("give a PEM file (-----BEGIN CERTIFICATE-----) with {flag}"),
        },
    };
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match found {
        Ok(found) if found.is_empty() => Err(wrong("holds no certificate in PEM form".to_owned())),
        Ok(found) => Ok(found),
        Err(error) => Err(wrong(format!("is not valid PEM ({error})"))),
    }
}

/// Parses a client's certificate chain and key. It orders the chain from the leaf up, whatever the file's order is.
pub(crate) fn pair(
    certificate: Content<'_>,
    key: Content<'_>,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), FileError> {
    let mut rest = certificates(certificate.0, certificate.1, "--etcd-cert-file")?;
    let secret = private_key(key)?;
    let signer = any_supported_type(&secret).map_err(|error| FileError {
        path: key.0.to_owned(),
        reason: format!("is a key of a kind that is not supported ({error})"),
        remedy: "use an RSA key of 2048 bits or more, or one on P-256, P-384 or Ed25519".to_owned(),
    })?;
    let public = signer.public_key();
    let is_leaf = |der: &CertificateDer<'_>| {
        let found = X509Certificate::from_der(der).ok();
        public.as_ref().zip(found).is_some_and(|(public, (_, found))| found.public_key().raw == public.as_ref())
    };
    // If no certificate matches the key, the first one is used, and rustls reports the mismatch.
    let mut chain = vec![rest.remove(rest.iter().position(is_leaf).unwrap_or(0))];
    if let Some((_, leaf)) =
        X509Certificate::from_der(&chain[0]).ok().filter(|(_, leaf)| leaf.version() == X509Version::V1)
    {
        return Err(FileError {
            path: certificate.0.to_owned(),
            reason: format!(
                "the certificate of {} is of X.509 version 1, which cannot state a key usage",
                leaf.subject()
            ),
            remedy: "issue it again with an extension: openssl x509 -req … -extfile FILE, where FILE has the line \
                     extendedKeyUsage=clientAuth"
                .to_owned(),
        });
    }
    while let Some(next) = rest.iter().position(|other| has_signed(other, chain.last())) {
        chain.push(rest.remove(next));
    }
    Ok((chain, secret))
}

pub(crate) fn does_not_fit(certificate: &Path, key: &Path, error: &rustls::Error) -> FileError {
    FileError {
        path: key.to_owned(),
        reason: format!("does not fit the certificate {} ({error})", certificate.display()),
        remedy: "name the certificate and the key that were issued together".to_owned(),
    }
}

/// Returns whether `certificate` names `issuer` as its issuer. The signature is not checked.
fn has_signed(issuer: &CertificateDer<'_>, certificate: Option<&CertificateDer<'_>>) -> bool {
    let issuer = X509Certificate::from_der(issuer).ok();
    let certificate = certificate.and_then(|der| X509Certificate::from_der(der).ok());
    issuer.zip(certificate).is_some_and(|((_, issuer), (_, certificate))| {
        issuer.subject().as_raw() == certificate.issuer().as_raw() && certificate.subject() != certificate.issuer()
    })
}

fn private_key((path, pem): Content<'_>) -> Result<PrivateKeyDer<'static>, FileError> {
    let text = String::from_utf8_lossy(pem);
    let (reason, remedy) = match PrivateKeyDer::from_pem_slice(pem) {
        Ok(key) => return Ok(key),
        Err(_) if text.contains("ENCRYPTED") => (
            "is protected by a passphrase, which the validator cannot ask for".to_owned(),
            format!("write it without one: openssl pkey -in {} -out NEW.pem && chmod 600 NEW.pem", path.display()),
        ),
        Err(_) if is_der(pem) => (
            "is in DER form".to_owned(),
            format!("convert it: openssl pkey -inform DER -in {} -out NEW.pem && chmod 600 NEW.pem", path.display()),
        ),
        Err(_) if text.contains("BEGIN CERTIFICATE") => (
            "holds a certificate, and no key".to_owned(),
            "name the key of the client certificate with --etcd-key-file".to_owned(),
        ),
        Err(error) => (
            format!("holds no private key in PEM form ({error})"),
            "name the key of the client certificate with --etcd-key-file".to_owned(),
        ),
    };
    Err(FileError { path: path.to_owned(), reason, remedy })
}

/// Returns whether a file looks like a binary DER certificate or key: it starts with a sequence of over 127 bytes.
fn is_der(content: &[u8]) -> bool {
    matches!(content, [0x30, 0x81..=0x84, ..])
}

#[cfg(test)]
mod tests;
