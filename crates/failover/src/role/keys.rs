//! Holds the keypair that comes with `set-identity` until the request is answered.

use {
    super::RoleDriver,
    tandem_role::event::{RefusalKind, RequestId},
    tandem_types::{Keypair, Signer},
};

impl RoleDriver {
    /// Keeps the keypair of a `set-identity` request that was not refused at once.
    pub(super) fn keep_key(&mut self, request: RequestId, keypair: Keypair) {
        let identity = keypair.pubkey();
        if !self.unanswered.contains(&request) {
            return;
        }
        if self.machine.identity() != Some(identity) {
            self.standby_keys.insert(request, keypair);
        } else if self.keyring.identity() != Some(identity) {
            self.brought = Some((request, self.keyring.exchange_identity(keypair)));
        }
    }

    /// Restores the earlier identity key after a refused `set-identity`. The new key stays if the vote store did not
    /// answer the claim of the identity, because that claim may have succeeded.
    pub(super) fn settle_key(&mut self, request: RequestId, refused: Option<RefusalKind>) {
        let Some((_, before)) = self.brought.take_if(|(brought_by, _)| *brought_by == request) else { return };
        if refused.is_some_and(|kind| kind != RefusalKind::Unresolved) {
            self.keyring.put_back_identity(before);
        }
    }
}
