//! Simulates two machines that share one block engine, with the product's `LoginGate` on each.
//!
//! Ownership moves at random, also away from a machine that is paused or cut off from the store, and that therefore
//! stays unlocked. The engine keeps only the newest login.

use {
    crate::{Violation, rng::Rng},
    tandem_producer::engine_login::{AcceptedWrite, LoginAction, LoginGate},
    tandem_types::{Term, Tick},
};

#[derive(Default)]
struct Machine {
    gate: LoginGate,
    permit: Option<Term>,
    accepted: Option<AcceptedWrite>,
    in_flight: Option<Write>,
    session: Option<Session>,
    paused_until: u64,
    cut_off_until: u64,
    /// This machine has seen its session end because the owner of this term logged in.
    displaced_by: Term,
}

struct Write {
    write: AcceptedWrite,
    lands_at: u64,
    answered_at: u64,
    is_accepted: Option<bool>,
}

#[derive(Clone, Copy, PartialEq)]
enum Session {
    LoggingIn {
        term: Term,
        arrives_at: u64,
    },
    Open(Term),
    /// The engine has ended the session, and the machine has not heard of it yet.
    Ended {
        by: Term,
        heard_at: u64,
    },
}

struct World {
    rng: Rng,
    now: u64,
    owner: (usize, Term),
    machines: [Machine; 2],
}

/// Runs one history, and returns what went wrong in it.
pub fn run_engine_login_seed(seed: u64) -> Option<Violation> {
    let mut world = World { rng: Rng::new(seed), now: 0, owner: (0, Term(1)), machines: Default::default() };
    world.machines[0].permit = Some(Term(1));
    let violation = |oracle, what: &str| Some(Violation { oracle, what: what.to_owned() });
    while world.now < FAULTS_UNTIL_MS + HEALING_MS {
        world.now += STEP_MS;
        if world.now < FAULTS_UNTIL_MS && world.rng.permille(3) {
            world.disturb();
        }
        for index in 0..2 {
            world.advance_outside(index);
            if world.machines[index].paused_until > world.now {
                continue;
            }
            let has_logged_in = world.run_machine(index);
            let Machine { permit, displaced_by, session, .. } = world.machines[index];
            if has_logged_in && permit < Some(displaced_by) {
                return violation("no fight", "a fenced owner takes the connection back from its successor");
            }
            if permit.is_none() && session.is_some() {
                return violation("owner only", "a machine whose keys are locked keeps its session");
            }
        }
    }
    let (owner, term) = world.owner;
    let is_connected = world.machines[owner].session == Some(Session::Open(term));
    if is_connected { None } else { violation("connected", "the owner is not logged in long after the last fault") }
}

impl World {
    fn disturb(&mut self) {
        let (owner, term) = self.owner;
        let until = self.now + self.rng.between(100, 6_000);
        match self.rng.below(4) {
            0 => self.machines[owner].permit = None,
            1 => self.machines[owner].paused_until = until,
            2 => self.machines[owner].cut_off_until = until,
            _ => return self.end_session(owner, Term(0)),
        }
        self.owner = (1 - owner, Term(term.0 + 1));
        self.machines[1 - owner].permit = Some(self.owner.1);
    }

    /// Lets the store and the engine act on what a machine has sent. They do so even while that machine is paused.
    fn advance_outside(&mut self, index: usize) {
        let (now, machine) = (self.now, &mut self.machines[index]);
        let is_cut_off = machine.cut_off_until > now;
        if let Some(write) = machine.in_flight.as_mut().filter(|write| write.lands_at <= now && !is_cut_off) {
            write.is_accepted.get_or_insert(self.owner == (index, write.write.term));
        }
        if let Some(Session::LoggingIn { term, arrives_at }) = machine.session
            && arrives_at <= now
        {
            machine.session = Some(Session::Open(term));
            self.end_session(1 - index, term);
        }
    }

    fn end_session(&mut self, index: usize, by: Term) {
        if let Some(session @ Session::Open(_)) = &mut self.machines[index].session {
            *session = Session::Ended { by, heard_at: self.now + self.rng.between(0, 100) };
        }
    }

    /// Returns whether the machine has begun a login.
    fn run_machine(&mut self, index: usize) -> bool {
        let (now, tick, machine) = (self.now, Tick::from_millis(self.now), &mut self.machines[index]);
        if std::mem::take(&mut machine.paused_until) > 0 {
            machine.gate.process_paused(tick);
        }
        if let Some(Session::Ended { by, heard_at }) = machine.session
            && heard_at <= now
        {
            (machine.session, machine.displaced_by) = (None, by.max(machine.displaced_by));
            machine.gate.session_ended(tick);
        }
        match machine.in_flight.take_if(|write| write.answered_at <= now && write.is_accepted.is_some()) {
            Some(Write { write, is_accepted: Some(true), .. }) => machine.accepted = Some(write),
            Some(Write { write, .. }) => machine.permit = machine.permit.filter(|term| *term != write.term),
            None => {}
        }
        if let Some(term) = machine.permit.filter(|_| machine.in_flight.is_none()) {
            let (write, lands_at) = (AcceptedWrite { term, submitted_at: tick }, now + self.rng.between(0, 200));
            let answered_at = lands_at + self.rng.between(0, 600);
            machine.in_flight = Some(Write { write, lands_at, answered_at, is_accepted: None });
        }
        let action = machine.gate.poll(tick, machine.permit, machine.accepted);
        if let Some(action) = action {
            let term = machine.permit.filter(|_| action == LoginAction::LogIn);
            machine.session = term.map(|term| Session::LoggingIn { term, arrives_at: now + self.rng.between(0, 300) });
        }
        action == Some(LoginAction::LogIn)
    }
}

const STEP_MS: u64 = 10;
const FAULTS_UNTIL_MS: u64 = 30_000;
const HEALING_MS: u64 = 25_000;

#[cfg(test)]
mod tests {
    #[test]
    fn two_machines_never_fight_for_the_block_engine() {
        for seed in 0..5_000 {
            assert!(
                super::run_engine_login_seed(seed).inspect(|violation| println!("{violation:?}")).is_none(),
                "{seed}"
            );
        }
    }
}
