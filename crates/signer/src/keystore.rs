//! Holds the secret keys, and decides on each request. The signer and the simulator both run this code.

use {
    crate::{
        keypair_file::read_keypair,
        memory::{Series, SlotMemory},
        messages::{crank_message, engine_login_text, tower_vote_message},
        protocol::{Denial, Payload, Reply, Request, SignerStatus, TipRule},
        sandbox,
    },
    std::{
        collections::BTreeMap,
        sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock},
    },
    tandem_bls::{BlsSecretKey, HashedVote, Vote, VoteHistory},
    tandem_fence::{history::check::check_safety, tower::check::well_formed},
    tandem_tips::{Crank, CrankOrder, TipConfig, TipPrograms},
    tandem_types::{Hash, Keypair, Pubkey, Signer},
    tandem_wire::tower_file::SavedTower,
};

/// The secret keys, and the memory of their signatures. That memory outlives a key's removal.
#[derive(Default)]
pub struct Keystore {
    /// Each key, with the number of times that it was added and not released.
    keys: RwLock<BTreeMap<Pubkey, (Arc<Secret>, u64)>>,
    votes: SlotMemory<Vec<Vote>>,
    /// The bank hash and block id of each Tower vote.
    tower_votes: SlotMemory<Option<(Hash, Hash)>>,
    /// The lowest FEC set index of each slot that may still be signed.
    next_sets: SlotMemory<u32>,
    prepared: Mutex<BTreeMap<(Vote, u16), HashedVote>>,
    /// The rule for tip cranks with its derived addresses. The outer `None` means that nobody has set one yet.
    tips: Mutex<Option<Option<(TipRule, TipPrograms)>>>,
    refusals: Mutex<(u64, Option<Denial>)>,
    /// The protections that the sandbox lacks, or `None` if this keystore is not in a signer process.
    missing: Option<Vec<String>>,
    leaves_votes_blank: bool,
}

/// A keypair and the BLS key that is derived from it. Both are wiped when they are dropped.
struct Secret {
    keypair: Keypair,
    bls: OnceLock<Option<BlsSecretKey>>,
}

/// The kind of client on a connection, which decides what it may ask for besides signatures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caller {
    /// A service's validator may change nothing.
    Validator,
    /// The validator that has started this signer may add and release keys, and set the tip rule once.
    Parent,
    Operator,
}

impl Keystore {
    /// Creates the simulator's keystore, which makes all checks but returns zeros in place of costly BLS signatures.
    pub fn with_blank_votes() -> Self {
        Self { leaves_votes_blank: true, ..Self::default() }
    }

    /// Confines this process for good, and creates its keystore. No other thread may run yet.
    pub(crate) fn sandboxed() -> Self {
        Self { missing: Some(sandbox::enter()), ..Self::default() }
    }

    /// Carries out a request, or counts its refusal.
    pub fn answer(&self, caller: Caller, request: &Request<'_>) -> Reply {
        self.carry_out(caller, request).unwrap_or_else(|denial| self.deny(denial))
    }

    pub(crate) fn deny(&self, denial: Denial) -> Reply {
        // Neither a key that the operator has yet to send nor an engine's challenge is a fault of the validator.
        if !matches!(denial, Denial::NoKey(_) | Denial::Challenge { .. }) {
            let mut refusals = lock(&self.refusals);
            *refusals = (refusals.0 + 1, Some(denial));
        }
        Reply::Denied(denial)
    }

    pub(crate) fn add(&self, keypair: Keypair) -> Pubkey {
        let (pubkey, mut keys) = (keypair.pubkey(), self.keys.write().unwrap_or_else(PoisonError::into_inner));
        let (secret, uses) =
            keys.entry(pubkey).or_insert_with(|| (Arc::new(Secret { keypair, bls: OnceLock::new() }), 0));
        *uses += 1;
        if self.missing.is_some() {
            sandbox::lock_memory::<Secret>(secret);
        }
        pubkey
    }

    fn carry_out(&self, caller: Caller, request: &Request<'_>) -> Result<Reply, Denial> {
        match request {
            Request::Status => return Ok(Reply::Status(self.status())),
            Request::Sign(key, payload) => return self.sign(*key, payload).map(Reply::Bytes),
            Request::BlsPublicKey(key) => return Ok(Reply::Bytes(self.secret(key)?.bls()?.public_key().into())),
            Request::PrepareVotes { votes, shred_version } => {
                let votes = votes.iter().take(if self.leaves_votes_blank { 0 } else { PREPARED_MAX });
                *lock(&self.prepared) =
                    votes.map(|vote| ((*vote, *shred_version), HashedVote::new(*vote, *shred_version))).collect();
            }
            _ if caller == Caller::Validator => return Err(Denial::Forbidden),
            Request::AddKey { name, text } => {
                require(self.status().keys.len() < KEYS_MAX, Denial::Full)?;
                let added = read_keypair(&mut &**text, name).map(|keypair| self.add(keypair));
                return Ok(Reply::Added(added.map_err(|error| error.to_string())));
            }
            Request::ReleaseKey(key) => {
                self.keys.write().unwrap_or_else(PoisonError::into_inner).retain(|held, (_, uses)| {
                    *uses -= u64::from(held == key);
                    *uses > 0
                })
            }
            Request::SetTips(rule) => {
                let mut tips = lock(&self.tips);
                require(tips.is_none() || caller == Caller::Operator, Denial::Forbidden)?;
                *tips = Some(rule.map(|rule| (rule, TipPrograms::new(rule.config))));
            }
        }
        Ok(Reply::Done)
    }

    fn sign(&self, key: Pubkey, payload: &Payload<'_>) -> Result<Vec<u8>, Denial> {
        let secret = self.secret(&key)?;
        let sign = |bytes: &[u8]| secret.keypair.sign_message(bytes).as_ref().to_vec();
        let sign_if = |fits: bool, bytes: &[u8]| require(fits, Denial::Malformed).map(|()| sign(bytes));
        let series = |shred_version, vote_account| Series { key, shred_version, vote_account };
        match *payload {
            Payload::Vote { vote, shred_version } => self.sign_vote(&secret, series(shred_version, None), vote),
            Payload::TowerVote { ref decision, voter, shred_version } => {
                let (slot, tower, block) = (decision.slot, &decision.tower, (decision.hash, decision.block_id));
                require(well_formed(tower).is_ok() && tower.last_slot() == Some(slot), Denial::Malformed)?;
                self.tower_votes.admit(series(shred_version, Some(decision.vote_account)), slot, |voted| {
                    require(*voted.get_or_insert(block) == block, Denial::Conflict(slot))
                })?;
                Ok(sign(&tower_vote_message(decision, &voter).serialize()))
            }
            Payload::FecSet { slot, set, root, shred_version } => {
                self.next_sets.admit(series(shred_version, None), slot, |next| {
                    require(set >= *next, Denial::SetSignedBefore { slot, set, next: *next })?;
                    set.checked_add(1).map(|after| *next = after).ok_or(Denial::Malformed)
                })?;
                Ok(sign(root.as_ref()))
            }
            Payload::TipCrank { ref order, blockhash } => {
                Ok(sign(&crank_message(&self.crank(order)?, &key, &blockhash).serialize()))
            }
            // Both files begin with the key. In a transaction those bytes would fix the fee payer or the blockhash.
            Payload::TowerFile(data) => {
                sign_if(SavedTower::decode_data(data, true).is_ok_and(|tower| tower.node_pubkey == key), data)
            }
            Payload::VoteHistoryFile(data) => sign_if(VoteHistory::node_of_data(data) == Some(key), data),
            Payload::Node(ref all) => all.iter().try_fold(Vec::new(), |mut signatures, payload| {
                signatures.extend(sign(&payload.signed_bytes().map_err(|_| Denial::Malformed)?));
                Ok(signatures)
            }),
            Payload::Handshake(content) => sign_if(is_handshake(content), content),
            Payload::EngineLogin(challenge) => Ok(sign(&login(engine_login_text(&key, challenge), challenge)?)),
            // Read as a transaction's header, the first byte of BAM's prefix asks for 88 signers.
            Payload::BamLogin(challenge) => {
                Ok(sign(&login(format!("X_OFF_CHAIN_JITO_BAM_V1\0{challenge}"), challenge)?))
            }
        }
    }

    fn sign_vote(&self, secret: &Secret, series: Series, vote: Vote) -> Result<Vec<u8>, Denial> {
        // The other machine may have cast a slot's first vote, so preconditions cannot be checked here.
        self.votes.admit(series, vote.slot(), |earlier| {
            let is_new = check_safety(earlier, vote).map_err(|_| Denial::Conflict(vote.slot()))?;
            earlier.extend(is_new.then_some(vote));
            Ok(())
        })?;
        if self.leaves_votes_blank {
            return Ok(vec![0; 192]);
        }
        let prepared = lock(&self.prepared).remove(&(vote, series.shred_version));
        Ok(secret.bls()?.sign_hashed(&prepared.unwrap_or_else(|| HashedVote::new(vote, series.shred_version))).into())
    }

    /// Builds a crank from the signer's own programs. The identity is writable in it, so no others may be called.
    fn crank(&self, order: &CrankOrder) -> Result<Crank, Denial> {
        let (rule, programs) = lock(&self.tips).flatten().ok_or(Denial::OtherTips)?;
        let TipConfig { upload_authority, commission_bps, .. } = order.config;
        let config = TipConfig { upload_authority, commission_bps, ..rule.config };
        // The commission and the authority are only used when an epoch's account is opened.
        let has_our_terms = config == rule.config || !order.opens_epoch_account;
        let is_for_us = rule.vote_account.is_none_or(|own| own == order.vote_account && has_our_terms);
        let fits = is_for_us && config == order.config && order.builder.percent <= rule.builder_percent_max;
        require(fits, Denial::OtherTips).map(|()| Crank::of_order(&TipPrograms { config, ..programs }, order))
    }

    fn secret(&self, key: &Pubkey) -> Result<Arc<Secret>, Denial> {
        let keys = self.keys.read().unwrap_or_else(PoisonError::into_inner);
        keys.get(key).map(|(secret, _)| secret.clone()).ok_or(Denial::NoKey(*key))
    }

    /// Returns the public keys, the refusals so far, and what the sandbox lacks.
    pub fn status(&self) -> SignerStatus {
        let (refusals, last) = *lock(&self.refusals);
        SignerStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            pid: std::process::id(),
            keys: self.keys.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect(),
            refusals,
            tips: lock(&self.tips).flatten().map(|(rule, _)| rule),
            last_refusal: last.map(|denial| denial.to_string()),
            missing: self.missing.clone().unwrap_or_else(|| vec!["a process of its own".to_owned()]),
        }
    }
}

impl Secret {
    fn bls(&self) -> Result<&BlsSecretKey, Denial> {
        let derived = self.bls.get_or_init(|| BlsSecretKey::derive(&self.keypair));
        derived.as_ref().ok_or(Denial::NoKey(self.keypair.pubkey()))
    }
}

/// Returns whether `content` is a transcript hash behind the prefix of RFC 8446, section 4.4.3.
fn is_handshake(content: &[u8]) -> bool {
    let hash = |context: &[u8]| content.strip_prefix(&[b' '; 64])?.strip_prefix(context);
    let hash = hash(b"TLS 1.3, client CertificateVerify\0").or(hash(b"TLS 1.3, server CertificateVerify\0"));
    hash.is_some_and(|hash| matches!(hash.len(), 32 | 48))
}

fn login(text: String, challenge: &str) -> Result<Vec<u8>, Denial> {
    // The signature of any 32 bytes is valid for the shreds that have them as their Merkle root.
    let is_like_a_root = text.len() == 32;
    let fits = !is_like_a_root && (1..=CHALLENGE_BYTES_MAX).contains(&challenge.len());
    require(fits, Denial::Challenge { bytes: challenge.len() }).map(|()| text.into())
}

fn require(holds: bool, denial: Denial) -> Result<(), Denial> {
    if holds { Ok(()) } else { Err(denial) }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const CHALLENGE_BYTES_MAX: usize = 128;
const KEYS_MAX: usize = 1 << 12;
/// The most votes hashed while the vote store write runs. Hashing more could outlast the write and so delay signing.
const PREPARED_MAX: usize = 8;
