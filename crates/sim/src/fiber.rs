//! Runs blocking code as a fiber (a stackful coroutine) that the simulator can schedule.
//!
//! `VoteStore` blocks in `Kv::txn` and `RetryClock::pause`, and has its own thread in a real node. A fiber yields
//! wherever it would block. So the real store code runs unchanged, and any step of another node can come between two of
//! its calls. Threads that take turns would be twenty times slower.
//!
//! A fiber and the simulator exchange data through a thread-local, because only one of them runs at a time.

use {
    crate::messages::{FiberInput, RoleInput},
    generator::{Generator, Gn},
    std::{cell::RefCell, sync::Arc, time::Duration},
    tandem_failover::VoterInput,
    tandem_fence::{
        client::RetryClock,
        kv::{Kv, KvError, Txn, TxnReply},
        proofs::LeaderSlotClaim,
        records::Nonce,
    },
    tandem_identity::{SignedTowerVote, SignedVotes},
    tandem_types::{Slot, UnixMillis},
};

/// The reason why a fiber has yielded to the simulator.
#[derive(Debug)]
pub enum Wait {
    Input,
    /// The fiber waits for etcd's reply to a transaction.
    Txn {
        /// The id of the only etcd cluster that may apply the transaction, if it is restricted.
        store: Option<u64>,
        txn: Txn,
        deadline: Duration,
    },
    Pause(Duration),
    /// The fiber is at a point where the simulator may pause or kill the process.
    Point(&'static str),
    Ended,
}

pub enum Answer {
    Input(FiberInput),
    Txn(Result<TxnReply, KvError>),
    Go,
}

/// An output that a fiber produced before it yielded.
pub enum FiberOutput {
    Role(RoleInput),
    Voter(VoterInput),
    /// A message to another fiber: a request for the vote store worker, or its result for the voting driver.
    Lane(FiberInput),
    SlotClaimed(LeaderSlotClaim),
    SlotRefused(Slot),
    Release(Box<SignedTowerVote>),
    ReleaseVotes(SignedVotes),
    /// The vote store refused a write or became unreachable, so this process must step down.
    Over(&'static str),
    /// The result of `failover recover`. `as_it_is` is set if the operator declared the vote store complete.
    StoreRecovery {
        /// Whether `failover recover` kept the stored vote history, or `None` if the command was refused.
        done: Option<bool>,
        as_it_is: bool,
    },
    /// A check inside the fiber has found a violated invariant.
    Broken(String),
    /// The process has hit a fatal error.
    Failed(String),
}

#[derive(Default)]
struct Mailbox {
    answer: Option<Answer>,
    now: Duration,
    wall: UnixMillis,
    out: Vec<FiberOutput>,
}

thread_local! {
    static MAILBOX: RefCell<Mailbox> = RefCell::default();
    /// The counter that supplies unique nonces for vote store writes. Their values do not affect the simulation.
    static NONCES: RefCell<u64> = const { RefCell::new(0) };
}

/// The size of a fiber's stack in words. It is 256 KiB, of which only the used pages are touched.
const STACK_WORDS: usize = 0x8000;

pub struct Fiber {
    coroutine: Generator<'static, (), Wait>,
}

impl Fiber {
    /// Creates a fiber, which starts to run `body` at its first `resume`.
    pub fn spawn(body: impl FnOnce() + Send + 'static) -> Self {
        let coroutine = Gn::new_opt(STACK_WORDS, move || {
            body();
            Wait::Ended
        });
        Self { coroutine }
    }

    /// Runs until the fiber waits again. `now` is its clock, `wall` its wall clock.
    pub fn resume(&mut self, now: Duration, wall: UnixMillis, answer: Answer) -> (Wait, Vec<FiberOutput>) {
        MAILBOX.with_borrow_mut(|mailbox| *mailbox = Mailbox { answer: Some(answer), now, wall, out: Vec::new() });
        let ask = self.coroutine.resume().unwrap_or(Wait::Ended);
        (ask, MAILBOX.with_borrow_mut(|mailbox| std::mem::take(&mut mailbox.out)))
    }
}

/// Yields from inside a fiber until the simulator resumes it with an answer.
#[allow(
    deprecated,
    reason = "the scope that replaces it cannot reach into a `Box<dyn Kv>`, which lives as long as it likes"
)]
fn ask(ask: Wait) -> Answer {
    generator::yield_with(ask);
    MAILBOX.with_borrow_mut(|mailbox| mailbox.answer.take()).expect("invariant: a fiber is resumed with an answer")
}

/// Yields until the fiber's next input arrives, and returns it.
pub fn next_input() -> FiberInput {
    loop {
        if let Answer::Input(input) = ask(Wait::Input) {
            return input;
        }
    }
}

/// Yields at a point where the simulator may pause or kill the process.
pub fn point(name: &'static str) {
    ask(Wait::Point(name));
}

/// Queues an output, which the simulator handles when the fiber next yields.
pub fn send(out: FiberOutput) {
    MAILBOX.with_borrow_mut(|mailbox| mailbox.out.push(out));
}

/// Returns the monotonic time of the running fiber's process.
pub fn now() -> Duration {
    MAILBOX.with_borrow(|mailbox| mailbox.now)
}

/// Returns the wall-clock time of the running fiber's machine.
pub fn wall_clock() -> UnixMillis {
    MAILBOX.with_borrow(|mailbox| mailbox.wall)
}

/// A client for the simulated etcd. `_lock` stands for the file lock that a file-based vote store would hold.
pub struct SimKv {
    pub _lock: Option<Arc<()>>,
}

impl Kv for SimKv {
    fn txn(&mut self, txn: &Txn, deadline: Duration) -> Result<TxnReply, KvError> {
        self.call(None, txn, deadline)
    }

    fn txn_in(&mut self, store: u64, txn: &Txn, deadline: Duration) -> Result<TxnReply, KvError> {
        self.call(Some(store), txn, deadline)
    }

    fn describe(&self) -> String {
        "simulated etcd".into()
    }
}

impl SimKv {
    fn call(&self, store: Option<u64>, txn: &Txn, deadline: Duration) -> Result<TxnReply, KvError> {
        match ask(Wait::Txn { store, txn: txn.clone(), deadline }) {
            Answer::Txn(answer) => answer,
            Answer::Input(_) | Answer::Go => {
                Err(KvError::Unavailable { endpoint: self.describe(), reason: "no answer".into() })
            }
        }
    }
}

pub struct SimPace;

impl RetryClock for SimPace {
    fn now(&mut self) -> Duration {
        MAILBOX.with_borrow(|mailbox| mailbox.now)
    }

    fn pause(&mut self, span: Duration) {
        ask(Wait::Pause(span));
    }

    fn nonce(&mut self) -> Nonce {
        NONCES.with_borrow_mut(|drawn| {
            *drawn += 1;
            Nonce(*drawn)
        })
    }
}
