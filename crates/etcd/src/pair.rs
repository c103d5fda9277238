//! Configures mutual TLS between the two machines of a failover pair, with their etcd client certificates. Each accepts
//! any client certificate from their CA. Host names are not checked, because such a certificate may list none.

use {
    crate::{
        EtcdOptions,
        pem::{self, FileError, authorities, does_not_fit, read_one},
    },
    rustls::{
        ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
        client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        crypto::ring,
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime},
        server::{WebPkiClientVerifier, danger::ClientCertVerifier},
        version::TLS13,
    },
    std::{path::PathBuf, sync::Arc},
};

/// The paths of the TLS files. They are read for each connection, as certificates are renewed while a validator runs.
#[derive(Clone, Debug)]
pub struct PairTls {
    authority: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

struct Contents {
    verifier: Arc<dyn ClientCertVerifier>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl PairTls {
    /// Takes the CA, certificate and key paths from the etcd options. Returns `None` if one is not set.
    pub fn of(options: &EtcdOptions) -> Option<Self> {
        let EtcdOptions { cacert_file, cert_file, key_file, .. } = options;
        Some(Self { authority: cacert_file.clone()?, certificate: cert_file.clone()?, key: key_file.clone()? })
    }

    /// Returns the TLS configuration for accepting connections from the other machine.
    pub fn server(&self) -> Result<Arc<ServerConfig>, FileError> {
        let Contents { verifier, chain, key } = self.read()?;
        let builder = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_protocol_versions(&[&TLS13])
            .expect("invariant: ring speaks TLS 1.3");
        let config = builder.with_client_cert_verifier(verifier).with_single_cert(chain, key);
        config.map(Arc::new).map_err(|error| self.no_pair(&error))
    }

    /// Returns the TLS configuration for connecting to the other machine.
    pub fn client(&self) -> Result<Arc<ClientConfig>, FileError> {
        let Contents { verifier, chain, key } = self.read()?;
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_protocol_versions(&[&TLS13])
            .expect("invariant: ring speaks TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(PeerVerifier(verifier)));
        builder.with_client_auth_cert(chain, key).map(Arc::new).map_err(|error| self.no_pair(&error))
    }

    fn read(&self) -> Result<Contents, FileError> {
        let [authority, certificate, key] = [
            (&self.authority, "--etcd-cacert-file"),
            (&self.certificate, "--etcd-cert-file"),
            (&self.key, "--etcd-key-file"),
        ]
        .map(|(path, flag)| read_one(path, flag));
        let roots = Arc::new(authorities(&self.authority, &authority?)?);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::new(ring::default_provider())).build();
        let verifier = verifier.map_err(|error| FileError {
            path: self.authority.clone(),
            reason: error.to_string(),
            remedy: "give the authority's certificate with --etcd-cacert-file".to_owned(),
        })?;
        let (chain, key) = pem::pair((&self.certificate, &certificate?), (&self.key, &key?))?;
        Ok(Contents { verifier, chain, key })
    }

    fn no_pair(&self, error: &Error) -> FileError {
        does_not_fit(&self.certificate, &self.key, error)
    }
}

/// Verifies the failover peer's certificate as a client certificate, because it serves TLS with its etcd client one.
#[derive(Debug)]
struct PeerVerifier(Arc<dyn ClientCertVerifier>);

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.verify_client_cert(end_entity, intermediates, now).map(|_verified| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
