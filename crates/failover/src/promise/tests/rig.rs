//! A voting driver, a store worker and a store in memory.

use {
    crate::{
        Keeper, MissedVote, OwnerInfo, PromisePort, PromiseSetup, PromiseShell, StoreRequest, StoreSetup, StoreWorker,
        VoteRequestId, VoterInput, When,
        orders::{PromiseInput, StoreCommand, VoteRequest},
    },
    std::{
        sync::{Arc, Mutex},
        time::Duration,
    },
    tandem_bls::Vote,
    tandem_env::exit::Failure,
    tandem_fence::{
        kv::{Kv, KvError, Revision, Txn, TxnReply},
        memory::Memory,
        records::Preference,
    },
    tandem_identity::{SignedTowerVote, SignedVotes, Vault, VoteSigner},
    tandem_role::event::{Event as RoleEvent, ReadId},
    tandem_tower_storage::{
        Cast, Claim, Known, LeaderSlotClaim, Limits, Opening, PromiseStore, RecordError, SystemPace,
    },
    tandem_types::{Hash, InstanceId, Keypair, Pubkey, Signer, Slot, Term, Tick, UnixMillis},
};

pub struct Rig {
    shell: PromiseShell<Port>,
    worker: StoreWorker,
    store: Store,
    number: u8,
}

#[derive(Clone)]
struct Store(Arc<Mutex<Memory>>);

impl Kv for Store {
    fn txn(&mut self, txn: &Txn, _: Duration) -> Result<TxnReply, KvError> {
        assert!(txn.then.len() <= 128, "etcd's default limit");
        Ok(self.0.lock().unwrap().apply(txn))
    }

    fn describe(&self) -> String {
        "test".into()
    }
}

impl Keeper for Store {
    fn keep(&mut self, _: &Known, _: When) -> Result<(), Failure> {
        Ok(())
    }
}

#[derive(Default)]
struct Port {
    events: Vec<String>,
    request: Option<StoreRequest>,
    claims: Vec<LeaderSlotClaim>,
    owner_seen: (Revision, Term),
}

/// This key votes below slot 1000. The key for later slots is missing.
fn voter() -> Keypair {
    Keypair::new_from_array([2; 32])
}

impl Rig {
    /// Returns the first owner of a new store.
    pub fn owner() -> Self {
        Self::claim(Store(Arc::new(Mutex::new(Memory::new(1)))), 1, None)
    }

    /// Returns another machine that has taken the identity over.
    pub fn successor(&self) -> Self {
        Self::claim(self.store.clone(), self.number + 1, None)
    }

    /// Returns another machine that has taken the identity over by a planned handover.
    pub fn successor_by_handover(&self) -> Self {
        Self::claim(self.store.clone(), self.number + 1, Some(String::new()))
    }

    fn claim(store: Store, number: u8, handover: Option<String>) -> Self {
        let vault = Arc::new(Vault::new(Keypair::new_from_array([1; 32])));
        let identity = vault.hold_identity(Keypair::new_from_array([3; 32]));
        vault.add_voter(voter());
        let (vote_account, instance, kv) = (Pubkey::new_from_array([9; 32]), InstanceId([number; 16]), store.clone());
        let open = move |identity: &Pubkey| {
            let limits = Limits { call_deadline: Duration::from_secs(1), write_timeout: Duration::from_secs(1) };
            let vote_account = Some(vote_account);
            let opening =
                Opening { genesis_hash: Hash::default(), identity: *identity, vote_account, instance, limits };
            let store = PromiseStore::open(Box::new(kv.clone()), Box::new(SystemPace::start()), opening);
            Ok((store, Box::new(kv.clone()) as Box<dyn Keeper>))
        };
        let (host, version, preference) = (String::new(), String::new(), Preference::Primary);
        let setup = StoreSetup {
            keys: vault.vote_keys(),
            open: Box::new(open),
            owner: OwnerInfo { instance, host, version, preference, require_tower: false },
            vote_account: Some(vote_account),
            identity: Some(identity),
            wall_clock: || UnixMillis(0),
        };
        let worker = StoreWorker::new(setup).unwrap();
        let setup = PromiseSetup { keys: vault.vote_keys(), vote_account: Some(vote_account), shred_version: 0 };
        let mut rig = Self { shell: PromiseShell::new(Port::default(), setup), worker, store, number };
        rig.tell(PromiseInput::Store(StoreCommand::Read { read: ReadId(0) }));
        rig.finish_all();
        let (owner_revision, term_seen) = rig.shell.port.owner_seen;
        let (previous_host, reason, term) = (None, String::new(), term_seen.next());
        rig.tell(PromiseInput::Store(StoreCommand::Claim {
            options: tandem_fence::protocol::ClaimOptions { handover, ..Default::default() },
            owner_revision,
            term_seen,
            previous_host,
            reason,
            slot: 0,
        }));
        rig.tell(PromiseInput::OpenHistory { term, floor: 0 });
        rig.tell(PromiseInput::Store(StoreCommand::Resume { permit: vault.unlock(term) }));
        rig.finish_all();
        rig
    }

    pub fn tell(&mut self, input: PromiseInput) {
        self.shell.take(input).unwrap();
        self.shell.submit_next().unwrap();
    }

    /// Asks to record Skip votes for these slots.
    pub fn skip(&mut self, id: Option<u64>, slots: &[Slot]) {
        let votes = slots.iter().map(|slot| Cast { vote: Vote::Skip { slot: *slot }, parent: None }).collect();
        self.tell(PromiseInput::Votes(VoteRequest { id: id.map(VoteRequestId), votes, root: 0, frozen_at: None }));
    }

    /// Lets the store perform the request in flight, and returns what has happened since the last call.
    pub fn finish_request(&mut self) -> Vec<String> {
        let result = self.worker.perform(self.shell.port.request.take().expect("a request in flight")).unwrap();
        self.tell(PromiseInput::Completed(Box::new(result)));
        self.events()
    }

    pub fn finish_all(&mut self) -> Vec<String> {
        let mut events = self.events();
        while !self.is_idle() {
            events.extend(self.finish_request());
        }
        events
    }

    pub fn events(&mut self) -> Vec<String> {
        std::mem::take(&mut self.shell.port.events)
    }

    pub fn is_idle(&self) -> bool {
        self.shell.port.request.is_none()
    }

    pub fn revision(&self) -> Revision {
        self.store.0.lock().unwrap().revision
    }

    /// Takes the newest claim that the producer was given.
    pub fn pop_claim(&mut self) -> LeaderSlotClaim {
        self.shell.port.claims.pop().unwrap()
    }
}

impl Port {
    fn note(&mut self, event: impl Into<String>) -> Result<(), Failure> {
        self.events.push(event.into());
        Ok(())
    }
}

impl PromisePort for Port {
    fn now(&mut self) -> Tick {
        Tick::ZERO
    }

    fn submit(&mut self, request: StoreRequest) -> Result<(), Failure> {
        assert!(self.request.replace(request).is_none());
        Ok(())
    }

    fn authorized_voter(&mut self, _: &Pubkey, slot: Slot) -> Option<Pubkey> {
        Some(if slot < 1000 { voter().pubkey() } else { Pubkey::default() })
    }

    fn vote_signer(&mut self, account: &Pubkey, slot: Slot) -> Option<VoteSigner> {
        self.authorized_voter(account, slot).map(VoteSigner::Authorized)
    }

    fn send_tower_vote(&mut self, _: SignedTowerVote) -> Result<(), Failure> {
        panic!("these tests cast no Tower vote")
    }

    fn send_votes(&mut self, votes: &SignedVotes) -> Result<(), Failure> {
        let slots: Vec<Slot> = votes.votes().iter().map(|(vote, _)| vote.slot()).collect();
        self.note(format!("sent {slots:?}"))
    }

    fn tell_role(&mut self, event: RoleEvent) -> Result<(), Failure> {
        match event {
            RoleEvent::VoteReleased => self.note("released"),
            RoleEvent::VoteUnreleased { .. } => self.note("unreleased"),
            RoleEvent::VotesSettled { .. } => self.note("settled"),
            RoleEvent::RecordFenced { .. } => self.note("fenced"),
            RoleEvent::StoreRead { facts, .. } => {
                self.owner_seen = (facts.owner_revision, facts.owner.map_or(Term(0), |owner| owner.term));
                self.note("read")
            }
            _other => Ok(()),
        }
    }

    fn claimed(&mut self, _: Claim) -> Result<(), Failure> {
        Ok(())
    }

    fn tell_voter(&mut self, input: VoterInput) -> Result<(), Failure> {
        let VoterInput::Answered { id, recorded } = input else { return Ok(()) };
        self.note(format!("{} {}", if recorded { "recorded" } else { "refused" }, id.0))
    }

    fn answer_slot(&mut self, slot: Slot, claim: Option<LeaderSlotClaim>) -> Result<(), Failure> {
        let event = format!("{}claim {slot}", if claim.is_some() { "" } else { "no " });
        self.claims.extend(claim);
        self.note(event)
    }

    fn refused(&mut self, error: &RecordError) {
        assert!(matches!(error, RecordError::Fenced { .. }), "{error}");
    }

    fn missed(&mut self, _: MissedVote<'_>) {}

    fn vote_took(&mut self, _: Tick, _: Tick, _: Duration) {}
}
