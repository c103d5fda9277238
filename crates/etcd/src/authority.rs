//! Creates a certificate authority and issues TLS certificates for etcd, for `validator certs` and local clusters.

use {
    rcgen::{
        BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
        KeyUsagePurpose,
    },
    rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer, pem::PemObject},
    std::{
        error::Error,
        fmt,
        time::{Duration, SystemTime},
    },
};

pub struct Authority {
    pub certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

/// The contents of a certificate to issue.
pub struct Leaf {
    pub common_name: String,
    /// The host names and IP addresses that the certificate is valid for.
    pub names: Vec<String>,
    /// Whether the certificate is for a server. It also allows client use, as etcd members connect to each other.
    pub server: bool,
    pub valid: Validity,
}

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    pub from: SystemTime,
    pub until: SystemTime,
}

impl Validity {
    /// Returns a period that ends after `span`. It starts an hour ago, in case a machine's clock is behind.
    pub fn lasting(span: Duration) -> Self {
        let now = SystemTime::now();
        Self { from: now - Duration::from_secs(3_600), until: now + span }
    }

    /// Returns a period that starts an hour ago and ends in `days` days.
    pub fn days(days: u32) -> Self {
        Self::lasting(Duration::from_secs(u64::from(days) * 24 * 3_600))
    }

    fn set(self, params: &mut CertificateParams) {
        params.not_before = self.from.into();
        params.not_after = self.until.into();
    }
}

/// A certificate and its key, both PEM.
pub struct IssuedCertificate {
    pub certificate: String,
    pub key: String,
}

#[derive(Debug)]
pub struct PkiError(Box<dyn Error>);

impl Authority {
    /// Creates a self-signed authority, and returns it with its private key in PEM.
    pub fn create(common_name: &str, days: u32) -> Result<(Self, String), PkiError> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = name(common_name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages =
            vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
        Validity::days(days).set(&mut params);
        let certificate = params.self_signed(&key)?.pem();
        let key_pem = key.serialize_pem();
        Ok((Self { certificate, issuer: Issuer::new(params, key) }, key_pem))
    }

    /// Loads an authority from its certificate and private key, both in PEM.
    pub fn load(certificate: String, key: &str) -> Result<Self, PkiError> {
        let issuer = Issuer::from_ca_cert_pem(&certificate, key_pair(key)?)?;
        Ok(Self { certificate, issuer })
    }

    /// Generates a key and signs a certificate for it.
    pub fn issue(&self, leaf: &Leaf) -> Result<IssuedCertificate, PkiError> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(leaf.names.clone())?;
        params.distinguished_name = name(&leaf.common_name);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match leaf.server {
            true => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
            false => vec![ExtendedKeyUsagePurpose::ClientAuth],
        };
        leaf.valid.set(&mut params);
        Ok(IssuedCertificate { certificate: params.signed_by(&key, &self.issuer)?.pem(), key: key.serialize_pem() })
    }
}

/// Parses a private key in any form that openssl or cfssl writes: PKCS #1, SEC1 or PKCS #8.
fn key_pair(pem: &str) -> Result<KeyPair, PkiError> {
    let wrapped = match PrivateKeyDer::from_pem_slice(pem.as_bytes()) {
        Ok(PrivateKeyDer::Pkcs1(key)) => vec![pkcs8(RSA, key.secret_pkcs1_der())],
        // A SEC1 key need not name its curve, so both curves are tried.
        Ok(PrivateKeyDer::Sec1(key)) => [P256, P384].map(|curve| pkcs8(curve, key.secret_sec1_der())).to_vec(),
        Ok(_) | Err(_) => return Ok(KeyPair::from_pem(pem)?),
    };
    let pairs = wrapped.into_iter().map(|der| KeyPair::try_from(&PrivatePkcs8KeyDer::from(der)));
    Ok(pairs.reduce(Result::or).unwrap_or(Err(rcgen::Error::CouldNotParseKeyPair))?)
}

/// Wraps a key in PKCS #8 (RFC 5208): version 0, the algorithm, and the key's own encoding.
fn pkcs8(algorithm: &[u8], key: &[u8]) -> Vec<u8> {
    der(0x30, &[&[0x02, 0x01, 0x00][..], &der(0x30, algorithm), &der(0x04, key)].concat())
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[length.iter().take_while(|byte| **byte == 0).count()..];
    let head = match length {
        [] => vec![tag, 0],
        [short @ ..=0x7f] => vec![tag, *short],
        _long => [&[tag, 0x80 | length.len() as u8][..], length].concat(),
    };
    [&head, content].concat()
}

/// The DER algorithm identifier rsaEncryption, with null parameters.
const RSA: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01, 0x05, 0x00];
/// The DER algorithm identifier ecPublicKey, followed by the curve.
const P256: &[u8] =
    &[0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
const P384: &[u8] = &[0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22];

fn name(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

impl From<rcgen::Error> for PkiError {
    fn from(error: rcgen::Error) -> Self {
        Self(error.into())
    }
}

impl fmt::Display for PkiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for PkiError {}

#[cfg(test)]
mod tests {
    use {super::*, std::process::Command};

    /// A CA with an RSA or EC key from openssl can issue certificates. That covers cfssl, whose formats are the same.
    #[test]
    fn an_authority_of_openssl_or_cfssl_signs() {
        for (made, form) in [
            ("genrsa -traditional 2048", "BEGIN RSA"),
            ("ecparam -name prime256v1 -genkey -noout", "BEGIN EC"),
            ("ecparam -name secp384r1 -genkey -noout", "BEGIN EC"),
        ] {
            let output = Command::new("openssl").args(made.split(' ')).output().expect("openssl is installed");
            let key = &String::from_utf8(output.stdout).unwrap();
            assert!(key.contains(form), "{made}");
            let pair = key_pair(key).unwrap();
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let authority = Authority::load(params.self_signed(&pair).unwrap().pem(), key).unwrap();
            let leaf = Leaf { common_name: "a".into(), names: vec![], server: false, valid: Validity::days(1) };
            assert!(authority.issue(&leaf).is_ok());
        }
        assert!(key_pair("no key").is_err());
    }
}
