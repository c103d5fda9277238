//! Signs the login to a block engine or a BAM node. The challenge is untrusted, so it is never signed as it is.

use {
    crate::{Keyring, Permit, Refusal},
    std::sync::Arc,
    tandem_signer::{Payload, engine_login_text},
    tandem_types::{Pubkey, Signature},
};

/// Signs logins to a block engine or a BAM node, and nothing else.
#[derive(Clone)]
pub struct EngineKeys(Arc<Keyring>);

impl Keyring {
    /// Returns the handle for signing logins to a block engine or a BAM node.
    pub fn engine_keys(self: &Arc<Self>) -> EngineKeys {
        EngineKeys(self.clone())
    }
}

impl EngineKeys {
    /// Returns the block engine login text `<identity>-<challenge>` and its signature.
    pub fn sign_login(
        &self,
        identity: &Pubkey,
        permit: &Permit,
        challenge: &str,
    ) -> Result<(String, Signature), Refusal> {
        Ok((engine_login_text(identity, challenge), self.sign(identity, permit, Payload::EngineLogin(challenge))?))
    }

    /// Signs a BAM node's login challenge after BAM's fixed prefix.
    pub fn sign_bam_login(&self, identity: &Pubkey, permit: &Permit, challenge: &str) -> Result<Signature, Refusal> {
        self.sign(identity, permit, Payload::BamLogin(challenge))
    }

    fn sign(&self, identity: &Pubkey, permit: &Permit, login: Payload<'_>) -> Result<Signature, Refusal> {
        permit.admits(permit.term())?;
        if self.0.identity() != Some(*identity) {
            return Err(Refusal::NoIdentityKey(*identity));
        }
        Ok(self.0.identity_key(identity)?.sign_payload(login)?)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_types::{Keypair, Term},
    };

    #[test]
    fn a_challenge_is_signed_only_behind_the_identity_and_under_a_live_permit() {
        let keyring = Arc::new(Keyring::new(Keypair::new()));
        let identity = keyring.hold_identity(Keypair::new());
        let (keys, permit) = (keyring.engine_keys(), keyring.unlock(Term(3)));
        for challenge in ["abcdefghi", "bls-key-derive-alpenglow", &"r".repeat(32)] {
            let (text, signature) = keys.sign_login(&identity, &permit, challenge).unwrap();
            assert_eq!(text, format!("{identity}-{challenge}"));
            assert!(tandem_types::verify_signature(&signature, &identity, text.as_bytes()));
        }
        for bytes in [0, 129] {
            assert_eq!(
                keys.sign_login(&identity, &permit, &"x".repeat(bytes)),
                Err(tandem_signer::Denial::Challenge { bytes }.into())
            );
        }
        let is_refused = |bytes: &usize| keys.sign_bam_login(&identity, &permit, &"x".repeat(*bytes)).is_err();
        assert_eq!(Vec::from_iter((0..130).filter(is_refused)), [0, 8, 129]);
        assert_eq!(keys.sign_login(&keyring.standby(), &permit, "x"), Err(Refusal::NoIdentityKey(keyring.standby())));
        keyring.lock();
        assert_eq!(keys.sign_login(&identity, &permit, "x"), Err(Refusal::Locked));
    }
}
