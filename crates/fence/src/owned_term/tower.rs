//! Checks and records Tower votes.

use {
    super::GuardedKey,
    crate::{
        client::Client,
        error::RecordError,
        kv::{Op, TxnReply},
        owned_term::OwnedTerm,
        proofs::{RecordPosition, RecordedTowerVote},
        tower::{
            StoredTower, TowerSigner,
            check::{check, check_lockouts, well_formed},
            decision::{Tower, TowerVoteDecision},
        },
    },
};

impl OwnedTerm {
    /// Returns the tower that the next vote is checked against.
    pub fn tower(&self) -> Option<&StoredTower> {
        self.tower.as_ref()
    }

    /// Checks a Tower vote independently, stores it if we still own the identity, and returns the proof for signing.
    pub fn record(
        &mut self,
        client: &mut Client,
        decision: TowerVoteDecision,
        signer: &dyn TowerSigner,
    ) -> Result<RecordedTowerVote, RecordError> {
        self.check_voter(decision.identity, decision.vote_account)?;
        self.check_voter(signer.identity(), decision.vote_account)?;
        // The chain's tower replaces an older stored one, whose lockouts still bind.
        let outdated = self.tower.as_ref().filter(|tower| tower.last_slot() < self.base.last_slot());
        outdated.map_or(Ok(()), |outdated| check_lockouts(outdated.tower(), &decision))?;
        let tower = self.tower.as_ref().filter(|_| outdated.is_none());
        check(tower.map_or(&self.base, StoredTower::tower), tower.and_then(StoredTower::last_vote), &decision)?;
        let next = StoredTower::of_decision(&decision, tower, signer);
        let at = self.write_tower(client, next.ok_or(RecordError::NoKey { identity: decision.identity })?)?;
        Ok(RecordedTowerVote { decision, at })
    }

    /// Sets the on-chain tower that the first vote is checked against, if the vote store has no newer one.
    pub fn adopt_chain_tower(&mut self, base: Tower) -> Result<(), RecordError> {
        well_formed(&base)?;
        self.base = base;
        Ok(())
    }

    /// Stores a tower from agave's tower file. Returns false, without writing, if the stored one is at least as new.
    pub fn import_tower(&mut self, client: &mut Client, tower: StoredTower) -> Result<bool, RecordError> {
        let is_newer = self.tower.as_ref().is_none_or(|present| present.last_slot() < tower.last_slot());
        if is_newer { self.write_tower(client, tower).map(|_| true) } else { Ok(false) }
    }

    /// Writes the tower again if Tandem's and agave's keys differ in `reply`, so that agave cannot load an outdated
    /// one. They differ after agave has voted, or after Tandem has voted without `--etcd-mirror-agave-keys`.
    pub fn sync_tower_keys(&mut self, client: &mut Client, reply: &TxnReply) -> Result<(), RecordError> {
        let Some(tower) = self.tower.clone() else { return Ok(()) };
        let is_current = |key: String| reply.get(&key).is_some_and(|found| found.value == tower.bytes());
        if self.fence.keys.towers().all(is_current) { Ok(()) } else { self.write_tower(client, tower).map(drop) }
    }

    fn write_tower(&mut self, client: &mut Client, tower: StoredTower) -> Result<RecordPosition, RecordError> {
        let bytes = tower.bytes().to_vec();
        let mirror = self.fence.keys.agave().map(|agave| Op::Put { key: agave.tower.clone(), value: bytes.clone() });
        let at = self.write(client, &[(GuardedKey::Tower, bytes)], Vec::from_iter(mirror))?;
        self.stored.last_vote = self.stored.last_vote.max(tower.last_slot());
        self.tower = Some(tower);
        Ok(at)
    }
}
