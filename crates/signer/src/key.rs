//! Refers to keys without holding their secrets, and brings each key file to the signer that it belongs to.

use {
    crate::{
        client::SignerClient,
        keypair_file::read_key_text,
        keystore::{Keystore, lock},
        marker::ServiceKey,
        protocol::{Denial, Payload, Reply, Request},
    },
    rustix::process::{Resource, getrlimit},
    std::{
        collections::BTreeMap,
        io,
        path::{Path, PathBuf},
        sync::{Arc, Mutex, OnceLock, Weak},
    },
    tandem_env::exit::{Failure, Status},
    tandem_types::{Keypair, Pubkey, Signature},
};

/// A handle to a key in a signer. A key that this process has added is wiped with its last handle.
#[derive(Clone)]
pub struct Key(Arc<Handle>);

struct Handle {
    pubkey: Pubkey,
    signer: Arc<SignerClient>,
    is_in_service: bool,
    bls_public_key: OnceLock<[u8; 48]>,
}

/// The signers of one process: its own, and the services that hold its marked keys.
#[derive(Clone)]
pub struct Signers {
    pub own: Arc<SignerClient>,
    services: Arc<Mutex<BTreeMap<PathBuf, Weak<SignerClient>>>>,
    is_offline: bool,
}

impl Key {
    fn new(pubkey: Pubkey, signer: Arc<SignerClient>, is_in_service: bool) -> Self {
        Self(Arc::new(Handle { pubkey, signer, is_in_service, bls_public_key: OnceLock::new() }))
    }

    /// Adds a keypair to a keystore in this process.
    pub fn in_keystore(keystore: &Arc<Keystore>, keypair: Keypair) -> Self {
        Self::new(keystore.add(keypair), Arc::new(SignerClient::local(keystore.clone())), false)
    }

    /// Returns the key's address.
    pub fn pubkey(&self) -> Pubkey {
        self.0.pubkey
    }

    /// Returns the signer that is asked for this key's signatures.
    pub fn signer(&self) -> &SignerClient {
        &self.0.signer
    }

    /// Returns false while the operator has not sent the key to its service.
    pub fn is_loaded(&self) -> bool {
        !self.0.is_in_service || self.0.signer.had_key(&self.0.pubkey)
    }

    /// Returns the compressed public key of the derived BLS key. Only the first call asks the signer.
    pub fn bls_public_key(&self) -> Option<[u8; 48]> {
        self.0.bls_public_key.get().copied().or_else(|| {
            let key = self.ask(&Request::BlsPublicKey(self.0.pubkey)).ok()?;
            Some(*self.0.bls_public_key.get_or_init(|| key))
        })
    }

    /// Asks for one Ed25519 signature.
    pub fn sign_payload(&self, payload: Payload<'_>) -> Result<Signature, Denial> {
        self.sign_payload_as(payload)
    }

    /// Asks for a BLS signature or for several signatures, and converts the reply's bytes.
    pub fn sign_payload_as<T: TryFrom<Vec<u8>>>(&self, payload: Payload<'_>) -> Result<T, Denial> {
        self.ask(&Request::Sign(self.0.pubkey, payload))
    }

    fn ask<T: TryFrom<Vec<u8>>>(&self, request: &Request<'_>) -> Result<T, Denial> {
        let Reply::Bytes(bytes) = self.0.signer.call(request)? else { return Err(Denial::Malformed) };
        bytes.try_into().map_err(|_| Denial::Malformed)
    }
}

/// Keeps a keypair in this process, which suits throwaway keys, commands and tests.
impl From<Keypair> for Key {
    fn from(keypair: Keypair) -> Self {
        Self::in_keystore(&Arc::default(), keypair)
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if !self.is_in_service {
            let _a_lost_signer_has_no_keys = self.signer.call(&Request::ReleaseKey(self.pubkey));
        }
    }
}

impl Signers {
    fn new(own: SignerClient) -> Self {
        Self { own: Arc::new(own), services: Arc::default(), is_offline: false }
    }

    /// Keeps unmarked keys in this process.
    pub fn in_process() -> Self {
        Self::new(SignerClient::local(Arc::default()))
    }

    /// Starts no process and asks no service, which is enough to check a configuration.
    pub fn offline() -> Self {
        Self { is_offline: true, ..Self::in_process() }
    }

    /// Starts this program a second time, as the signer of unmarked keys.
    pub fn with_child() -> io::Result<Self> {
        // A validator runs with as few as 64 open files, and then has none to spare for the signer's sockets.
        if getrlimit(Resource::Nofile).maximum.is_some_and(|files| files < 128) {
            return Err(io::Error::other("`ulimit -n` is below 128"));
        }
        SignerClient::spawn(Path::new("/proc/self/exe")).map(Self::new)
    }

    /// Returns the key of a key file; `-` is standard input. The file's text is passed on unparsed, and wiped.
    pub fn load_file(&self, path: &Path) -> Result<Key, Failure> {
        if let Some(marked) = ServiceKey::of_file(path)? {
            return self.find(&marked);
        }
        let (name, text) = read_key_text(path).map_err(|error| Failure::caused(Status::Usage, &error))?;
        self.load_text(&name, &text)
    }

    /// Returns the key in a key file's text. A service that has it is preferred, because it remembers its signatures.
    pub fn load_text(&self, name: &str, text: &[u8]) -> Result<Key, Failure> {
        let added = Key::new(self.own.add_key(name, text)?, self.own.clone(), false);
        let service = self.all().into_iter().skip(1).find(|service| service.had_key(&added.pubkey()));
        Ok(service.map(|service| Key::new(added.pubkey(), service, true)).unwrap_or(added))
    }

    /// Returns a handle to a service's key, which need not be loaded yet.
    pub fn find(&self, key: &ServiceKey) -> Result<Key, Failure> {
        let known = lock(&self.services).get(&key.socket).and_then(Weak::upgrade);
        let known = known.or_else(|| self.is_offline.then(|| self.own.clone()));
        let service = known.map_or_else(|| SignerClient::connect(&key.socket).map(Arc::new), Ok)?;
        lock(&self.services).insert(key.socket.clone(), Arc::downgrade(&service));
        service.status().map_err(Failure::failed)?;
        Ok(Key::new(key.address, service, true))
    }

    /// Returns the own signer, and then each service of which a key is in use.
    pub fn all(&self) -> Vec<Arc<SignerClient>> {
        [self.own.clone()].into_iter().chain(lock(&self.services).values().filter_map(Weak::upgrade)).collect()
    }
}
