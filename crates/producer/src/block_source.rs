//! Chooses who supplies the transactions for our blocks: BAM, else Jito's block engine, else only our own queue.
//!
//! BAM refuses logins shortly before a leader window. So after a takeover the machine also logs in to the block engine,
//! and logs out of it once the BAM session is ready. A [`LoginGate`] decides when each login is allowed.

use {
    crate::engine_login::{AcceptedWrite, LoginAction, LoginGate},
    std::time::Duration,
    tandem_types::{MonoTime, Term},
};

/// An external service that supplies transactions to a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Service {
    Bam,
    Engine,
}

impl Service {
    /// All transaction suppliers, the preferred one first.
    pub const ALL: [Self; 2] = [Self::Bam, Self::Engine];
}

/// The login state for BAM and for the block engine.
#[derive(Default, Debug)]
pub struct BlockSources {
    gates: [LoginGate; 2],
    is_configured: [bool; 2],
    is_ready: [bool; 2],
}

impl BlockSources {
    /// Notes that the operator has chosen another server for a service, or none. The caller drops the old session.
    pub fn configure(&mut self, now: MonoTime, service: Service, is_configured: bool) {
        self.gates[service as usize].poll(now, None, None);
        (self.is_configured[service as usize], self.is_ready[service as usize]) = (is_configured, false);
    }

    /// Returns the next login to or logout from BAM or the block engine. See `LoginGate::poll` for the arguments.
    pub fn poll(
        &mut self,
        now: MonoTime,
        term: Option<Term>,
        write: Option<AcceptedWrite>,
    ) -> Option<(Service, LoginAction)> {
        Service::ALL.into_iter().find_map(|service| {
            let is_displaced = service == Service::Engine && self.is_ready[Service::Bam as usize];
            let term = term.filter(|_| self.is_configured[service as usize] && !is_displaced);
            let action = self.gates[service as usize].poll(now, term, write)?;
            self.is_ready[service as usize] = false;
            Some((service, action))
        })
    }

    /// Notes that `service` has accepted the login, and has named a block builder that the operator allows.
    pub fn session_ready(&mut self, service: Service) {
        self.is_ready[service as usize] = true;
    }

    /// Notes that a login has failed or a session has ended.
    pub fn session_ended(&mut self, now: MonoTime, service: Service) {
        let was_ready = std::mem::take(&mut self.is_ready[service as usize]);
        let delay_max = if service == Service::Bam && !was_ready { BAM_RETRY_DELAY_MAX } else { RETRY_DELAY_MAX };
        self.gates[service as usize].session_ended(now, delay_max);
        // A successor's login may have ended it, so the other service needs new proof of ownership too.
        self.doubt_ownership(now);
    }

    /// Blocks new logins until a vote store write proves that we still own the identity, as after a process pause.
    pub fn doubt_ownership(&mut self, now: MonoTime) {
        self.gates.iter_mut().for_each(|gate| gate.doubt(now));
    }

    /// Returns the service that supplies blocks now, or `None` for our own queue alone.
    pub fn supplier(&self) -> Option<Service> {
        Service::ALL.into_iter().find(|service| self.is_ready[*service as usize])
    }
}

const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// The longest delay between BAM login attempts. It is short because BAM accepts them only between our leader windows.
const BAM_RETRY_DELAY_MAX: Duration = Duration::from_secs(1);
