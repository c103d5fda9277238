//! Signs block engine and BAM logins with the identity key, while this machine is known to own the identity.

use {
    crate::shared::Shared,
    std::sync::{Arc, Mutex, PoisonError},
    tandem_block_engine::{Authority, Login},
    tandem_env::SeenPause,
    tandem_identity::{EngineKeys, Permit},
    tandem_types::{MonoTime, Pubkey, Signature},
};

pub(super) struct SessionAuthority {
    shared: Shared,
    keys: EngineKeys,
    owner: Arc<(Pubkey, Permit)>,
    /// The process freezes (such as a VM pause) that this session has noticed, and when it noticed the last one.
    pauses: Mutex<(SeenPause, MonoTime)>,
}

impl SessionAuthority {
    pub(super) fn new(shared: Shared, keys: EngineKeys, owner: Arc<(Pubkey, Permit)>, now: MonoTime) -> Self {
        // The login gate has dealt with the earlier pauses.
        let mut seen = SeenPause::default();
        shared.node_state.pulse.slept(now, &mut seen);
        Self { shared, keys, owner, pauses: Mutex::new((seen, MonoTime::ZERO)) }
    }
}

impl Authority for SessionAuthority {
    fn identity(&self) -> Pubkey {
        self.owner.0
    }

    fn is_owner(&self) -> bool {
        let (now, permit) = (self.shared.clock.now(), &self.owner.1);
        let (seen, paused_at) = &mut *self.pauses.lock().unwrap_or_else(PoisonError::into_inner);
        if self.shared.node_state.pulse.slept(now, seen) {
            *paused_at = now;
        }
        let write = self.shared.leading.newest_write.load_full();
        permit.valid() && write.is_some_and(|write| write.proves(permit.term(), *paused_at, now))
    }

    fn sign_login(&self, challenge: &str) -> Result<Login, String> {
        let (identity, permit) = &*self.owner;
        let (text, signature) =
            self.keys.sign_login(identity, permit, challenge).map_err(|refusal| refusal.to_string())?;
        Ok(Login { text, signature })
    }

    fn sign_bam_login(&self, challenge: &str) -> Result<Signature, String> {
        let (identity, permit) = &*self.owner;
        self.keys.sign_bam_login(identity, permit, challenge).map_err(|refusal| refusal.to_string())
    }
}
