//! Tests the signing of recorded votes and claimed blocks, and everything that must not be signed.

mod domains;

use {
    super::*,
    solana_vote_interface::instruction::VoteInstruction,
    std::{
        collections::BTreeMap,
        sync::{Arc, Mutex},
        time::Duration,
    },
    tandem_bls::{BlsSecretKey, Vote},
    tandem_fence::{
        kv::{Kv, KvError, Txn, TxnReply},
        memory::Memory,
        records::Preference,
    },
    tandem_tower_storage::{
        Cast, ClaimRequest, LeaderSlotClaim, Limits, Opening, PromiseStore, PromisedTowerVote, SystemPace, Tower,
        TowerSigner, TowerVoteDecision, TowerVoteKind, VoteDecision,
    },
    tandem_types::{
        BlockId, Hash, InstanceId, Keypair, Pubkey, Signer, Slot, Term, UnixMillis, VersionedTransaction,
        verify_signature,
    },
    tandem_wire::{
        ping::Ping,
        tower_file::{LastUpdate, LastVote, SavedTower},
    },
};

struct Store(Arc<Mutex<Memory>>);

impl Kv for Store {
    fn txn(&mut self, txn: &Txn, _: Duration) -> Result<TxnReply, KvError> {
        Ok(self.0.lock().unwrap().apply(txn))
    }

    fn describe(&self) -> String {
        "test".into()
    }
}

fn key(seed: u8) -> Keypair {
    Keypair::new_from_array([seed; 32])
}

const IDENTITY: u8 = 1;
const VOTER: u8 = 2;
const STANDBY: u8 = 3;

fn vault() -> Vault {
    let vault = Vault::new(key(STANDBY));
    vault.hold_identity(key(IDENTITY));
    vault.add_voter(key(VOTER));
    vault
}

/// Returns a vote store that the test identity owns in `term`.
fn store(term: u64) -> PromiseStore {
    let opening = Opening {
        genesis_hash: Hash::default(),
        identity: key(IDENTITY).pubkey(),
        vote_account: Some(key(9).pubkey()),
        instance: InstanceId([0; 16]),
        limits: Limits { call_deadline: Duration::from_secs(1), write_timeout: Duration::from_secs(1) },
    };
    let memory = Memory { store_id: 1, revision: 1, entries: BTreeMap::new() };
    let kv = Box::new(Store(Arc::new(Mutex::new(memory))));
    let mut store = PromiseStore::open(kv, Box::new(SystemPace::start()), opening);
    for _ in 0..term {
        let snapshot = store.read().unwrap();
        let request = ClaimRequest {
            owner_revision: snapshot.owner_revision,
            term_seen: snapshot.owner.map_or(Term(0), |owner| owner.term),
            previous_host: None,
            host: String::new(),
            version: String::new(),
            standby_identity: String::new(),
            preference: Preference::Primary,
            slot_at_claim: 0,
            reason: String::new(),
            claimed_at: UnixMillis(0),
            require_tower: false,
            options: Default::default(),
        };
        store.claim(request).unwrap();
    }
    assert_eq!(store.term(), Some(Term(term)));
    store
}

fn promised(store: &mut PromiseStore, slot: Slot, switch: bool) -> PromisedTowerVote {
    let decision = TowerVoteDecision {
        identity: key(IDENTITY).pubkey(),
        vote_account: key(9).pubkey(),
        kind: TowerVoteKind::Vote,
        slot,
        hash: Hash::new_from_array([7; 32]),
        block_id: Hash::new_from_array([8; 32]),
        tower: Tower { votes: vec![(slot, 1)], root: None },
        timestamp: Some(1_700_000_000),
        recent_blockhash: Hash::new_from_array([6; 32]),
        switch,
    };
    store.record(decision, &Arc::new(vault()).vote_keys()).unwrap()
}

fn claimed(store: &mut PromiseStore, slot: Slot) -> LeaderSlotClaim {
    store.claim_leader_slot(slot).unwrap()
}

fn unhashed() -> crate::HashedVotes {
    Vault::new(Keypair::new()).hash_votes([].into_iter(), 3)
}

#[test]
fn a_promised_vote_becomes_agaves_transaction() {
    let vault = vault();
    let permit = vault.unlock(Term(1));
    let (identity, voter) = (key(IDENTITY).pubkey(), key(VOTER).pubkey());
    for (slot, switch, authorized) in [(5, false, voter), (50, true, voter), (500, false, identity)] {
        let mut store = store(1);
        let vote = vault.sign_tower_vote(promised(&mut store, slot, switch), &permit, &authorized).unwrap();
        assert_eq!((vote.slot(), vote.term()), (slot, Term(1)));
        let transaction: VersionedTransaction = bincode::deserialize(&vote.bytes()).unwrap();
        assert_eq!(&transaction, vote.transaction());
        assert_eq!(transaction.signatures.len(), usize::from(transaction.message.header().num_required_signatures));
        let signed = transaction.message.serialize();
        let signers = transaction.message.static_account_keys();
        let mut signatures = transaction.signatures.iter().zip(signers);
        assert!(signatures.all(|(signature, signer)| verify_signature(signature, signer, &signed)), "every signature");
        assert_eq!(transaction.signatures.len(), if authorized == identity { 1 } else { 2 });
        let message = &transaction.message;
        assert_eq!(message.static_account_keys()[0], identity, "the identity pays");
        assert_eq!(*message.recent_blockhash(), Hash::new_from_array([6; 32]));
        assert!(matches!(message, solana_message::VersionedMessage::Legacy(_)));
        let [instruction] = message.instructions() else { panic!("one instruction") };
        let accounts: Vec<_> =
            instruction.accounts.iter().map(|index| message.static_account_keys()[usize::from(*index)]).collect();
        assert_eq!(accounts, [key(9).pubkey(), authorized]);
        let sync = match bincode::deserialize(&instruction.data).unwrap() {
            VoteInstruction::TowerSync(sync) if !switch => sync,
            VoteInstruction::TowerSyncSwitch(sync, proof) if switch && proof == Hash::default() => sync,
            other => panic!("{other:?}"),
        };
        assert_eq!(sync.last_voted_slot(), Some(slot));
        assert_eq!(
            (sync.hash, sync.block_id, sync.timestamp),
            (Hash::new_from_array([7; 32]), Hash::new_from_array([8; 32]), Some(1_700_000_000))
        );
    }
}

#[test]
fn promised_votes_are_signed_with_the_voters_derived_key() {
    let vault = Arc::new(vault());
    let (identity, voter) = (key(IDENTITY).pubkey(), key(VOTER).pubkey());
    let permit = vault.unlock(Term(1));
    let mut store = store(1);
    store.open_history(7).unwrap();
    let votes = [Vote::Notarize { slot: 8, block: BlockId::default() }, Vote::Finalize { slot: 8 }];
    let decision = VoteDecision {
        identity,
        vote_account: key(9).pubkey(),
        votes: votes.map(|vote| Cast { vote, parent: None }).to_vec(),
        root: 0,
    };
    let promised = store.record_votes(decision).unwrap();
    let hashed = vault.hash_votes(promised.votes().iter().copied(), 3);
    let Signing { signed, unsigned } =
        vault.vote_keys().sign_votes(&promised, &permit, |_| Some(VoteSigner::Authorized(voter)), &hashed).unwrap();
    assert_eq!(unsigned, []);
    let secret = BlsSecretKey::derive(&key(VOTER)).unwrap();
    assert_eq!(signed.votes(), votes.map(|vote| (vote, secret.sign(vote, 3))));
    assert_eq!(signed.at(), promised.at());
    let unsigned = |voter: Option<Pubkey>| {
        let voter = voter.map(VoteSigner::Authorized);
        vault.sign_votes(&promised, &permit, |_| voter, &unhashed()).unwrap().unsigned
    };
    let stranger = key(77).pubkey();
    assert_eq!(unsigned(Some(stranger)), [(8, Refusal::NoVoterKey(stranger)); 2]);
    assert_eq!(unsigned(None), [(8, Refusal::NoVoter(8)); 2]);
    vault.remove_voters();
    assert_eq!(unsigned(Some(voter)), [(8, Refusal::NoVoterKey(voter)); 2], "taken away");
    vault.lock();
    assert_eq!(
        vault.sign_votes(&promised, &permit, |_| Some(VoteSigner::Authorized(voter)), &unhashed()),
        Err(Refusal::Locked)
    );
    let later = vault.unlock(Term(2));
    assert!(matches!(
        vault.sign_votes(&promised, &later, |_| Some(VoteSigner::Authorized(voter)), &unhashed()),
        Err(Refusal::OtherTerm { .. })
    ));
}

/// `solana create-vote-account` derives the BLS key from the identity, also where it names another voter.
#[test]
fn votes_are_signed_with_the_key_that_they_are_checked_with() {
    let vault = vault();
    let permit = vault.unlock(Term(1));
    let mut store = store(1);
    store.open_history(7).unwrap();
    let vote = Vote::Skip { slot: 8 };
    let (identity, vote_account) = (key(IDENTITY).pubkey(), key(9).pubkey());
    let votes = vec![Cast { vote, parent: None }];
    let promised = store.record_votes(VoteDecision { identity, vote_account, votes, root: 0 }).unwrap();
    for whose in [IDENTITY, VOTER] {
        let secret = BlsSecretKey::derive(&key(whose)).unwrap();
        let voter = Some(VoteSigner::Key(secret.public_key()));
        let signed = vault.sign_votes(&promised, &permit, |_| voter, &unhashed()).unwrap().signed;
        assert_eq!(signed.votes(), [(vote, secret.sign(vote, 3))]);
    }
    let foreign = BlsSecretKey::derive(&key(77)).unwrap().public_key();
    assert!(!vault.holds_bls_key(&foreign));
    let signing = vault.sign_votes(&promised, &permit, |_| Some(VoteSigner::Key(foreign)), &unhashed()).unwrap();
    assert!(signing.signed.is_empty() && signing.unsigned == [(8, Refusal::NoBlsKey(8))], "{signing:?}");
    vault.remove_voters();
    assert!(!vault.holds_bls_key(&BlsSecretKey::derive(&key(IDENTITY)).unwrap().public_key()), "taken away");
}

#[test]
fn a_vote_whose_voter_is_missing_does_not_keep_back_the_others() {
    let vault = vault();
    let permit = vault.unlock(Term(1));
    let mut store = store(1);
    store.open_history(7).unwrap();
    let votes = (8..=9).map(|slot| Cast { vote: Vote::Skip { slot }, parent: None }).collect();
    let (identity, vote_account) = (key(IDENTITY).pubkey(), key(9).pubkey());
    let promised = store.record_votes(VoteDecision { identity, vote_account, votes, root: 0 }).unwrap();
    let (here, elsewhere) = (key(VOTER).pubkey(), key(77).pubkey());
    let voter_of = |slot| Some(VoteSigner::Authorized(if slot == 8 { elsewhere } else { here }));
    let Signing { signed, unsigned } = vault.sign_votes(&promised, &permit, voter_of, &unhashed()).unwrap();
    assert_eq!(signed.votes().iter().map(|(vote, _)| *vote).collect::<Vec<_>>(), [Vote::Skip { slot: 9 }]);
    assert_eq!(unsigned, [(8, Refusal::NoVoterKey(elsewhere))]);
}

#[test]
fn a_lock_ends_every_permit_at_once() {
    let vault = vault();
    let voter = key(VOTER).pubkey();
    let permit = vault.unlock(Term(1));
    let copy = permit.clone();
    let mut store = store(1);
    let mut block = vault.block_signer(claimed(&mut store, 4), &permit).unwrap();
    assert!(block.sign_shred_root(0, &Hash::default()).is_ok());
    assert!(permit.valid() && vault.is_unlocked());

    vault.lock();
    assert!(!permit.valid() && !copy.valid() && !vault.is_unlocked());
    assert_eq!(vault.sign_tower_vote(promised(&mut store, 5, false), &copy, &voter), Err(Refusal::Locked));
    assert_eq!(block.sign_shred_root(32, &Hash::default()), Err(Refusal::Locked));
    assert_eq!(vault.block_signer(claimed(&mut store, 8), &permit).err(), Some(Refusal::Locked));

    // A new term gets a new permit, and the old ones stay revoked.
    let second = vault.unlock(Term(2));
    assert!(second.valid() && !permit.valid());
    assert_eq!(block.sign_shred_root(32, &Hash::default()), Err(Refusal::Locked));
    let third = vault.unlock(Term(3));
    assert!(third.valid() && !second.valid());
    vault.lock();
    vault.lock();
    assert!(!third.valid() && !vault.is_unlocked(), "locking twice does not unlock");
}

#[test]
fn a_promise_of_another_term_is_not_signed() {
    let vault = vault();
    let permit = vault.unlock(Term(2));
    let refusal = Refusal::OtherTerm { promised: Term(1), permitted: Term(2) };
    let mut old = store(1);
    assert_eq!(vault.sign_tower_vote(promised(&mut old, 5, false), &permit, &key(VOTER).pubkey()), Err(refusal));
    assert_eq!(vault.block_signer(claimed(&mut old, 5), &permit).err(), Some(refusal));
    let mut new = store(2);
    assert!(vault.sign_tower_vote(promised(&mut new, 5, false), &permit, &key(VOTER).pubkey()).is_ok());
}

#[test]
fn without_the_key_nothing_is_signed() {
    let mut store = store(1);
    let without = Vault::new(key(STANDBY));
    let permit = without.unlock(Term(1));
    let (identity, voter) = (key(IDENTITY).pubkey(), key(VOTER).pubkey());
    let refused = without.sign_tower_vote(promised(&mut store, 5, false), &permit, &voter);
    assert_eq!(refused, Err(Refusal::NoIdentityKey(identity)));
    assert_eq!(without.block_signer(claimed(&mut store, 5), &permit).err(), Some(Refusal::NoIdentityKey(identity)));
    assert_eq!(without.speak_as_identity(&identity), Err(Refusal::NoIdentityKey(identity)));
    assert_eq!(Arc::new(without).vote_keys().sign_tower(&tower_of(identity)), None);

    let vault = vault();
    let permit = vault.unlock(Term(1));
    vault.remove_voters();
    let refused = vault.sign_tower_vote(promised(&mut store, 50, false), &permit, &voter);
    assert_eq!(refused, Err(Refusal::NoVoterKey(voter)));
    assert!(!vault.holds_voter(&voter) && !vault.holds_voter(&identity), "all are removed");
    vault.hold_identity(key(IDENTITY));
    assert!(vault.holds_voter(&identity), "somebody has brought it again");
    vault.add_voter(key(VOTER));
    vault.add_voter(key(VOTER));
    assert_eq!(vault.voters(), [voter]);
    // Setting the same key again keeps the permit, and another identity's key revokes it.
    vault.hold_identity(key(IDENTITY));
    assert!(permit.valid());
    vault.hold_identity(key(77));
    assert!(!permit.valid());
}

/// A refused `set-identity` must not cost a primary with `--failover auto` its own key.
#[test]
fn the_first_identitys_key_is_never_given_up() {
    let vault = vault();
    let (identity, voter) = (key(IDENTITY).pubkey(), key(VOTER).pubkey());
    assert!(vault.take_up_identity(&voter), "a key for voting may be an identity's");
    assert_eq!(vault.identity(), Some(voter));
    assert_eq!(vault.speak_as_identity(&identity), Ok(()));
    assert!(vault.take_up_identity(&identity) && vault.identity() == Some(identity));
    let stranger = key(77).pubkey();
    assert!(!vault.take_up_identity(&stranger) && !vault.knows_identity(&stranger));
    assert_eq!(vault.identity(), Some(identity));
}

#[test]
fn one_root_for_each_set_of_a_slot() {
    let vault = vault();
    let permit = vault.unlock(Term(1));
    let mut store = store(1);
    let mut block = vault.block_signer(claimed(&mut store, 4), &permit).unwrap();
    let root = Hash::new_from_array([5; 32]);
    let signature = block.sign_shred_root(0, &root).unwrap();
    assert!(verify_signature(&signature, &key(IDENTITY).pubkey(), root.as_ref()));
    assert!(block.sign_shred_root(32, &root).is_ok());
    for set in [0, 32] {
        let refused = block.sign_shred_root(set, &Hash::default());
        assert_eq!(refused, Err(Refusal::SetSignedBefore { slot: 4, set, next: 33 }));
    }
    assert!(block.sign_shred_root(64, &root).is_ok());
}

#[test]
fn the_node_speaks_under_one_name_at_a_time() {
    let vault = vault();
    let (identity, standby) = (key(IDENTITY).pubkey(), key(STANDBY).pubkey());
    let tls = tls();
    assert_eq!(vault.node().pubkey(), standby);
    vault.speak_as_identity(&identity).unwrap();
    assert_eq!(vault.node().pubkey(), identity);
    assert!(verify_signature(&vault.node().sign_handshake(&tls).unwrap(), &identity, &tls));
    vault.speak_as_standby();
    assert!(verify_signature(&vault.node().sign_handshake(&tls).unwrap(), &standby, &tls));
    let other = vault.stand_by_as(key(44));
    assert_eq!((vault.node().pubkey(), vault.standby()), (other, other));
    assert!(!vault.is_unlocked(), "speaking is not signing");
}

fn tls() -> Vec<u8> {
    [&[b' '; 64][..], b"TLS 1.3, client CertificateVerify\0", &[1; 32]].concat()
}

fn tower_of(identity: Pubkey) -> SavedTower {
    SavedTower::new(identity, [(5, 1)].into(), None, LastVote::VoteStateUpdate(LastUpdate::default()))
}

#[test]
fn each_handle_signs_what_it_is_for_and_nothing_else() {
    let vault = Arc::new(vault());
    let (identity, other) = (key(IDENTITY).pubkey(), Pubkey::new_from_array([4; 32]));
    vault.speak_as_identity(&identity).unwrap();
    let node = vault.speaker().key();
    // A ping token ends in zeros, so its signature cannot pass for that of a Merkle root of the same length.
    let ping = Ping::signed(identity, [7; 8], |message| node.sign(message));
    assert!(ping.verify() && ping.token[8..] == [0; 24]);

    let permit = vault.unlock(Term(1));
    let vote = vault.vote_keys().sign_tower_vote(promised(&mut store(1), 5, false), &permit, &identity).unwrap();
    assert!(node.sign_handshake(&tls()).is_ok());
    for bad in [vote.transaction().message.serialize(), vec![], vec![5; 32], vec![b' '; 100]] {
        assert_eq!(node.sign_handshake(&bad), Err(Refusal::NotAHandshake), "{bad:?}");
    }
    assert!(vault.vote_keys().sign_tower(&tower_of(identity)).is_some());
    assert_eq!(vault.vote_keys().sign_tower(&tower_of(other)), None);
}

#[test]
fn no_secret_is_printed() {
    let vault = vault();
    let permit = vault.unlock(Term(1));
    let block = vault.block_signer(claimed(&mut store(1), 4), &permit).unwrap();
    let printed = format!("{vault:?} {permit:?} {block:?} {:?}", vault.node());
    assert!(printed.contains(&key(IDENTITY).pubkey().to_string()));
    for seed in [IDENTITY, VOTER, STANDBY] {
        assert!(!printed.contains(&format!("{:?}", [seed; 4])[1..10]), "{printed}");
    }
}
