//! Drives the cluster one slot at a time, with the blocks and votes of a validator that the test controls.

use {
    super::{
        blocks::{Case, Delivery, Kind, Parents, split, with_marker},
        transfers::send_transfers,
    },
    std::{
        collections::VecDeque,
        sync::{Arc, Mutex},
        thread,
        time::{Duration, Instant},
    },
    tandem_bls::{CertificateType, Vote},
    tandem_env::exit::Failure,
    tandem_lab::{
        harness::Signal,
        peer::{Peer, chain::ReplayedBlock, network::FirstVote},
    },
    tandem_types::{Block, Hash, NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW, Signer, Slot},
};

/// One hand-built block with an UpdateParent marker, and how agave and Tandem voted on it.
pub struct Attempt {
    pub case: Case,
    pub block: Block,
    pub votes: [Option<FirstVote>; 2],
}

impl Attempt {
    /// Returns whether agave and Tandem both voted for the test block if it is valid, or both skipped it if not.
    pub fn is_as_expected(&self) -> bool {
        let expected = if self.case.kind.is_valid() { FirstVote::Notarize(self.block.id) } else { FirstVote::Skip };
        self.votes == [Some(expected); 2]
    }
}

pub struct Driver {
    pub peer: Peer<2>,
    /// The blocks that have a notarization certificate, in order. Each is the parent of the next.
    pub notarized: Vec<Arc<ReplayedBlock>>,
    pub attempts: Vec<Attempt>,
    pub cases: VecDeque<Case>,
    /// Whether the scripted leader sends agave and Tandem different blocks for the last slot of each of its windows.
    pub sends_duplicates: bool,
    blockhash: Arc<Mutex<Hash>>,
}

impl Driver {
    pub fn new(peer: Peer<2>, cases: VecDeque<Case>) -> Self {
        let genesis = peer.chain.blocks[&0].clone();
        let blockhash = Arc::new(Mutex::new(genesis.bank.last_blockhash()));
        send_transfers(&peer, &blockhash);
        Self { peer, notarized: vec![genesis], attempts: Vec::new(), cases, sends_duplicates: false, blockhash }
    }

    /// Runs until all test blocks are sent, and agave and Tandem each have `wanted` finalized UpdateParent blocks.
    pub fn run(&mut self, wanted: usize) -> Result<(), Failure> {
        let mut windows = (0..WINDOWS_MAX).map(|window| window * WINDOW);
        let mut next_window =
            || windows.next().ok_or(Failure::failed(format!("the test is not done after {WINDOWS_MAX} windows")));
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

    /// Returns the fast-finalized blocks with an UpdateParent marker that `client` (0: agave, 1: Tandem) produced.
    pub fn finalized_with_marker(&self, client: usize) -> Vec<&ReplayedBlock> {
        let is_leader = |slot| self.peer.chain.leader(slot) == Some(self.peer.clients()[client].identity);
        let blocks = self.notarized.iter().map(Arc::as_ref).filter(|replayed| replayed.discarded.is_some());
        blocks.filter(|replayed| is_leader(replayed.block.slot) && self.is_fast_finalized(replayed.block)).collect()
    }

    pub fn is_fast_finalized(&self, Block { slot, id }: Block) -> bool {
        self.peer.network.certificates.contains(&CertificateType::FinalizedFast { slot, block: id })
    }

    /// Finalizes one leader window with only agave's and the scripted validator's votes, because Tandem starts to vote
    /// only after it sees the root advance. Returns whether Tandem has voted in the window.
    pub fn join_window(&mut self, first: Slot) -> Result<bool, Failure> {
        let mut is_skipping = false;
        for slot in first.max(1)..first + WINDOW {
            self.wait(VOTE_TIMEOUT, |peer| is_skipping || peer.network.votes(slot)[0].is_some())?;
            let is_voted = !is_skipping && matches!(self.peer.network.votes(slot)[0], Some(FirstVote::Notarize(_)));
            is_skipping = !is_voted || !self.wait_for_replay(slot)?;
            self.certify(slot, self.peer.chain.blocks.get(&slot).cloned())?;
            if !is_skipping {
                self.peer.network.send_vote(Vote::Finalize { slot });
            }
        }
        let has_voted = (first..first + WINDOW).any(|slot| self.peer.network.votes(slot)[1].is_some());
        Ok(has_voted && self.notarized.len() > 1)
    }

    /// Runs one leader window. `provoke` skips its last block, so that the next leader must send UpdateParent.
    pub fn run_window(&mut self, first: Slot, provoke: bool) -> Result<(), Failure> {
        let lab = Some(self.peer.identity.pubkey());
        let (leader, next_leader) = (self.peer.chain.leader(first), self.peer.chain.leader(first + WINDOW));
        let mut is_skipping = false;
        for slot in first.max(1)..first + WINDOW {
            let mut block = match (is_skipping, leader == lab) {
                (true, _) => None,
                (false, true) if self.sends_duplicates && slot + 1 == first + WINDOW => self.lead_twice(slot)?,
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

    /// Returns the block that agave or Tandem made in `slot`, if both vote for it and the test has replayed it.
    pub fn follow(&mut self, slot: Slot) -> Result<Option<Arc<ReplayedBlock>>, Failure> {
        let [Some(FirstVote::Notarize(agave)), Some(FirstVote::Notarize(tandem))] =
            self.wait_for_votes(slot, VOTE_TIMEOUT)?
        else {
            println!("slot {slot}: skipped, the votes of agave and tandem are {:?}", self.peer.network.votes(slot));
            return Ok(None);
        };
        if agave != tandem {
            return Err(Failure::failed(format!("slot {slot}: agave votes for block {agave}, tandem for {tandem}")));
        }
        self.wait_for_replay(slot)?;
        match replay_slot(&mut self.peer, slot)? {
            Some(replayed) if replayed.block.id != agave => Err(Failure::failed(format!(
                "slot {slot}: the clients vote for block {agave}, not for {}",
                replayed.block.id
            ))),
            replayed => Ok(replayed),
        }
    }

    /// Sends the scripted leader's block for `slot`. Returns it if it is valid and both agave and Tandem vote for it.
    fn lead(&mut self, slot: Slot) -> Result<Option<Arc<ReplayedBlock>>, Failure> {
        let ready = self.notarized.last().unwrap().clone();
        let builder = self.peer.builder(slot);
        let (case, (built, marker_set)) = match self.case_for(slot, &ready) {
            Some((case, parents)) => (Some(case), with_marker(&builder, case.kind, &parents)),
            None => (None, (builder.plain(&ready)?, 0)),
        };
        let [early, late] = split(&built, marker_set, case.map_or(Delivery::InOrder, |case| case.delivery));
        self.peer.network.send_shreds(&early)?;
        if case.is_some() {
            thread::sleep(DELIVERY_PAUSE);
        }
        self.peer.network.send_shreds(&late)?;

        let replayed = Arc::new(built.replayed);
        let votes = self.wait_for_votes(slot, if case.is_some() { CERTIFICATE_TIMEOUT } else { VOTE_TIMEOUT })?;
        if let Some(case) = case {
            self.record(Attempt { case, block: replayed.block, votes });
        }
        let is_valid = case.is_none_or(|case| case.kind.is_valid());
        if !is_valid || votes != [Some(FirstVote::Notarize(replayed.block.id)); 2] {
            return Ok(None);
        }
        self.peer.chain.blocks.insert(slot, replayed.clone());
        Ok(Some(replayed))
    }

    /// Sends agave and Tandem different blocks for `slot`. Returns the one sent to agave if agave votes for it.
    fn lead_twice(&mut self, slot: Slot) -> Result<Option<Arc<ReplayedBlock>>, Failure> {
        let (ready, builder) = (self.notarized.last().unwrap().clone(), self.peer.builder(slot));
        let loser = builder.plain(&ready)?;
        ready.bank.forks().purge(slot);
        let versions = [builder.plain(&ready)?, loser];
        // Tandem is paused, so that agave has its own version before Tandem retransmits the other.
        self.peer.clients()[1].signal(Signal::STOP);
        for client in [1, 0] {
            self.peer.network.send_shreds_to(client, &split(&versions[client], 0, Delivery::InOrder).concat())?;
        }
        let waited = self.wait(VOTE_TIMEOUT, |peer| peer.network.votes(slot)[0].is_some());
        self.peer.clients()[1].signal(Signal::CONT);
        waited?;
        let ([winner, _], votes) =
            (versions.map(|built| Arc::new(built.replayed)), self.wait_for_votes(slot, VOTE_TIMEOUT)?);
        self.peer.chain.blocks.insert(slot, winner.clone());
        Ok(Some(winner).filter(|winner| votes[0] == Some(FirstVote::Notarize(winner.block.id))))
    }

    /// Returns the next UpdateParent test case, if it can be sent in `slot` and the parent blocks that it needs exist.
    fn case_for<'a>(&'a self, slot: Slot, ready: &'a ReplayedBlock) -> Option<(Case, Parents<'a>)> {
        let case = *self.cases.front()?;
        let below_root = self.notarized.iter().rev().nth(BELOW_ROOT_DEPTH)?;
        let skipped = match (case.kind, slot % WINDOW) {
            (Kind::NotFirstSlotOfWindow, 1) => ready,
            (Kind::NotFirstSlotOfWindow, _) | (_, 1..) => return None,
            (_, 0) => self.peer.chain.blocks.get(&(slot - 1)).filter(|block| block.parent == ready.block)?,
        };
        Some((case, Parents { ready, skipped, below_root }))
    }

    /// Records the votes on a test block. A rejected valid block is tried again, as a busy client may have timed out.
    fn record(&mut self, attempt: Attempt) {
        let case = self.cases.pop_front().unwrap();
        println!("slot {}: {:?} {:?}: {:?}", attempt.block.slot, case.kind, case.delivery, attempt.votes);
        let tries = 1 + self.attempts.iter().filter(|earlier| earlier.case == case).count();
        if case.kind.is_valid() && !attempt.is_as_expected() && tries < TRIES_MAX {
            self.cases.push_back(case);
        }
        self.attempts.push(attempt);
    }

    /// Waits for the leader of `slot` to start its block optimistically, before ParentReady. Returns whether it did.
    fn wait_for_optimistic_start(&mut self, slot: Slot) -> Result<bool, Failure> {
        let has_started = self.wait(Duration::from_secs(2), |peer| sets_started(peer, slot) > 0)?;
        if has_started {
            // A second FEC set has transactions, which the marker will discard.
            self.wait(Duration::from_millis(200), |peer| sets_started(peer, slot) > 1)?;
        } else {
            println!("slot {slot}: the leader did not start before ParentReady");
        }
        Ok(has_started)
    }

    /// Repeats the scripted vote for `block`, or Skip without one, until agave or Tandem sends back the certificate.
    pub fn certify(&mut self, slot: Slot, block: Option<Arc<ReplayedBlock>>) -> Result<(), Failure> {
        let (vote, certificates) = match block.as_ref().map(|replayed| replayed.block.id) {
            Some(block) => (
                Vote::Notarize { slot, block },
                vec![CertificateType::Notarized { slot, block }, CertificateType::FinalizedFast { slot, block }],
            ),
            None => (Vote::Skip { slot }, vec![CertificateType::Skipped { slot }]),
        };
        let is_certified = |peer: &Peer<2>| certificates.iter().any(|it| peer.network.certificates.contains(it));
        let started = Instant::now();
        loop {
            self.peer.network.send_vote(vote);
            if self.wait(Duration::from_secs(1), is_certified)? {
                break;
            }
            if started.elapsed() > CERTIFICATE_TIMEOUT {
                return Err(Failure::failed(format!(
                    "no certificate for {vote:?}; the clients voted {:?}",
                    self.peer.network.votes(slot)
                )));
            }
        }
        if let Some(block) = block {
            *self.blockhash.lock().unwrap() = block.bank.last_blockhash();
            self.notarized.push(block);
        }
        Ok(())
    }

    pub fn wait_for_votes(&mut self, slot: Slot, timeout: Duration) -> Result<[Option<FirstVote>; 2], Failure> {
        self.wait(timeout, |peer| peer.network.votes(slot).iter().all(Option::is_some))?;
        Ok(self.peer.network.votes(slot))
    }

    fn wait_for_replay(&mut self, slot: Slot) -> Result<bool, Failure> {
        self.peer.wait(REPLAY_TIMEOUT, |peer| Ok(replay_slot(peer, slot)?.is_some()))
    }

    pub fn wait(&mut self, timeout: Duration, is_done: impl Fn(&Peer<2>) -> bool) -> Result<bool, Failure> {
        self.peer.wait(timeout, |peer| Ok(is_done(peer)))
    }
}

/// Replays the one block that a client has made in `slot`, once it is complete.
fn replay_slot(peer: &mut Peer<2>, slot: Slot) -> Result<Option<Arc<ReplayedBlock>>, Failure> {
    let block = peer.chain.complete.keys().rfind(|block| block.slot == slot).copied();
    block.map_or(Ok(None), |block| peer.chain.replay(block))
}

/// Returns the number of FEC sets of which a shred has arrived, for a slot that is not replayed yet.
fn sets_started(peer: &Peer<2>, slot: Slot) -> usize {
    peer.chain.pending.get(&slot).map_or(0, |sets| sets.len())
}

const WINDOWS_MAX: u64 = 600;
const TRIES_MAX: usize = 4;
/// How many notarized blocks to go back to find one below the root, for the test case `Kind::NewParentBelowRoot`.
const BELOW_ROOT_DEPTH: usize = 12;
/// The pause between a test block's two parts, to let the first be replayed. It is far below the 800 ms skip timeout.
const DELIVERY_PAUSE: Duration = Duration::from_millis(150);
/// The wait for agave's and Tandem's votes, after which the scripted validator votes to skip the slot.
const VOTE_TIMEOUT: Duration = Duration::from_secs(5);
const REPLAY_TIMEOUT: Duration = Duration::from_secs(1);
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(60);
