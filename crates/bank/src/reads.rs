//! The public accessors of a bank.

use {
    crate::{Bank, BlockhashQueue, Forks, PreparedTx},
    agave_feature_set::FeatureSet,
    solana_account::AccountSharedData,
    solana_inflation::Inflation,
    solana_rent::Rent,
    solana_runtime_transaction::transaction_meta::TransactionMeta,
    solana_sdk_ids::sysvar,
    solana_slot_hashes::SlotHashes,
    solana_transaction_error::TransactionError,
    std::sync::{Arc, atomic::Ordering::Relaxed},
    tandem_accounts::Pin,
    tandem_epoch::{
        EpochStakes, InflationInputs, InflationRates, LeaderSchedule, RewardInfo, SlotLeader, SlotParams, VoteAccounts,
    },
    tandem_types::{BlockId, BlockKey, Epoch, EpochSchedule, Hash, Pubkey, Signature, Slot, UnixTimestamp},
};

impl Bank {
    /// Returns this bank's slot.
    pub fn slot(&self) -> Slot {
        self.slot
    }

    /// Returns the parent's slot, or 0 for the genesis bank.
    pub fn parent_slot(&self) -> Slot {
        self.parent_slot
    }

    /// Returns the parent bank, or `None` once this bank has become the root.
    pub fn parent(&self) -> Option<Arc<Bank>> {
        self.parent.read().expect("invariant: no panic while the parent is held").clone()
    }

    /// Returns the bank hash, or all zeros until the bank is frozen.
    pub fn hash(&self) -> Hash {
        self.frozen.get().copied().unwrap_or_default()
    }

    /// Returns the slot and the bank hash, or `None` until the bank is frozen.
    pub fn key(&self) -> Option<BlockKey> {
        self.frozen.get().map(|hash| BlockKey::new(self.slot, *hash))
    }

    /// Returns the parent's bank hash.
    pub fn parent_hash(&self) -> Hash {
        self.parent_hash
    }

    /// Returns whether the bank is frozen and has its hash.
    pub fn is_frozen(&self) -> bool {
        self.frozen.get().is_some()
    }

    /// Returns whether all ticks are registered, so that only `freeze` remains.
    pub fn is_complete(&self) -> bool {
        self.tick_height() == self.max_tick_height
    }

    /// Returns the block id, or `None` until it is set.
    pub fn block_id(&self) -> Option<BlockId> {
        *self.block_id.read().expect("invariant: no panic while the block id is held")
    }

    /// Sets the block id: the last FEC set's Merkle root under Tower BFT, and the double Merkle root under Alpenglow.
    pub fn set_block_id(&self, id: BlockId) {
        *self.block_id.write().expect("invariant: no panic while the block id is held") = Some(id);
    }

    /// Returns the epoch of this bank's slot.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the epoch schedule from the genesis.
    pub fn epoch_schedule(&self) -> &EpochSchedule {
        &self.chain.epoch_schedule
    }

    /// Returns the number of blocks before this one on its fork.
    pub fn block_height(&self) -> u64 {
        self.block_height
    }

    /// Returns the total supply in lamports.
    pub fn capitalization(&self) -> u64 {
        self.capitalization.load(Relaxed)
    }

    /// Returns the number of transactions since genesis, including failed ones.
    pub fn transaction_count(&self) -> u64 {
        self.transaction_count.load(Relaxed)
    }

    /// Returns the number of transaction signatures in this block.
    pub fn signature_count(&self) -> u64 {
        self.signature_count.load(Relaxed)
    }

    /// Returns the current tick height, counted from genesis.
    pub fn tick_height(&self) -> u64 {
        self.tick_height.load(Relaxed)
    }

    /// Returns the tick height at which this block is complete.
    pub fn max_tick_height(&self) -> u64 {
        self.max_tick_height
    }

    /// Returns the ticks per slot from the genesis.
    pub fn ticks_per_slot(&self) -> u64 {
        self.chain.ticks_per_slot
    }

    /// Returns the PoH hashes per tick, or `None` if the cluster has no fixed count.
    pub fn hashes_per_tick(&self) -> Option<u64> {
        self.hashes_per_tick
    }

    /// Returns the target duration of this slot in nanoseconds.
    pub fn ns_per_slot(&self) -> u128 {
        self.slot_params().ns_per_slot
    }

    /// Returns the slot duration and the block limits that apply to this slot.
    pub fn slot_params(&self) -> &SlotParams {
        self.slot_params.at(self.slot)
    }

    /// Returns the slot duration and the block limits for `slot`, according to this bank's features.
    pub fn slot_params_at(&self, slot: Slot) -> &SlotParams {
        self.slot_params.at(slot)
    }

    /// Returns the identity and vote account of this slot's leader.
    pub fn leader(&self) -> SlotLeader {
        self.leader
    }

    /// Returns the state that all banks share.
    pub fn forks(&self) -> &Arc<Forks> {
        &self.forks
    }

    /// Returns an account, or `None` if it has no lamports.
    pub fn account(&self, pubkey: &Pubkey) -> Option<AccountSharedData> {
        self.load(pubkey).map(|(account, _)| account)
    }

    /// Returns an account and the slot that last wrote it.
    pub fn account_with_slot(&self, pubkey: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        self.load(pubkey)
    }

    /// Visits each selected account until `is_cancelled` returns true.
    pub fn visit_accounts(
        &self,
        selection: &tandem_accounts::Selection,
        is_cancelled: impl Fn() -> bool,
        visit: impl FnMut(&Pubkey, &AccountSharedData),
    ) {
        self.forks.accounts.scan(selection, &self.ancestors, is_cancelled, visit);
    }

    /// Reads all accounts, and returns those that `wanted` accepts.
    pub fn scan_accounts(
        &self,
        wanted: impl Fn(&Pubkey, &AccountSharedData) -> bool,
    ) -> Vec<(Pubkey, AccountSharedData)> {
        self.forks.accounts.collect(None, &self.ancestors, wanted)
    }

    /// Returns the addresses that this slot has written so far. The list is empty once the slot is rooted.
    pub fn written_accounts(&self) -> Vec<Pubkey> {
        self.forks.accounts.keys_written_in(self.slot)
    }

    /// Keeps this frozen bank's accounts readable after later banks are rooted. Call it before any of those is rooted.
    pub fn pin(&self) -> Pin {
        self.forks.accounts.pin(&self.ancestors)
    }

    /// Returns the rent-exempt minimum for this data size, which is at least one lamport.
    pub fn minimum_balance(&self, data_bytes: usize) -> u64 {
        self.rent.minimum_balance(data_bytes).max(1)
    }

    /// Returns the newest blockhash, which is the parent's until this block's last tick.
    pub fn last_blockhash(&self) -> Hash {
        self.with_blockhashes(BlockhashQueue::last)
    }

    /// Returns whether `hash` is a recent blockhash that transactions may use in this bank. Nonces are not checked.
    pub fn is_blockhash_valid(&self, hash: &Hash) -> bool {
        self.with_blockhashes(|queue| queue.is_valid(hash, crate::checks::AGE_MAX))
    }

    /// Returns the last block height at which a transaction with this blockhash is valid.
    pub fn blockhash_last_valid_block_height(&self, hash: &Hash) -> Option<u64> {
        let age = self.with_blockhashes(|queue| queue.age(hash))?;
        Some((self.block_height + crate::checks::AGE_MAX).saturating_sub(age))
    }

    /// Returns the fee that the transaction would pay, whatever its blockhash; `None` if its compute budget is invalid.
    pub fn fee_for_message(&self, tx: &PreparedTx) -> Option<u64> {
        let config = tx.transaction_configuration(&self.features).ok()?;
        Some(self.fee_details(tx, &config).total_fee())
    }

    /// Returns the slot and result of a recent transaction, if it is in this block or an ancestor.
    pub fn signature_status(&self, signature: &Signature) -> Option<(Slot, Result<(), TransactionError>)> {
        let statuses = self.forks.statuses.read().expect("invariant: no panic while the statuses are held");
        statuses.status(signature, &self.ancestors)
    }

    /// Returns the fees, commissions and stake rewards that this block paid, and the admission tickets it charged.
    pub fn rewards(&self) -> Vec<(Pubkey, RewardInfo)> {
        self.rewards.lock().expect("invariant: no panic while the rewards are held").clone()
    }

    /// Returns the cluster's genesis hash.
    pub fn genesis_hash(&self) -> Hash {
        self.chain.genesis_hash
    }

    /// Returns the slot of each hard fork, and how many times it was registered.
    pub fn hard_forks(&self) -> Vec<(Slot, u64)> {
        self.chain.hard_forks.iter().map(|(slot, count)| (*slot, *count as u64)).collect()
    }

    /// Returns the bank hash of this slot, or of one of the 512 ancestors in the SlotHashes sysvar.
    pub fn slot_hash(&self, slot: Slot) -> Option<Hash> {
        if slot == self.slot {
            return self.frozen.get().copied();
        }
        let hashes: SlotHashes = self.sysvar(&sysvar::slot_hashes::id())?;
        hashes.get(&slot).copied()
    }

    /// Returns the creation time of the genesis in Unix seconds.
    pub fn genesis_creation_time(&self) -> UnixTimestamp {
        self.chain.genesis_creation_time
    }

    /// Returns the rent parameters that apply to this slot.
    pub fn rent(&self) -> &Rent {
        &self.rent
    }

    /// Returns the stored inflation parameters, which rewards ignore under SIMD-0607.
    pub fn inflation(&self) -> &Inflation {
        &self.inflation
    }

    /// Returns the annual inflation rates of this bank's epoch.
    pub fn inflation_rates(&self) -> InflationRates {
        self.inflation_inputs().rates()
    }

    pub(crate) fn inflation_inputs(&self) -> InflationInputs<'_> {
        InflationInputs {
            inflation: &self.inflation,
            features: &self.features,
            epoch: self.epoch,
            schedule: &self.chain.epoch_schedule,
            slot_params: &self.slot_params,
        }
    }

    /// Returns the feature set that applies to this slot.
    pub fn feature_set(&self) -> &Arc<FeatureSet> {
        &self.features
    }

    /// Returns the lattice hash's checksum as agave logs it, or `None` until the bank is frozen.
    pub fn lt_hash_checksum(&self) -> Option<Hash> {
        self.lattice.get().map(tandem_accounts::LtHash::checksum)
    }

    /// Returns the current vote accounts from the stakes cache, which change with every vote.
    pub fn vote_accounts(&self) -> VoteAccounts {
        self.stakes.read().expect("invariant: no panic while the stakes are held").vote_accounts().clone()
    }

    /// Returns the stakes that weight votes, Turbine and the leader schedule in `epoch`, if this bank has them.
    pub fn epoch_stakes(&self, epoch: Epoch) -> Option<Arc<EpochStakes>> {
        self.epoch_stakes.get(&epoch).map(|entry| entry.stakes.clone())
    }

    /// Returns the leader schedule of `epoch`, if this bank has it.
    pub fn leader_schedule(&self, epoch: Epoch) -> Option<Arc<LeaderSchedule>> {
        self.epoch_stakes.get(&epoch)?.schedule.clone()
    }

    /// Returns the leader of `slot`. Leaders are known for the last few epochs, this one and the next.
    pub fn leader_at(&self, slot: Slot) -> Option<SlotLeader> {
        let (epoch, index) = self.chain.epoch_schedule.get_epoch_and_slot_index(slot);
        let schedule = self.epoch_stakes.get(&epoch)?.schedule.as_ref()?;
        Some(schedule.slot_leader(index))
    }

    /// Returns the next epoch's stakes, which programs see as the epoch stake (bank.rs: `current_epoch_stakes`).
    pub(crate) fn next_epoch_stakes(&self) -> &EpochStakes {
        let entry =
            self.epoch_stakes.get(&self.epoch.saturating_add(1)).or_else(|| self.epoch_stakes.values().next_back());
        &entry.expect("invariant: a bank always has stakes of an epoch").stakes
    }

    pub(crate) fn forget_parent(&self) {
        *self.parent.write().expect("invariant: no panic while the parent is held") = None;
    }

    pub(crate) fn with_blockhashes<T>(&self, read: impl FnOnce(&BlockhashQueue) -> T) -> T {
        read(&self.blockhashes.read().expect("invariant: no panic while the blockhashes are held"))
    }
}
