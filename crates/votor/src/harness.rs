//! Histories of one voter as text. `input => what came out`, one event a line; nothing behind `=>` means nothing.
//!
//! Five voters have 20 % of the stake each, and we are rank 0. Blocks are a slot and a letter; the root is `3r`. `recorded` answers the
//! first `record` that is not answered, and gives our ballots back to the pool, as a node does.

use {
    crate::{Block, Effect, Epoch, Event, Fault, Ignored, Record, RecordId, Signatures, Stakes, Start, Voter},
    std::time::Duration,
    tandem_bls::{Ballot, Certified},
    tandem_types::{BlockId, Hash, Slot, Tick},
};

/// One bit for each rank and kind of ballot: enough to see who is in a sum.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Bits(u64);

impl Signatures for Bits {
    fn add(&mut self, other: &Self) {
        self.0 += other.0;
    }
}

/// Runs the history with ourselves as rank 0 of five, and compares line by line.
pub fn check(history: &str) {
    check_with(&[20; 5], history);
}

/// The same with other stakes, by rank.
pub fn check_with(stakes: &[u64], history: &str) {
    let root = block("3r");
    let (slots, block_time) = (0..=1000, Duration::from_millis(400));
    let epochs = vec![Epoch { slots, stakes: Stakes::new(stakes.to_vec()), block_time }];
    let mut out = vec![];
    let mut run =
        Run { voter: Voter::new(Tick::ZERO, Start { root, epochs }, &mut out), now: Tick::ZERO, asked: vec![] };
    for line in history.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (input, expected) = line.split_once("=>").unwrap_or((line, ""));
        let out = run.line(input.trim());
        assert_eq!(out.join("; "), expected.trim(), "after `{}` at {} ms", input.trim(), run.now.as_millis());
    }
}

struct Run {
    voter: Voter<Bits>,
    now: Tick,
    asked: Vec<(RecordId, Vec<Ballot>)>,
}

impl Run {
    fn line(&mut self, input: &str) -> Vec<String> {
        let words: Vec<&str> = input.split_whitespace().collect();
        match words[..] {
            ["adopt", ref ballots @ ..] => {
                let ballots = ballots.chunks(2).map(|ballot| self::ballot(ballot[0], ballot[1])).collect();
                self.handle(Event::Adopt(Record { ballots, floor: 0 }))
            }
            ["floor", slot] => self.handle(Event::Adopt(Record { ballots: vec![], floor: slot.parse().unwrap() })),
            ["floor", "without", "record"] => vec![self.voter.floor_without_record().to_string()],
            ["at", ms] => {
                self.now = Tick::from_millis(ms.parse().unwrap());
                self.handle(Event::Timer)
            }
            ["received", id, "on", parent] => self.handle(Event::Received { block: block(id), parent: block(parent) }),
            ["block", id, "on", parent] => {
                let mut out = self.handle(Event::Received { block: block(id), parent: block(parent) });
                out.extend(self.handle(Event::Frozen(block(id))));
                out
            }
            ["frozen", id] => self.handle(Event::Frozen(block(id))),
            ["recorded"] => {
                let (id, ballots) = self.asked.remove(0);
                let mut out = self.handle(Event::Recorded(id));
                out.extend(ballots.into_iter().flat_map(|ballot| self.cast(0, ballot)));
                out
            }
            ["refused"] => {
                let (id, _) = self.asked.remove(0);
                self.handle(Event::Refused(id))
            }
            ["proof", kind, what] => self.handle(Event::Certificate(crate::Certificate {
                proves: certified(kind, what),
                signature: Bits(1),
                signers: [].into(),
            })),
            ["parent", "for", slot] => {
                vec![self.voter.parent_for(slot.parse().unwrap()).map_or_else(|| "none".into(), name)]
            }
            ["together", ref ranks @ .., kind, what] => {
                let ranks: Vec<usize> = ranks.iter().map(|rank| rank.parse().unwrap()).collect();
                let signature = Bits(ranks.iter().map(|rank| 1 << (4 * rank)).sum());
                self.handle(Event::Ballots { ranks, ballot: ballot(kind, what), signature })
            }
            [ref ranks @ .., kind, what] => {
                let ballot = ballot(kind, what);
                ranks.iter().flat_map(|rank| self.cast(rank.parse().unwrap(), ballot)).collect()
            }
            _ => panic!("what is `{input}`?"),
        }
    }

    fn cast(&mut self, rank: usize, ballot: Ballot) -> Vec<String> {
        self.handle(Event::Ballot { rank, ballot, signature: Bits(1 << (4 * rank)) })
    }

    fn handle(&mut self, event: Event<Bits>) -> Vec<String> {
        let mut out = vec![];
        self.voter.handle(self.now, event, &mut out);
        for effect in &out {
            if let Effect::Record { id, ballots, .. } = effect {
                self.asked.push((*id, ballots.iter().map(|proposal| proposal.ballot).collect()));
            }
        }
        out.into_iter().map(tell).collect()
    }
}

fn tell(effect: Effect<Bits>) -> String {
    match effect {
        Effect::Record { ballots, .. } => {
            let ballots: Vec<String> = ballots.into_iter().map(|proposal| spell(proposal.ballot)).collect();
            format!("record {}", ballots.join(", "))
        }
        Effect::Repeat(ballot) => format!("repeat {}", spell(ballot)),
        Effect::Certificate(certificate) => match certificate.proves {
            Certified::Notarized { slot, block } => format!("proof notarized {}", name(Block { slot, id: block })),
            Certified::NotarizedFallback { slot, block } => {
                format!("proof fallback {}", name(Block { slot, id: block }))
            }
            Certified::FinalizedFast { slot, block } => format!("proof fast {}", name(Block { slot, id: block })),
            Certified::Finalized { slot } => format!("proof final {slot}"),
            Certified::Skipped { slot } => format!("proof skipped {slot}"),
        },
        Effect::Fetch(block) => format!("fetch {}", name(block)),
        Effect::ParentReady { slot, parent } => format!("ready {slot} on {}", name(parent)),
        Effect::Finalized(block) => format!("final {}", name(block)),
        Effect::Root(block) => format!("root {}", name(block)),
        Effect::Fault(fault) => format!("fault {}", short(&fault)),
        Effect::Ignored(ignored) => match ignored {
            Ignored::OutOfRange(_) => "out of range".into(),
            Ignored::Known => "known".into(),
            Ignored::Contradiction { rank, .. } => format!("contradiction of {rank}"),
            Ignored::UnknownEpoch(_) | Ignored::UnknownRank(_) | Ignored::UnknownBlock(_) => "unknown".into(),
            Ignored::StaleAnswer(_) => "stale".into(),
        },
    }
}

fn short(fault: &Fault) -> &'static str {
    match fault {
        Fault::TwoNotarized(_) => "two notarized",
        Fault::TooManyBlocks(_) => "too many blocks",
        Fault::FinalAndSkipped(_) => "final and skipped",
        Fault::Fork(_) => "fork",
        Fault::Record(_) => "record",
    }
}

fn spell(ballot: Ballot) -> String {
    match ballot {
        Ballot::Notarize { slot, block } => format!("notarize {}", name(Block { slot, id: block })),
        Ballot::Finalize { slot } => format!("finalize {slot}"),
        Ballot::Skip { slot } => format!("skip {slot}"),
        Ballot::NotarizeFallback { slot, block } => format!("fallback {}", name(Block { slot, id: block })),
        Ballot::SkipFallback { slot } => format!("skip-fallback {slot}"),
    }
}

fn ballot(kind: &str, what: &str) -> Ballot {
    let slot = || what.parse::<Slot>().unwrap();
    match kind {
        "notarize" => Ballot::Notarize { slot: block(what).slot, block: block(what).id },
        "fallback" => Ballot::NotarizeFallback { slot: block(what).slot, block: block(what).id },
        "finalize" => Ballot::Finalize { slot: slot() },
        "skip" => Ballot::Skip { slot: slot() },
        "skip-fallback" => Ballot::SkipFallback { slot: slot() },
        _ => panic!("no ballot is called {kind}"),
    }
}

fn certified(kind: &str, what: &str) -> Certified {
    let slot = || what.parse::<Slot>().unwrap();
    match kind {
        "notarized" => Certified::Notarized { slot: block(what).slot, block: block(what).id },
        "fallback" => Certified::NotarizedFallback { slot: block(what).slot, block: block(what).id },
        "fast" => Certified::FinalizedFast { slot: block(what).slot, block: block(what).id },
        "final" => Certified::Finalized { slot: slot() },
        "skipped" => Certified::Skipped { slot: slot() },
        _ => panic!("no certificate is called {kind}"),
    }
}

fn block(name: &str) -> Block {
    let (slot, letter) = name.split_at(name.len() - 1);
    Block { slot: slot.parse().unwrap(), id: BlockId(Hash::new_from_array([letter.as_bytes()[0]; 32])) }
}

fn name(block: Block) -> String {
    format!("{}{}", block.slot, char::from(block.id.0.to_bytes()[0]))
}
