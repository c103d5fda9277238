//! Races two nodes for one identity over a faulty network. No votes may conflict, and no slot may be led twice.

use {
    crate::{
        store::*,
        testing::{SharedKv, TestSigner, network, open, request, vote},
    },
    proptest::prelude::*,
    std::collections::BTreeSet,
    tandem_fence::{records::WindowRecord, tower::decision::TowerVoteDecision},
    tandem_types::UnixMillis,
};

#[derive(Clone, Debug)]
enum Action {
    /// Reads the vote store and claims the identity at once.
    Claim,
    /// Reads the vote store and keeps the result for a later claim of the identity.
    Read,
    ClaimOnOldRead,
    Vote {
        gap: u64,
    },
    Lead {
        gap: u64,
    },
    Release,
    Deliver(usize),
}

fn act() -> impl Strategy<Value = Action> {
    prop_oneof![
        2 => Just(Action::Claim),
        1 => Just(Action::Read),
        1 => Just(Action::ClaimOnOldRead),
        8 => (1u64..40).prop_map(|gap| Action::Vote { gap }),
        4 => (1u64..4).prop_map(|gap| Action::Lead { gap }),
        1 => Just(Action::Release),
        2 => (0usize..3).prop_map(Action::Deliver),
    ]
}

/// A checker of all confirmed votes, slots and terms, which is independent of the code under test.
#[derive(Default)]
struct Oracle {
    votes: Vec<TowerVoteDecision>,
    slots: BTreeSet<Slot>,
    terms: BTreeSet<(u64, usize)>,
}

impl Oracle {
    fn vote(&mut self, new: &TowerVoteDecision) -> Result<(), String> {
        for old in &self.votes {
            if old.slot == new.slot && old.hash != new.hash {
                return Err(format!("two votes for slot {}", new.slot));
            }
            if new.slot <= old.slot && old != new {
                return Err(format!("slot {} after slot {}", new.slot, old.slot));
            }
            for (slot, count) in &old.tower.votes {
                let kept = new.tower.votes.iter().any(|(kept, _)| kept == slot);
                let rooted = new.tower.root.is_some_and(|root| *slot <= root);
                if !kept && !rooted && slot + 2u64.pow(*count) >= new.slot {
                    return Err(format!("slot {} breaks the lockout of {slot}", new.slot));
                }
            }
        }
        self.votes.push(new.clone());
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]
    #[test]
    fn two_owners_never_contradict_each_other(
        acts in proptest::collection::vec((0usize..2, act(), network()), 1..60),
    ) {
        let kv = SharedKv::new();
        let mut nodes = [open(&kv, 1), open(&kv, 2)];
        let mut reads: [Option<StoreSnapshot>; 2] = [None, None];
        let mut judge = Oracle::default();
        let mut watermark = 0;
        for (who, act, network) in acts {
            kv.plan(&network);
            let node = &mut nodes[who];
            match act {
                Action::Claim => {
                    if let Ok(snapshot) = node.read() {
                        reads[who] = Some(snapshot.clone());
                        if let Ok(claim) = node.claim(request(&snapshot)) {
                            prop_assert!(judge.terms.iter().all(|(term, owner)| *term < claim.term.0 || *owner == who));
                            judge.terms.insert((claim.term.0, who));
                        }
                    }
                }
                Action::Read => reads[who] = node.read().ok(),
                Action::ClaimOnOldRead => {
                    if let Some(snapshot) = reads[who].take()
                        && let Ok(claim) = node.claim(request(&snapshot))
                    {
                        prop_assert!(judge.terms.iter().all(|(term, owner)| *term < claim.term.0 || *owner == who));
                        judge.terms.insert((claim.term.0, who));
                    }
                }
                Action::Vote { gap } => {
                    let tower = node.tower().map(|tower| tower.tower().clone()).unwrap_or_default();
                    let slot = tower.last_slot().unwrap_or(0) + gap;
                    // Each node is on its own fork: votes for one slot contradict each other.
                    if let Ok(recorded) = node.record(vote(&tower, slot, who as u8 + 1), &TestSigner::new()) {
                        judge.vote(recorded.decision()).map_err(TestCaseError::fail)?;
                    }
                }
                Action::Lead { gap } => {
                    let slot = node.watermark().unwrap_or(0) + gap;
                    if let Ok(claim) = node.claim_leader_slot(slot) {
                        prop_assert!(judge.slots.insert(claim.slot()), "leader slot {} twice", claim.slot());
                    }
                }
                Action::Release => _ = node.release(UnixMillis(0)),
                Action::Deliver(n) => kv.deliver(n),
            }
            kv.plan(&[]);
            let memory = kv.memory();
            let window = memory.entries.iter().find(|(key, _)| key.ends_with("window"));
            if let Some((_, (value, _))) = window {
                let now = <WindowRecord as tandem_fence::records::Record>::decode(value).unwrap().watermark;
                prop_assert!(now >= watermark, "W went down");
                watermark = now;
            }
        }
    }
}
