//! Runs the code with which a simulated node records and signs its votes (`crates/failover`). The voting driver, the
//! vote store worker and background etcd requests each get a fiber (coroutine) in place of a real node's thread.

use {
    crate::{
        account::Account,
        chain,
        fiber::{self, FiberOutput, SimKv, SimPace},
        messages::{FiberInput, RoleInput},
    },
    std::{
        collections::BTreeMap,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
        time::Duration,
    },
    tandem_env::exit::Failure,
    tandem_failover::{
        Durability, LastSeenStorage, MissedVote, OwnerInfo, StoreRequest, StoreSetup, StoreWorker, VoterInput,
        VotingDriver, VotingIo, VotingSetup, check_store_at_start, inputs::VotingInput,
    },
    tandem_fence::{client::Limits, error::RecordError, keys::Keys, proofs::LeaderSlotClaim, records::Preference},
    tandem_identity::{Keyring, SignedTowerVote, SignedVotes, VoteSigner},
    tandem_role::event::Event as RoleEvent,
    tandem_tower_storage::{Claim, LastSeen, VoteStore, VoteStoreConfig},
    tandem_types::{Hash, InstanceId, MonoTime, Pubkey, Slot},
};

/// The settings with which a node's vote store worker starts.
pub struct Setup {
    pub keyring: Arc<Keyring>,
    /// The identity whose vote store is opened at startup, if any.
    pub identity: Option<Pubkey>,
    pub vote_account: Pubkey,
    pub instance: InstanceId,
    pub host: String,
    pub preference: Preference,
    pub require_tower: bool,
    pub memory: LastSeenFiles,
}

pub const LIMITS: Limits = Limits { call_deadline: Duration::from_millis(500), write_timeout: Duration::from_secs(5) };

/// A machine's simulated files that note what it last saw in each vote store, to detect a rollback after a restart.
#[derive(Clone, Default)]
pub struct LastSeenFiles(Arc<Mutex<BTreeMap<Pubkey, FileState>>>);

/// The simulated file in which a machine notes what it last saw in one identity's vote store, to detect a rollback.
struct LastSeenFile(LastSeenFiles, Pubkey);

#[derive(Default)]
struct FileState {
    durable: Option<LastSeen>,
    /// The content of the simulated file that was written but not yet synced.
    written: Option<LastSeen>,
}

impl LastSeenFiles {
    /// Handles the exit of the process. Unsynced writes survive only if `comes_through` is set.
    pub fn end(&self, comes_through: bool) {
        for kept in self.lock().values_mut() {
            if let Some(written) = kept.written.take().filter(|_| comes_through) {
                kept.durable = Some(written);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Pubkey, FileState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the last seen state of an identity's vote store as synced to disk, which the next process reads.
    fn known(&self, identity: &Pubkey) -> Option<LastSeen> {
        self.lock().get(identity)?.durable.clone()
    }

    /// Returns the newest voted slot that this machine has seen in any vote store and noted on disk.
    pub fn newest_vote(&self) -> Option<Slot> {
        self.lock().values().filter_map(|kept| kept.durable.as_ref()?.newest_vote).max()
    }

    /// Returns whether this machine has noted on disk that it distrusts the identity's vote store.
    pub fn doubts(&self, identity: &Pubkey) -> bool {
        let known = self.lock();
        known.get(identity).and_then(|kept| kept.durable.as_ref()).is_some_and(|known| known.quarantine.is_some())
    }
}

impl LastSeenStorage for LastSeenFile {
    fn keep(&mut self, known: &LastSeen, when: Durability) -> Result<(), Failure> {
        let mut all = self.0.lock();
        let kept = all.entry(self.1).or_default();
        match when {
            Durability::Now => *kept = FileState { durable: Some(known.clone()), written: None },
            Durability::Soon => kept.written = Some(known.clone()),
        }
        Ok(())
    }
}

/// Runs the worker that writes to the vote store, for as long as the simulated process lives.
pub fn run_worker(setup: Setup) {
    let Err(failure) = serve(setup);
    fiber::send(FiberOutput::Failed(failure.to_string()));
}

fn serve(setup: Setup) -> Result<std::convert::Infallible, Failure> {
    let (vote_account, instance, memory) = (setup.vote_account, setup.instance, setup.memory);
    // This models the exclusive lock of a file store.
    let lock = Arc::new(());
    let open = move |identity: &Pubkey, _| {
        if Arc::strong_count(&lock) > 1 {
            fiber::send(FiberOutput::Broken(format!(
                "one store: that of {identity} is opened, and the one before was not let go"
            )));
        }
        let opening = VoteStoreConfig {
            genesis_hash: Hash::default(),
            identity: *identity,
            vote_account: Some(vote_account),
            instance,
            limits: LIMITS,
        };
        let mut store = VoteStore::open(Box::new(SimKv { _lock: Some(lock.clone()) }), Box::new(SimPace), opening);
        let known = memory.known(identity);
        known.iter().for_each(|known| store.remember(known));
        check_store_at_start(&mut store, known.is_some())?;
        Ok((store, Box::new(LastSeenFile(memory.clone(), *identity)) as Box<dyn LastSeenStorage>))
    };
    let Setup { host, preference, require_tower, identity, .. } = setup;
    let mut worker = StoreWorker::new(StoreSetup {
        keys: setup.keyring.vote_keys(),
        open: Box::new(open),
        owner: OwnerInfo { instance, host, version: "sim".into(), preference, require_tower },
        vote_account: Some(vote_account),
        identity,
        wall_clock: fiber::wall_clock,
    })?;
    loop {
        if let FiberInput::Request(request) = fiber::next_input() {
            let result = Box::new(worker.perform(*request)?);
            fiber::send(FiberOutput::Lane(FiberInput::Order(VotingInput::Completed(result))));
        }
    }
}

/// Runs the voting driver, which signs votes once the vote store has recorded them, until the process exits.
pub fn run_driver(keyring: Arc<Keyring>, account: Account) {
    let setup = VotingSetup { keys: keyring.vote_keys(), vote_account: Some(chain::vote_account()) };
    let mut driver = VotingDriver::new(SimIo { keyring, account, owed: None }, setup);
    loop {
        let FiberInput::Order(input) = fiber::next_input() else { continue };
        if let Err(failure) = driver.take(input).and_then(|()| driver.submit_next()) {
            return fiber::send(FiberOutput::Broken(format!("the voting driver failed: {failure}")));
        }
    }
}

/// Performs a simulated node's background etcd requests, such as heartbeats, on a fiber in place of a thread.
pub fn run_background(instance: InstanceId) {
    let mut keys: Option<(Pubkey, Keys)> = None;
    loop {
        let FiberInput::BackgroundRequest(request, identity) = fiber::next_input() else { continue };
        let (_, keys) = match keys.take().filter(|(key_owner, _)| *key_owner == identity) {
            Some(same) => keys.insert(same),
            None => keys.insert((identity, Keys::new(&Hash::default(), &identity).for_account(&chain::vote_account()))),
        };
        if let Some(hint) = request.run(&mut SimKv { _lock: None }, keys, instance, fiber::wall_clock()) {
            fiber::send(FiberOutput::Role(RoleInput::Failover(hint)));
        }
    }
}

/// The simulated I/O of the driver that records and signs votes. The process may be paused or killed at each call.
struct SimIo {
    keyring: Arc<Keyring>,
    account: Account,
    /// The reason for a failed vote store write that has not been reported to the node's failover logic yet.
    owed: Option<&'static str>,
}

impl SimIo {
    fn over(&mut self, why: &'static str) {
        self.owed = Some(why);
        fiber::send(FiberOutput::Over(why));
    }

    /// Checks that the failover logic learns of a failed vote store write before the stage that requested it does.
    fn check_reported(&mut self) {
        if let Some(why) = self.owed.take() {
            fiber::send(FiberOutput::Broken(format!("{why}, and the role driver was not told")));
        }
    }
}

impl VotingIo for SimIo {
    fn now(&mut self) -> MonoTime {
        MonoTime(u64::try_from(fiber::now().as_nanos()).unwrap_or(u64::MAX))
    }

    fn submit(&mut self, request: StoreRequest) -> Result<(), Failure> {
        fiber::send(FiberOutput::Lane(FiberInput::Request(Box::new(request))));
        Ok(())
    }

    fn vote_signer(&mut self, vote_account: &Pubkey, slot: Slot) -> Option<VoteSigner> {
        self.authorized_voter(vote_account, slot).map(VoteSigner::Authorized)
    }

    fn authorized_voter(&mut self, _vote_account: &Pubkey, slot: Slot) -> Option<Pubkey> {
        Some(self.account.authorized_voter(slot))
    }

    fn send_tower_vote(&mut self, vote: SignedTowerVote) -> Result<(), Failure> {
        if !self.keyring.is_unlocked() {
            fiber::send(FiberOutput::Broken(format!(
                "locked first: a vote for {} was signed with locked keys",
                vote.slot()
            )));
        }
        fiber::point("signed");
        fiber::send(FiberOutput::Release(Box::new(vote)));
        Ok(())
    }

    fn send_to_role(&mut self, event: RoleEvent) -> Result<(), Failure> {
        match &event {
            RoleEvent::Recorded { .. } => fiber::point("recorded"),
            RoleEvent::RecordFenced { .. } | RoleEvent::RecordTimeout { .. } => self.owed = None,
            _other => {}
        }
        fiber::send(FiberOutput::Role(RoleInput::Event(event)));
        Ok(())
    }

    fn claimed(&mut self, claim: Claim) -> Result<(), Failure> {
        fiber::send(FiberOutput::Role(RoleInput::Claimed(Box::new(claim))));
        Ok(())
    }

    fn send_votes(&mut self, votes: &SignedVotes) -> Result<(), Failure> {
        if !self.keyring.is_unlocked() {
            let what = format!("locked first: {:?} were signed with locked keys", votes.votes());
            fiber::send(FiberOutput::Broken(what));
        }
        fiber::point("signed");
        fiber::send(FiberOutput::ReleaseVotes(votes.clone()));
        Ok(())
    }

    fn send_to_voter(&mut self, input: VoterInput) -> Result<(), Failure> {
        self.check_reported();
        fiber::send(FiberOutput::Voter(input));
        Ok(())
    }

    fn missed(&mut self, _why: MissedVote<'_>) {}

    fn answer_slot(&mut self, slot: Slot, claim: Option<LeaderSlotClaim>) -> Result<(), Failure> {
        self.check_reported();
        if claim.is_some() {
            fiber::point("slot claimed");
        }
        fiber::send(claim.map_or(FiberOutput::SlotRefused(slot), FiberOutput::SlotClaimed));
        Ok(())
    }

    fn refused(&mut self, error: &RecordError) {
        // The store's check repeats the voter's rules, so a refusal means a bug in one of them.
        match error {
            RecordError::Violation(violation) => {
                fiber::send(FiberOutput::Broken(format!("the check said no: {violation}")))
            }
            RecordError::Contradicts(_) | RecordError::HistoryNotOpen | RecordError::TooManyOpenSlots { .. } => {
                fiber::send(FiberOutput::Broken(format!("the check said no: {error}")));
            }
            RecordError::Fenced { .. } => self.over("a record was refused by the fence"),
            RecordError::StoreLost { .. } => self.over("a record could not be written"),
            _other => {}
        }
    }

    fn vote_took(&mut self, _frozen_at: MonoTime, _record_from: MonoTime, _record: Duration) {}
}
