use {
    super::*,
    crate::{
        authority::{Authority, Leaf, Validity},
        certificate::check_client,
        options::EtcdOptions,
        tls::TlsFiles,
    },
    rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair},
    std::fs,
};

/// An X.509 version 1 certificate from `openssl x509 -req` without extensions, valid for a hundred years.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIIBHTCBxAIUPCimsC3Xe+iVAcS59vwzJBvkMFQwCgYIKoZIzj0EAwIwDTELMAkG
A1UEAwwCY2EwIBcNMjYxMjI0MDIzMjE1WhgPMjEyNjExMzAwMjMyMTVaMBQxEjAQ
BgNVBAMMCXZhbGlkYXRvcjBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABM4NSkkt
RH9d31L4NeiXkE94pFPNZMmAl/rDEWr3wqLcEmM/rEow7dPNzrG29So33ARcsZud
8W+VWR1u23nVS08wCgYIKoZIzj0EAwIDSAAwRQIgOQvNs/0YW6IZSU1ekk/kZX+1
srRQ1NjisE9dEpfKcEICIQD7p6gV4WtlSRw/swCDTq4B51X0lBm4oq7h+J05Sf4X
+g==
-----END CERTIFICATE-----
";
/// The private key of `VERSION_1`, which is used nowhere else.
const VERSION_1_KEY: &str = "-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg+MFvOb9Ssxo5HeYq
goo805WgUMvWXEug2ot4YyZvGuShRANCAATODUpJLUR/Xd9S+DXol5BPeKRTzWTJ
gJf6wxFq98Ki3BJjP6xKMO3Tzc6xtvUqN9wEXLGbnfFvlVkdbtt51UtP
-----END PRIVATE KEY-----
";

fn leaf() -> Leaf {
    Leaf { common_name: "validator".into(), names: vec![], server: false, valid: Validity::days(9) }
}

/// Returns a root certificate, an intermediate one, and a client certificate that the intermediate has signed.
fn chain() -> (String, String, crate::authority::IssuedCertificate) {
    let named = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let (root, root_key) = Authority::create("root", 9).unwrap();
    let issuer = Issuer::from_ca_cert_pem(&root.certificate, KeyPair::from_pem(&root_key).unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let between = named("between").signed_by(&key, &issuer).unwrap().pem();
    let client = Authority::load(between.clone(), &key.serialize_pem()).unwrap().issue(&leaf()).unwrap();
    (root.certificate, between, client)
}

#[test]
fn a_chain_is_put_in_order_and_what_it_lacks_is_named() {
    let folder = std::env::temp_dir().join(format!("tandem-chain-{}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    let (root, between, client) = chain();
    let path = |name: &str| folder.join(name);
    fs::write(path("ca.pem"), &root).unwrap();
    fs::write(path("key.pem"), format!("\u{feff}{}", client.key)).unwrap();
    let check = |pem: String| {
        fs::write(path("cert.pem"), pem).unwrap();
        check_client(&path("ca.pem"), &path("cert.pem"), &path("key.pem"))
    };
    assert_eq!(check(format!("{}{between}", client.certificate)), Ok(()));
    assert_eq!(check(format!("{between}{root}{}", client.certificate)), Ok(()), "the leaf last");
    let lacks = check(client.certificate.clone()).unwrap_err();
    assert!(lacks.contains("signed by CN=between") && lacks.contains("cat"), "{lacks}");
    fs::remove_dir_all(&folder).unwrap();
}

#[test]
fn what_cannot_be_used_is_named_with_the_line_that_fixes_it() {
    let client = Authority::create("root", 9).unwrap().0.issue(&leaf()).unwrap();
    let (cert, key) = (Path::new("cert.pem"), Path::new("key.pem"));
    let refused = |certificate: &[u8], secret: &[u8]| pair((cert, certificate), (key, secret)).unwrap_err().to_string();
    let der = CertificateDer::from_pem_slice(client.certificate.as_bytes()).unwrap();
    let secret = PrivateKeyDer::from_pem_slice(client.key.as_bytes()).unwrap();
    for (told, parts) in [
        (
            refused(VERSION_1.as_bytes(), VERSION_1_KEY.as_bytes()),
            ["cert.pem", "X.509 version 1", "extendedKeyUsage=clientAuth"],
        ),
        (refused(&der, client.key.as_bytes()), ["cert.pem", "PEM form", "openssl x509 -inform DER"]),
        (
            refused(client.certificate.as_bytes(), secret.secret_der()),
            ["key.pem", "DER form", "openssl pkey -inform DER"],
        ),
        (
            refused(
                client.certificate.as_bytes(),
                b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIH\n-----END ENCRYPTED PRIVATE KEY-----\n",
            ),
            ["key.pem", "passphrase", "openssl pkey -in key.pem"],
        ),
        (
            refused(client.certificate.as_bytes(), client.certificate.as_bytes()),
            ["key.pem", "no key", "--etcd-key-file"],
        ),
    ] {
        parts.iter().for_each(|part| assert!(told.contains(part), "{told}: {part}"));
    }
}

/// A CA file loads even if one of its certificates is unusable, as happens in a CA rotation or a system's CA bundle.
#[test]
fn one_bad_authority_does_not_stand_in_the_way_of_a_good_one() {
    let (good, _) = Authority::create("new", 9).unwrap();
    let server = good.issue(&leaf()).unwrap().certificate;
    let roots = |pem: &str| authorities(Path::new("ca.pem"), pem.as_bytes());
    assert_eq!(roots(&format!("{server}{}", good.certificate)).unwrap().len(), 2);
    assert!(roots("").is_err());

    let over = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_000_000_000);
    let valid = Validity { from: std::time::UNIX_EPOCH, until: over };
    let expired = good.issue(&Leaf { common_name: "old".into(), valid, ..leaf() }).unwrap().certificate;
    let path = std::env::temp_dir().join(format!("tandem-authorities-{}.pem", std::process::id()));
    let options = EtcdOptions { cacert_file: Some(path.clone()), ..EtcdOptions::new(vec![]) };
    let check = |pem: String| {
        fs::write(&path, pem).unwrap();
        TlsFiles::open(&options, Some("https://etcd:2379")).unwrap().unwrap().check()
    };
    let warnings = check(format!("{expired}{}", good.certificate)).unwrap();
    assert!(warnings.iter().any(|told| told.contains("CN=old expired")), "{warnings:?}");
    assert!(check(expired.clone()).unwrap_err().to_string().contains("CN=old expired"));
    fs::remove_file(&path).unwrap();
}
