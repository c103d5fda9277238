//! A property test that feeds the Tower BFT leader random events.

use {super::*, proptest::prelude::*};

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, ..ProptestConfig::default() })]

    /// For random events, a slot starts at most once, above its parent, and only if we may lead and have reserved it.
    #[test]
    fn never_starts_what_it_may_not(steps in proptest::collection::vec((0u64..60, event()), 1..200)) {
        let mut window = Leader::tower(WindowConfig { claim_lead: Duration::from_millis(15) });
        let (mut now, mut allowed) = (0, true);
        window.handle(MonoTime::ZERO, Event::Allow, &mut Vec::new());
        let (mut requested, mut granted) = (BTreeSet::new(), BTreeSet::new());
        let mut started = None;
        let mut open = None;
        let mut existing = BTreeSet::new();
        let (mut parent, mut wanted) = (None, None);
        for (wait, event) in steps {
            now += wait;
            // Keep the events near the current slot, and make most replies match a request.
            let around = started.unwrap_or(8) - 2;
            let event = match event {
                Event::Reset(reset) => {
                    let (first, last) = reset.mine.expect("always some");
                    let parent = around + reset.parent % 5;
                    let ahead = |slot| parent + (slot - reset.parent);
                    let moved = plain(parent, (ahead(first), ahead(last)));
                    let Reset { parent_was_mine, propagated, .. } = reset;
                    Event::Reset(Reset { parent_was_mine, propagated, ..moved })
                }
                Event::Run(run) => match wanted.take() {
                    Some((parent, from)) => {
                        let ahead = |slot: Slot| from + slot % 4;
                        let mine = run.mine.map(|(first, last)| (ahead(first), ahead(first) + last % 6));
                        Event::Run(super::super::LeaderRange { parent, from, mine, others_slot_before: None })
                    }
                    None => Event::Run(run),
                }
                Event::BlockExists { slot } => Event::BlockExists { slot: around + slot % 5 },
                Event::SlotClaimed { slot: 8..16 } if !requested.is_empty() => {
                    Event::SlotClaimed { slot: *requested.first().expect("not empty") }
                }
                Event::Frozen(Block { slot: 8..16, .. }) if open.is_some() => finished(open.expect("some")),
                Event::Broken { slot: 8..16 } if open.is_some() => Event::Broken { slot: open.expect("some") },
                other => other,
            };
            match &event {
                Event::Allow => allowed = true,
                Event::Halt(_) => { allowed = false; requested.clear(); granted.clear(); }
                Event::Slept => { requested.clear(); granted.clear(); }
                // The store answers only what it was asked in this term.
                Event::SlotClaimed { slot } => {
                    if !requested.remove(slot) { continue; }
                    granted.insert(*slot);
                }
                Event::SlotRefused { slot } => if !requested.remove(slot) { continue; },
                Event::Frozen(Block { slot, .. }) => if open == Some(*slot) { open = None; },
                Event::Broken { slot } => {
                    existing.insert(*slot);
                    if open == Some(*slot) { open = None; }
                }
                Event::Reset(reset) => existing = existing.split_off(&(reset.parent + 1)),
                Event::BlockExists { slot } => { existing.insert(*slot); }
                Event::Timer | Event::Run(_) => {}
                Event::ParentReady(_) | Event::OptimisticParent(_) => {}
            }
            let reset_parent = match &event { Event::Reset(reset) => Some(reset.parent), _ => None };
            // Naming our own block as the parent is as good as `Frozen`.
            if reset_parent.is_some() && reset_parent == open {
                open = None;
            }
            let mut out = Vec::new();
            window.handle(MonoTime::from_millis(now), event, &mut out);
            for effect in out {
                match effect {
                    Effect::ClaimSlot { slot } => {
                        prop_assert!(allowed);
                        prop_assert!(requested.insert(slot));
                        prop_assert_eq!(requested.len(), 1);
                    }
                    Effect::Start { slot, parent } => {
                        prop_assert!(allowed && granted.remove(&slot) && slot > parent.slot);
                        prop_assert!(started.is_none_or(|before| slot > before));
                        prop_assert!(!existing.contains(&slot));
                        prop_assert_eq!(open, None);
                        started = Some(slot);
                        open = Some(slot);
                    }
                    Effect::Abandon { slot, .. } => {
                        prop_assert_eq!(open, Some(slot));
                        open = None;
                    }
                    Effect::Anchor { tick_height, .. } => {
                        prop_assert_eq!(open, None);
                        prop_assert_eq!(tick_height / 4 - 1, reset_parent.or(parent).expect("an anchor has a parent"));
                    }
                    Effect::WantRun { parent: of, from } => {
                        prop_assert_eq!(reset_parent.or(parent), Some(of));
                        wanted = Some((of, from));
                    }
                    Effect::Halted => prop_assert!(open.is_none() && !allowed),
                    Effect::Missed { .. } | Effect::End { .. } => {}
                    Effect::StartEarly { .. } | Effect::ConfirmParent { .. } | Effect::UpdateParent { .. } => {
                        prop_assert!(false, "Tower BFT has no fast leader handover");
                    }
                }
            }
            parent = reset_parent.or(parent);
            prop_assert_eq!(window.producing(), open);
            if let Some(due) = window.next_deadline() {
                prop_assert!(due > MonoTime::from_millis(now));
            }
        }
    }
}

fn event() -> impl Strategy<Value = Event> {
    let slot = || 8u64..20;
    prop_oneof![
        6 => (3u64..18, 1u64..6, 0u64..4, any::<bool>(), any::<bool>()).prop_map(|(parent, ahead, more, mine, propagated)| {
            let first = parent + ahead;
            let base = plain(parent, (first, first + more));
            Event::Reset(Reset { parent_was_mine: mine, propagated, ..base })
        }),
        8 => Just(Event::Timer),
        10 => slot().prop_map(|slot| Event::SlotClaimed { slot }),
        1 => slot().prop_map(|slot| Event::SlotRefused { slot }),
        1 => slot().prop_map(|slot| Event::BlockExists { slot }),
        1 => Just(Event::Slept),
        4 => (slot(), slot(), proptest::option::of((slot(), slot()))).prop_map(|(parent, from, mine)| {
            Event::Run(super::super::LeaderRange { parent, from, mine, others_slot_before: None })
        }),
        4 => slot().prop_map(finished),
        1 => slot().prop_map(|slot| Event::Broken { slot }),
        3 => Just(Event::Allow),
        1 => prop_oneof![Just(Halt::AfterSlot), Just(Halt::Now)].prop_map(Event::Halt),
    ]
}
