//! The accounts-db, caches and fork graph that all banks share, and their pruning when a new root is set.

use {
    crate::{Bank, StatusCache, capture::WriteCapture, deletions::Deletions},
    solana_program_runtime::loaded_programs::{BlockRelation, ForkGraph, ProgramCache},
    std::{
        collections::{BTreeSet, HashMap},
        sync::{
            Arc, Mutex, OnceLock, RwLock,
            atomic::{AtomicBool, AtomicU64, Ordering},
        },
    },
    tandem_accounts::{Accounts, StoreError},
    tandem_types::{Epoch, FeatureSettings, Slot},
};

/// The state that all banks of a chain share, such as the accounts-db, the status cache and the fork graph.
#[derive(Default)]
#[doc(alias = "BankForks")]
pub struct Forks {
    pub(crate) accounts: Accounts,
    pub(crate) statuses: RwLock<StatusCache>,
    /// The fork graph. It is in an `Arc` because the program cache needs a `Weak` reference to it.
    pub(crate) tree: Arc<RwLock<SlotTree>>,
    /// The global program cache, which is set when the first bank is created.
    pub(crate) programs: OnceLock<Arc<RwLock<ProgramCache<SlotTree>>>>,
    records_transactions: AtomicBool,
    feature_settings: RwLock<Arc<FeatureSettings>>,
    pub(crate) capture: WriteCapture,
    pub(crate) last_bank_id: AtomicU64,
    pub(crate) deletions: Mutex<Option<Deletions>>,
    /// Which epoch stakes and transaction statuses are already stored on disk. It is locked while a root is written.
    pub(crate) saved: Mutex<SavedNotes>,
}

/// The slots that a new root has rooted and pruned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RootReport {
    /// The newly rooted slots in ascending order, ending with the new root.
    pub rooted: Vec<Slot>,
    /// The slots of the pruned forks.
    pub dropped: Vec<Slot>,
}

/// A record of which epoch stakes and transaction statuses are on disk, so that later roots do not write them again.
#[derive(Clone, Debug, Default)]
pub(crate) struct SavedNotes {
    pub(crate) epochs: BTreeSet<Epoch>,
    pub(crate) statuses_before: bool,
}

impl Forks {
    pub(crate) fn over(accounts: Accounts) -> Self {
        Self { accounts, ..Self::default() }
    }

    /// Creates the state that all banks share, for a node that starts at `root`. `accounts` may have no unrooted slot.
    pub(crate) fn restored(accounts: Accounts, root: Slot) -> Self {
        let tree = SlotTree { root, highest: root, parents: HashMap::new() };
        Self { accounts, tree: Arc::new(RwLock::new(tree)), ..Self::default() }
    }

    /// Returns the accounts-db of all forks.
    pub fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// Returns the root slot.
    pub fn root(&self) -> Slot {
        self.tree.read().expect("invariant: no panic while the tree is held").root
    }

    /// Returns the values of `--allow-unknown-feature` and `--feature`.
    pub fn feature_settings(&self) -> Arc<FeatureSettings> {
        self.feature_settings.read().expect("invariant: no panic while the settings are held").clone()
    }

    /// Replaces the values of `--allow-unknown-feature` and `--feature` for all banks that are created from now on.
    pub fn set_feature_settings(&self, settings: FeatureSettings) {
        *self.feature_settings.write().expect("invariant: no panic while the settings are held") = Arc::new(settings);
    }

    /// Sets whether commits record logs, inner instructions, return data and balances for RPC, which costs time.
    pub fn record_transactions(&self, on: bool) {
        self.records_transactions.store(on, Ordering::Relaxed);
    }

    /// Returns whether commits record logs, inner instructions, return data and balances.
    pub fn records_transactions(&self) -> bool {
        self.records_transactions.load(Ordering::Relaxed)
    }

    /// Starts capturing each transaction's account writes for the gRPC stream, and sets the counter for new bank ids.
    pub fn capture_writes(&self, first_bank_id: u64) {
        self.capture.turn_on();
        self.last_bank_id.store(first_bank_id, Ordering::Relaxed);
    }

    /// Returns whether each transaction's account writes are captured for the gRPC stream.
    pub fn captures_writes(&self) -> bool {
        self.capture.is_on()
    }

    /// Roots `bank` and its ancestors, and prunes all other forks, whose banks must not be used afterwards. After an
    /// error, such as a full disk, nothing has changed.
    pub fn set_root(&self, bank: &Arc<Bank>) -> Result<RootReport, StoreError> {
        self.write_root(bank)?;
        Ok(self.finish_root(bank))
    }

    /// Drops every fork that `bank` is not on. Call it before `write_root`, or those forks would read the new root's
    /// accounts. `before_purge` is called for each dropped slot, and must stop any execution in it.
    pub fn prune_other_forks(&self, bank: &Bank, mut before_purge: impl FnMut(Slot)) {
        let dropped = self.tree.read().expect("invariant: no panic while the tree is held").dropped_by(bank.slot());
        for slot in dropped.into_iter().rev() {
            before_purge(slot);
            self.purge(slot);
        }
    }

    /// Writes a new root to the accounts store while its descendants may execute. Follow it with `finish_root`.
    pub fn write_root(&self, bank: &Bank) -> Result<(), StoreError> {
        bank.freeze();
        let rooted = self.unrooted_slots_to(bank);
        if rooted.is_empty() { Ok(()) } else { self.commit_root(bank, &rooted) }
    }

    /// Completes `set_root` after `write_root`, by pruning forks, the program cache and the status cache.
    pub fn finish_root(&self, bank: &Arc<Bank>) -> RootReport {
        let rooted = self.unrooted_slots_to(bank);
        if rooted.is_empty() {
            return RootReport::default();
        }
        // The program cache locks the tree while it holds its own lock. Using a copy avoids a deadlock.
        let tree = self.tree.read().expect("invariant: no panic while the tree is held").clone();
        bank.prune_programs(&tree);
        let dropped = self.tree.write().expect("invariant: no panic while the tree is held").set_root(bank.slot());
        dropped.iter().for_each(|slot| self.accounts.purge(*slot));
        {
            let mut statuses = self.statuses.write().expect("invariant: no panic while the statuses are held");
            dropped.iter().for_each(|slot| statuses.purge(*slot));
            statuses.add_roots(rooted.iter().copied());
        }
        bank.forget_parent();
        RootReport { rooted, dropped }
    }

    /// Returns the slots of `bank` and its unrooted ancestors, in ascending order.
    fn unrooted_slots_to(&self, bank: &Bank) -> Vec<Slot> {
        let root = self.root();
        bank.ancestors.iter().filter(|slot| *slot > root).collect()
    }

    /// Discards the state of a slot whose block is dead or will be replaced by a duplicate. It must have no children.
    pub fn purge(&self, slot: Slot) {
        self.accounts.purge(slot);
        self.statuses.write().expect("invariant: no panic while the statuses are held").purge(slot);
        if let Some(programs) = self.programs.get() {
            let mut programs = programs.write().expect("invariant: no panic while the program cache is held");
            programs.prune_by_deployment_slot(slot);
        }
        self.tree.write().expect("invariant: no panic while the tree is held").remove(slot);
    }
}

/// The parent of each unrooted slot. The program cache uses it to decide which deployments a bank sees.
#[derive(Clone, Debug, Default)]
pub struct SlotTree {
    root: Slot,
    highest: Slot,
    parents: HashMap<Slot, Slot>,
}

impl SlotTree {
    pub(crate) fn add(&mut self, slot: Slot, parent: Slot) {
        let earlier = self.parents.insert(slot, parent);
        assert!(earlier.is_none(), "slot {slot} has a bank already: purge it before making another");
        self.highest = self.highest.max(slot);
    }

    pub(crate) fn root(&self) -> Slot {
        self.root
    }

    fn remove(&mut self, slot: Slot) {
        self.parents.remove(&slot);
    }

    /// Sets the root, and returns the pruned slots in ascending order.
    fn set_root(&mut self, root: Slot) -> Vec<Slot> {
        let dropped = self.dropped_by(root);
        dropped.iter().for_each(|slot| self.remove(*slot));
        self.parents.retain(|slot, _| *slot > root);
        self.root = root;
        dropped
    }

    /// Returns the other slots that are neither ancestors nor descendants of `root`, in ascending order.
    fn dropped_by(&self, root: Slot) -> Vec<Slot> {
        let mut dropped: Vec<Slot> = self
            .parents
            .keys()
            .copied()
            .filter(|slot| *slot != root && !self.is_ancestor(*slot, root) && !self.is_ancestor(root, *slot))
            .collect();
        dropped.sort_unstable();
        dropped
    }

    fn is_ancestor(&self, ancestor: Slot, mut slot: Slot) -> bool {
        while slot > ancestor {
            match self.parents.get(&slot) {
                Some(parent) => slot = *parent,
                None => return false,
            }
        }
        slot == ancestor
    }
}

impl ForkGraph for SlotTree {
    fn relationship(&self, a: Slot, b: Slot) -> BlockRelation {
        let known = self.root..=self.highest;
        if !known.contains(&a) || !known.contains(&b) {
            BlockRelation::Unknown
        } else if a == b {
            BlockRelation::Equal
        } else if a < b && self.is_ancestor(a, b) {
            BlockRelation::Ancestor
        } else if b < a && self.is_ancestor(b, a) {
            BlockRelation::Descendant
        } else {
            BlockRelation::Unrelated
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            VerifyMode,
            tests::{SOL, World, assert_capitalization, finish, lamports, new_key, transfer, world},
        },
    };

    //  0 - 1 - 2 - 5
    //       `- 3 - 4
    fn tree() -> SlotTree {
        let mut tree = SlotTree::default();
        [(1, 0), (2, 1), (3, 1), (4, 3), (5, 2)].iter().for_each(|(slot, parent)| tree.add(*slot, *parent));
        tree
    }

    #[test]
    fn relations() {
        let tree = tree();
        assert_eq!(tree.relationship(1, 5), BlockRelation::Ancestor);
        assert_eq!(tree.relationship(5, 1), BlockRelation::Descendant);
        assert_eq!(tree.relationship(3, 5), BlockRelation::Unrelated);
        assert_eq!(tree.relationship(4, 4), BlockRelation::Equal);
        assert_eq!(tree.relationship(4, 6), BlockRelation::Unknown);
    }

    #[test]
    fn a_new_root_drops_the_other_forks() {
        let mut tree = tree();
        assert_eq!(tree.dropped_by(2), [3, 4]);
        tree.set_root(2);
        assert_eq!(tree.relationship(2, 5), BlockRelation::Ancestor);
        assert_eq!(tree.relationship(1, 5), BlockRelation::Unknown);
        assert_eq!(tree.relationship(4, 5), BlockRelation::Unrelated);
    }

    #[test]
    #[should_panic(expected = "purge it before")]
    fn one_bank_per_slot() {
        tree().add(5, 4);
    }

    // 0 - 1 - 2 - 4
    //      `- 3
    #[test]
    fn a_new_root_keeps_its_line_and_drops_the_rest() {
        let World { start, payers, .. } = world();
        let one = Bank::child(&start, 1);
        finish(&one);
        let two = Bank::child(&one, 2);
        two.execute_entry(vec![transfer(&one, &payers[0], new_key(50), SOL)], VerifyMode::Signatures).unwrap();
        finish(&two);
        let three = Bank::child(&one, 3);
        three.execute_entry(vec![transfer(&one, &payers[1], new_key(51), SOL)], VerifyMode::Signatures).unwrap();
        finish(&three);
        let report = start.forks().set_root(&two).unwrap();
        assert_eq!((report.rooted.as_slice(), report.dropped.as_slice()), (&[1, 2][..], &[3][..]));
        assert!(two.parent().is_none());
        let four = Bank::child(&two, 4);
        assert_eq!(lamports(&four, &new_key(50)), SOL);
        assert_eq!(four.account(&new_key(51)), None);
        assert_capitalization(&four);
        assert_eq!(start.forks().set_root(&one).unwrap().rooted, [] as [Slot; 0], "a root never moves back");
    }
}
