//! Signs the login to a block engine or a BAM node. The challenge is untrusted, so it is never signed as it is.

use {
    crate::{Keyring, Permit, Refusal},
    std::sync::Arc,
    tandem_types::{Pubkey, Signature, Signer},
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
    ///
    /// The identity prefix keeps a hostile engine from getting anything else signed. With it, the text is too long for
    /// a shred's Merkle root, is not the text that derives the BLS key, and cannot be a transaction message, because
    /// its first byte would ask for more signers than the text has room for.
    pub fn sign_login(
        &self,
        identity: &Pubkey,
        permit: &Permit,
        challenge: &str,
    ) -> Result<(String, Signature), Refusal> {
        let text = format!("{identity}-{challenge}");
        self.sign(identity, permit, &text, challenge).map(|signature| (text, signature))
    }

    /// Signs a BAM node's login challenge after BAM's fixed prefix. The signature cannot be misused for a transaction,
    /// because the prefix's first byte, read as a message header, asks for 88 signers.
    pub fn sign_bam_login(&self, identity: &Pubkey, permit: &Permit, challenge: &str) -> Result<Signature, Refusal> {
        self.sign(identity, permit, &format!("X_OFF_CHAIN_JITO_BAM_V1\0{challenge}"), challenge)
    }

    fn sign(&self, identity: &Pubkey, permit: &Permit, text: &str, challenge: &str) -> Result<Signature, Refusal> {
        permit.admits(permit.term())?;
        // The signature of any 32 bytes is valid for the shreds that have them as their Merkle root.
        let is_like_a_root = text.len() == 32;
        if is_like_a_root || !(1..=CHALLENGE_BYTES_MAX).contains(&challenge.len()) {
            return Err(Refusal::Challenge { bytes: challenge.len() });
        }
        if self.0.identity() != Some(*identity) {
            return Err(Refusal::NoIdentityKey(*identity));
        }
        Ok(self.0.identity_key(identity)?.sign_message(text.as_bytes()))
    }
}

const CHALLENGE_BYTES_MAX: usize = 128;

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
            assert_eq!(keys.sign_login(&identity, &permit, &"x".repeat(bytes)), Err(Refusal::Challenge { bytes }));
        }
        let is_refused = |bytes: &usize| keys.sign_bam_login(&identity, &permit, &"x".repeat(*bytes)).is_err();
        assert_eq!(Vec::from_iter((0..130).filter(is_refused)), [0, 8, 129]);
        assert_eq!(keys.sign_login(&keyring.standby(), &permit, "x"), Err(Refusal::NoIdentityKey(keyring.standby())));
        keyring.lock();
        assert_eq!(keys.sign_login(&identity, &permit, "x"), Err(Refusal::Locked));
    }
}
