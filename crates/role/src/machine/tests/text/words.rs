//! The words of one line of a case.

use {
    super::{ME, intent},
    std::collections::BTreeMap,
    tandem_coordination::{
        facts::{FileFacts, StoreFacts},
        legacy,
    },
    tandem_fence::records::{Nonce, OwnerRecord, Preference, ReleaseCause},
    tandem_types::{InstanceId, Term, UnixMillis},
};

const CAUSES: [(&str, ReleaseCause); 4] = [
    ("exit", ReleaseCause::Exit),
    ("silence", ReleaseCause::Silence),
    ("handover", ReleaseCause::Handover),
    ("failure", ReleaseCause::Failure),
];

pub(super) struct Words<'a> {
    pub(super) flags: Vec<&'a str>,
    pub(super) values: BTreeMap<&'a str, &'a str>,
}

impl<'a> Words<'a> {
    pub(super) fn of(text: &'a str) -> (&'a str, Self) {
        let mut words = text.split_whitespace();
        let name = words.next().expect("a line has a word");
        let (mut flags, mut values) = (Vec::new(), BTreeMap::new());
        for word in words {
            match word.split_once('=') {
                Some((key, value)) => _ = values.insert(key, value),
                None => flags.push(word),
            }
        }
        (name, Self { flags, values })
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    pub(super) fn number(&self, key: &str) -> Option<u64> {
        self.values.get(key).filter(|value| **value != "none").map(|value| value.parse().expect("a number"))
    }

    pub(super) fn owner(&self) -> Option<OwnerRecord> {
        let text = self.values.get("owner").copied().unwrap_or("none");
        if text == "none" {
            return None;
        }
        let mut parts = text.split(':');
        let host = parts.next().expect("an owner has a name");
        let rest: Vec<&str> = parts.collect();
        let instance = match host {
            "me" => ME,
            "alpha" => InstanceId([2; 16]),
            _ => InstanceId([3; 16]),
        };
        Some(OwnerRecord {
            term: Term(self.number("term").unwrap_or(1)),
            instance,
            host: if host == "me" { "alpha".into() } else { host.into() },
            version: String::new(),
            standby_identity: String::new(),
            slot_at_claim: 0,
            released: rest.contains(&"released") || CAUSES.iter().any(|(word, _)| rest.contains(word)),
            lease: None,
            preference: if rest.contains(&"secondary") { Preference::Secondary } else { Preference::Primary },
            claimed_at: UnixMillis(0),
            nonce: Nonce::default(),
            vote_account: None,
            moved_to: None,
            ended: CAUSES.iter().find(|(word, _)| rest.contains(word)).map(|(_, cause)| legacy::label(*cause, "why")),
            machine: self.values.get("machine").map(|id| (*id).to_owned()),
            handover: self.has("planned").then(|| "set-identity".to_owned()),
            release_cause: None,
            handover_cause: None,
        })
    }

    pub(super) fn facts(&self) -> StoreFacts {
        let tower = self.values.get("tower").copied().unwrap_or("none");
        StoreFacts {
            owner: self.owner(),
            owner_revision: self.number("rev").unwrap_or(0),
            has_record: tower != "none",
            has_earlier_chain: self.has("earlier-chain"),
            last_vote: tower.parse().ok(),
            builds_on: tower.parse().ok().filter(|_| !self.has("alpenglow")),
            watermark: self.number("w"),
            intent: self.number("intent").map(|term| intent(false, 2000, term)),
            beat: self.number("beat").unwrap_or(0),
            accepted: self.has("accepted"),
            is_sealed: self.has("sealed"),
            directives: Ok(Default::default()),
            directives_revision: 0,
            file: match self.values.get("file").copied() {
                None => FileFacts::Nothing,
                Some("outdated") => FileFacts::Outdated("outdated".into()),
                Some("unusable") => FileFacts::Unusable("unusable".into()),
                Some(slot) => FileFacts::Adds { last_vote: slot.parse().ok() },
            },
        }
    }
}
