//! The TLS configuration with which the load generator connects to a validator's TPU.

use {
    quinn::{ClientConfig, TransportConfig, crypto::rustls::QuicClientConfig},
    rustls::{
        DigitallySignedStruct, Error, SignatureScheme,
        client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime},
    },
    std::{sync::Arc, time::Duration},
};

/// Returns a TLS configuration with a certificate of the identity key `seed`, so that the TPU sees a staked client.
pub fn client(seed: &[u8]) -> ClientConfig {
    let pkcs8 =
        [&[0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20][..], seed]
            .concat();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pkcs8));
    let signing = rustls::crypto::ring::sign::any_eddsa_type(&PrivatePkcs8KeyDer::from(key.secret_der().to_vec()))
        .expect("an Ed25519 key");
    let spki = signing.public_key().expect("it has one");
    let public = &spki.as_ref()[spki.as_ref().len() - 32..];
    let mut certificate = hex(
        "3081f63081a9a00302010202080101010101010101300506032b657030163114301206035504030c0b536f6c616e61206e6f64653020170d3730303130313030303030305a180f34303936303130313030303030305a3000302a300506032b6570032100",
    );
    certificate.extend_from_slice(public);
    certificate.extend(hex(
        "a329302730170603551d110101ff040d300b82096c6f63616c686f7374300c0603551d130101ff04023000300506032b6570034100",
    ));
    certificate.extend([0xff; 64]);
    #[allow(deprecated, reason = "the nodes' key exchange is X25519, without the post-quantum part")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut tls = rustls::ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyNode(provider)))
        .with_client_auth_cert(vec![CertificateDer::from(certificate)], key)
        .expect("the key fits");
    tls.alpn_protocols = vec![b"solana-tpu".to_vec()];
    let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).expect("QUIC's ciphers")));
    let mut transport = TransportConfig::default();
    transport.keep_alive_interval(Some(Duration::from_secs(1)));
    config.transport_config(Arc::new(transport));
    config
}

fn hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex")).collect()
}

/// A verifier that accepts any certificate, because the benchmark itself has started the node on loopback.
#[derive(Debug)]
struct AnyNode(Arc<rustls::crypto::CryptoProvider>);

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.3 only".into()))
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signed, &self.0.signature_verification_algorithms)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
