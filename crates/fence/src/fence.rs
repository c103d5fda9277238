//! Defines the conditions under which an owner writes, and what other crates may add to the kernel's transactions.

use {
    crate::{
        agave_keys::true_owner,
        error::{Fault, Quarantine},
        keys::Keys,
        kv::{Compare, Op, Revision, Txn, TxnReply},
        records::OwnerRecord,
        view::StoreView,
    },
    tandem_types::{InstanceId, Term},
};

/// The fencing token of the process that owns the identity. Vote store writes with it fail once another takes over.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fence {
    pub keys: Keys,
    pub term: Term,
    pub instance: InstanceId,
    /// The revision of the claim.
    pub revision: Revision,
}

impl Fence {
    /// Returns a transaction that runs `then` only while we own the identity and the vote account. It compares a
    /// per-process key besides `owner`, because a restored store may reuse our revision for another machine's claim.
    pub fn guard(&self, then: Vec<Op>) -> Txn {
        let claimed = [self.keys.owner(), self.keys.claim(self.instance)];
        let fenced = claimed.into_iter().chain(self.shared_keys().map(|(_, key)| key));
        let compares = fenced.map(|key| Compare { key, mod_revision: self.revision }).collect();
        Txn { compares, then, otherwise: StoreView::reads(&self.keys) }
    }

    /// Fails unless the owner record in `reply` is that of our claim.
    pub fn check_owner(&self, reply: &TxnReply) -> Result<(), Fault> {
        let is_unchanged = reply.revision_of(&self.keys.owner()) == self.revision;
        let is_ours = |owner: &OwnerRecord| (owner.term, owner.instance) == (self.term, self.instance);
        match true_owner(&self.keys, reply)? {
            Some(owner) if is_unchanged && is_ours(&owner) && !owner.released => Ok(()),
            owner => Err(Fault::Fenced { owner: owner.map(Box::new) }),
        }
    }

    /// Fails if the fence is why a write was refused. No claim changes only a shared key, so that means tampering.
    pub(crate) fn check_refusal(&self, reply: &TxnReply) -> Result<(), Fault> {
        self.check_owner(reply)?;
        let changed = self.shared_keys().find(|(_, key)| reply.revision_of(key) != self.revision);
        changed.map_or(Ok(()), |(name, key)| Err(foreign_write(name, &key, reply)))
    }

    /// Returns the keys that an agave node or another identity changes when it takes over, each after its name.
    fn shared_keys(&self) -> impl Iterator<Item = (&'static str, String)> {
        let agave = self.keys.agave().map(|agave| ("agave instance", agave.instance.clone()));
        agave.into_iter().chain(self.keys.account().map(|(_, key)| ("vote account", key)))
    }
}

pub(crate) fn foreign_write(name: &'static str, key: &str, reply: &TxnReply) -> Fault {
    let revision = reply.get(key).map_or(reply.revision, |entry| entry.mod_revision);
    Quarantine::ForeignWrite { key: name, revision }.into()
}

/// The caller's additions to a claim or a release, such as the audit log. They cannot weaken it: a compare can only
/// refuse the transaction, and a write to one of the kernel's keys panics.
#[derive(Default)]
pub struct Extras {
    pub compares: Vec<Compare>,
    pub writes: Vec<Op>,
    /// The keys to read last, whether or not the transaction succeeds.
    pub reads: Vec<String>,
}

impl Extras {
    pub(crate) fn add_to(self, mut txn: Txn, keys: &Keys) -> Txn {
        let is_allowed = |op: &Op| op.written_key().is_some_and(|key| !keys.decides_signing(key));
        assert!(self.writes.iter().all(is_allowed), "only the kernel writes the keys that decide who signs");
        let reads: Vec<_> = self.reads.into_iter().map(Op::get).filter(|op| !txn.otherwise.contains(op)).collect();
        txn.compares.extend(self.compares);
        txn.then = [self.writes, txn.then, reads.clone()].concat();
        txn.otherwise.extend(reads);
        txn
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_types::{Hash, Pubkey},
    };

    #[test]
    fn extra_writes_cannot_touch_the_kernels_keys() {
        let address = Pubkey::default();
        let keys = Keys::new(&Hash::default(), &address).for_account(&address).mirror_agave(&address);
        let is_allowed = |key| {
            let extras = Extras { writes: vec![Op::Delete { key }], ..Extras::default() };
            std::panic::catch_unwind(|| extras.add_to(Txn::default(), &keys)).is_ok()
        };
        let (claim, account) = (keys.claim(InstanceId([1; 16])), keys.account().unwrap().1);
        let others = [claim, account, keys.window(), keys.votes(), keys.vote_window(1)];
        assert!(!keys.owners_and_towers().chain(others).any(is_allowed));
        assert!(is_allowed(keys.directives().unwrap()));
    }
}
