//! Drives the cluster one slot at a time with the lab validator's blocks and votes.

use {
    crate::{
        blocks::{Builder, Case, Delivery, Kind, Parents},
        chain::{Chain, Replayed},
        cluster::Cluster,
        network::{FirstVote, Network},
    },
    std::{
        collections::VecDeque,
        sync::{Arc, Mutex},
        thread,
        time::{Duration, Instant},
    },
    tandem_bls::{Certified, Vote},
    tandem_types::{Block, Hash, NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW, Signer, Slot},
};

/// One hand-built block with a marker, and how the clients voted on it.
pub struct Attempt {
    pub case: Case,
    pub block: Block,
    pub votes: [Option<FirstVote>; 2],
}

impl Attempt {
    /// Returns whether both clients voted as the kind of block requires.
    pub fn is_as_expected(&self) -> bool {
        let expected = if self.case.kind.is_valid() { FirstVote::Notarize(self.block.id) } else { FirstVote::Skip };
        self.votes == [Some(expected); 2]
    }
}

pub struct Driver {
    pub cluster: Cluster,
    pub network: Network,
    pub chain: Chain,
    /// The blocks that have a notarization certificate, in order. Each is the parent of the next.
    pub notarized: Vec<Arc<Replayed>>,
    pub attempts: Vec<Attempt>,
    /// The cases that are still to be sent.
    pub cases: VecDeque<Case>,
    blockhash: Arc<Mutex<Hash>>,
}

impl Driver {
    pub fn join(mut cluster: Cluster, cases: VecDeque<Case>) -> Self {
        let chain = Chain::new(&cluster.genesis);
        let genesis = chain.blocks[&0].clone();
        let network = Network::join(&mut cluster, genesis.bank.clone(), chain.shred_version);
        let blockhash = Arc::new(Mutex::new(genesis.bank.last_blockhash()));
        cluster.send_transfers(&blockhash);
        Self { cluster, network, chain, notarized: vec![genesis], attempts: Vec::new(), cases, blockhash }
    }

    /// Runs until all cases are sent and each client has made `wanted` finalized blocks with a marker.
    pub fn run(&mut self, wanted: usize) -> Result<(), String> {
        let mut windows = (0..WINDOWS_MAX).map(|window| window * WINDOW);
        let mut next_window = || windows.next().ok_or(format!("the test is not done after {WINDOWS_MAX} windows"));
        while !self.join_window(next_window()?)? {}
        loop {
            let first = next_window()?;
            let made = [0, 1].map(|client| self.finalized_with_marker(client).len());
            if self.cases.is_empty() && made.iter().all(|made| *made >= wanted) {
                return self.run_window(first, false);
            }
            if first.is_multiple_of(10 * WINDOW) {
                let ([agave, tandem], left) = (made, self.cases.len());
                println!("slot {first}: agave made {agave} blocks with a marker, tandem {tandem}; {left} cases left");
            }
            self.run_window(first, wanted > 0)?;
        }
    }

    /// Returns the blocks with a marker that the client made and that have a fast finalization certificate.
    pub fn finalized_with_marker(&self, client: usize) -> Vec<&Replayed> {
        let is_leader = |slot| self.chain.leader(slot) == self.cluster.clients[client].identity;
        let blocks = self.notarized.iter().map(Arc::as_ref).filter(|replayed| replayed.discarded.is_some());
        blocks.filter(|replayed| is_leader(replayed.block.slot) && self.is_fast_finalized(replayed.block)).collect()
    }

    pub fn is_fast_finalized(&self, Block { slot, id }: Block) -> bool {
        self.network.certificates.contains(&Certified::FinalizedFast { slot, block: id })
    }

    /// Finalizes agave's blocks with agave alone, because Tandem starts to vote only when it sees the root advance.
    /// Returns whether Tandem has voted in the window.
    fn join_window(&mut self, first: Slot) -> Result<bool, String> {
        let mut is_skipping = false;
        for slot in first.max(1)..first + WINDOW {
            self.wait(VOTE_TIMEOUT, |driver| is_skipping || driver.network.votes(slot)[0].is_some())?;
            let is_voted = !is_skipping && matches!(self.network.votes(slot)[0], Some(FirstVote::Notarize(_)));
            is_skipping = !is_voted || !self.wait(REPLAY_TIMEOUT, |driver| driver.chain.replay(slot).is_some())?;
            self.certify(slot, self.chain.blocks.get(&slot).cloned())?;
            if !is_skipping {
                self.network.send_vote(Vote::Finalize { slot });
            }
        }
        let has_voted = (first..first + WINDOW).any(|slot| self.network.votes(slot)[1].is_some());
        Ok(has_voted && self.notarized.len() > 1)
    }

    /// `provoke` says whether to make the next leader send a marker, if that is another client.
    fn run_window(&mut self, first: Slot, provoke: bool) -> Result<(), String> {
        let lab = self.cluster.lab_identity.pubkey();
        let (leader, next_leader) = (self.chain.leader(first), self.chain.leader(first + WINDOW));
        let mut is_skipping = false;
        for slot in first.max(1)..first + WINDOW {
            let mut block = match (is_skipping, leader == lab) {
                (true, _) => None,
                (false, true) => self.lead(slot)?,
                (false, false) => self.follow(slot)?,
            };
            if block.is_some() && slot + 1 == first + WINDOW {
                // The lab validator skips the block before its own window to have an old parent for its next case.
                let is_old_parent = match next_leader == lab {
                    true => !self.cases.is_empty(),
                    false => provoke && next_leader != leader && self.wait_for_optimistic_start(slot + 1)?,
                };
                block = block.filter(|_| !is_old_parent);
            }
            is_skipping = block.is_none();
            self.certify(slot, block)?;
        }
        Ok(())
    }

    /// Returns a client's block in `slot`, if both clients vote for it and the lab validator has replayed it.
    fn follow(&mut self, slot: Slot) -> Result<Option<Arc<Replayed>>, String> {
        let [Some(FirstVote::Notarize(agave)), Some(FirstVote::Notarize(tandem))] =
            self.wait_for_votes(slot, VOTE_TIMEOUT)?
        else {
            println!("slot {slot}: skipped, the votes of agave and tandem are {:?}", self.network.votes(slot));
            return Ok(None);
        };
        if agave != tandem {
            return Err(format!("slot {slot}: agave votes for block {agave}, tandem for {tandem}"));
        }
        self.wait(REPLAY_TIMEOUT, |driver| driver.chain.replay(slot).is_some())?;
        match self.chain.replay(slot) {
            Some(replayed) if replayed.block.id != agave => {
                Err(format!("slot {slot}: the clients vote for block {agave}, not for {}", replayed.block.id))
            }
            replayed => Ok(replayed),
        }
    }

    /// Sends the lab validator's block for `slot`. Returns it if it is valid and both clients vote for it.
    fn lead(&mut self, slot: Slot) -> Result<Option<Arc<Replayed>>, String> {
        let ready = self.notarized.last().unwrap().clone();
        let builder = Builder { cluster: &self.cluster, chain: &self.chain, slot };
        let (case, built) = match self.case_for(slot, &ready) {
            Some((case, parents)) => (Some(case), builder.with_marker(case.kind, &parents)),
            None => (None, builder.plain(&ready)),
        };
        let [early, late] = built.split(case.map_or(Delivery::InOrder, |case| case.delivery));
        self.network.send_shreds(&early);
        if case.is_some() {
            thread::sleep(DELIVERY_PAUSE);
        }
        self.network.send_shreds(&late);

        let replayed = Arc::new(built.replayed);
        let votes = self.wait_for_votes(slot, if case.is_some() { CERTIFICATE_TIMEOUT } else { VOTE_TIMEOUT })?;
        if let Some(case) = case {
            self.record(Attempt { case, block: replayed.block, votes });
        }
        let is_valid = case.is_none_or(|case| case.kind.is_valid());
        if !is_valid || votes != [Some(FirstVote::Notarize(replayed.block.id)); 2] {
            return Ok(None);
        }
        self.chain.blocks.insert(slot, replayed.clone());
        Ok(Some(replayed))
    }

    /// Returns the next case if it belongs in `slot` and the chain has the parents that it needs.
    fn case_for<'a>(&'a self, slot: Slot, ready: &'a Replayed) -> Option<(Case, Parents<'a>)> {
        let case = *self.cases.front()?;
        let below_root = self.notarized.iter().rev().nth(BELOW_ROOT_DEPTH)?;
        let skipped = match (case.kind, slot % WINDOW) {
            (Kind::NotFirstSlotOfWindow, 1) => ready,
            (Kind::NotFirstSlotOfWindow, _) | (_, 1..) => return None,
            (_, 0) => self.chain.blocks.get(&(slot - 1)).filter(|block| block.parent == ready.block)?,
        };
        Some((case, Parents { ready, skipped, below_root }))
    }

    /// A client on a busy machine may time out on a valid block, so a valid case is tried again.
    fn record(&mut self, attempt: Attempt) {
        let case = self.cases.pop_front().unwrap();
        println!("slot {}: {:?} {:?}: {:?}", attempt.block.slot, case.kind, case.delivery, attempt.votes);
        let tries = 1 + self.attempts.iter().filter(|earlier| earlier.case == case).count();
        if case.kind.is_valid() && !attempt.is_as_expected() && tries < TRIES_MAX {
            self.cases.push_back(case);
        }
        self.attempts.push(attempt);
    }

    /// Returns whether the leader of `slot` starts its block although no parent is ready for it.
    fn wait_for_optimistic_start(&mut self, slot: Slot) -> Result<bool, String> {
        let has_started = self.wait(Duration::from_secs(2), |driver| driver.chain.sets_started(slot) > 0)?;
        if has_started {
            // A second FEC set has transactions, which the marker will discard.
            self.wait(Duration::from_millis(200), |driver| driver.chain.sets_started(slot) > 1)?;
        } else {
            println!("slot {slot}: the leader did not start before ParentReady");
        }
        Ok(has_started)
    }

    /// Votes for `block`, or to skip the slot, until a client sends the certificate.
    fn certify(&mut self, slot: Slot, block: Option<Arc<Replayed>>) -> Result<(), String> {
        let (vote, certificates) = match block.as_ref().map(|replayed| replayed.block.id) {
            Some(block) => (
                Vote::Notarize { slot, block },
                vec![Certified::Notarized { slot, block }, Certified::FinalizedFast { slot, block }],
            ),
            None => (Vote::Skip { slot }, vec![Certified::Skipped { slot }]),
        };
        let is_certified = |driver: &mut Self| certificates.iter().any(|it| driver.network.certificates.contains(it));
        let started = Instant::now();
        loop {
            self.network.send_vote(vote);
            if self.wait(Duration::from_secs(1), is_certified)? {
                break;
            }
            if started.elapsed() > CERTIFICATE_TIMEOUT {
                return Err(format!("no certificate for {vote:?}; the clients voted {:?}", self.network.votes(slot)));
            }
        }
        if let Some(block) = block {
            *self.blockhash.lock().unwrap() = block.bank.last_blockhash();
            self.notarized.push(block);
        }
        Ok(())
    }

    fn wait_for_votes(&mut self, slot: Slot, timeout: Duration) -> Result<[Option<FirstVote>; 2], String> {
        self.wait(timeout, |driver| driver.network.votes(slot).iter().all(Option::is_some))?;
        Ok(self.network.votes(slot))
    }

    /// Receives shreds and votes until `is_done` holds, and returns whether it did in time. Fails if a client exits.
    fn wait(&mut self, timeout: Duration, is_done: impl Fn(&mut Self) -> bool) -> Result<bool, String> {
        let deadline = Instant::now() + timeout;
        loop {
            self.network.receive_votes();
            self.network.shreds.try_iter().for_each(|shred| self.chain.insert(shred));
            if is_done(self) {
                return Ok(true);
            }
            for client in &mut self.cluster.clients {
                if let Some(status) = client.process.try_wait() {
                    return Err(format!("{} exited with {status}; {}", client.name, client.process.log_tail(20)));
                }
            }
            if Instant::now() > deadline {
                return Ok(false);
            }
            thread::sleep(Duration::from_millis(5));
        }
    }
}

const WINDOWS_MAX: u64 = 600;
const TRIES_MAX: usize = 4;
/// `Kind::NewParentBelowRoot` names the block that lies this many notarized blocks back.
const BELOW_ROOT_DEPTH: usize = 12;
/// The pause lets the clients process the first part of a block, and is well within their timeout of 800 ms.
const DELIVERY_PAUSE: Duration = Duration::from_millis(150);
/// The lab validator skips a slot in which a client has not voted after this time.
const VOTE_TIMEOUT: Duration = Duration::from_secs(5);
const REPLAY_TIMEOUT: Duration = Duration::from_secs(1);
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(60);
