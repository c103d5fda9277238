//! Implements the vote store's transactions in memory, as the reference that the etcd backend must match. The file
//! store saves this state to disk, and the model checks run against it.

use {
    std::collections::BTreeMap,
    tandem_fence::kv::{KeyValue, Op, Revision, Txn, TxnReply},
};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct MemoryKv {
    pub store_id: u64,
    pub revision: Revision,
    /// The value of each key, and the revision of its last change.
    pub entries: BTreeMap<String, (Vec<u8>, Revision)>,
}

impl MemoryKv {
    /// Creates an empty store at revision 1, as etcd does, so that 0 can mean "never written".
    pub fn new(store_id: u64) -> Self {
        Self { store_id, revision: 1, entries: BTreeMap::new() }
    }

    /// Applies a transaction atomically. Leased keys never expire here.
    pub fn apply(&mut self, txn: &Txn) -> TxnReply {
        let succeeded = txn.compares.iter().all(|compare| self.mod_revision(&compare.key) == compare.mod_revision);
        let ops = if succeeded { &txn.then } else { &txn.otherwise };
        // All changes of one transaction share one revision; a transaction that changes nothing makes none.
        let next = self.revision + 1;
        let mut changed = false;
        let mut reads = Vec::with_capacity(ops.len());
        for op in ops {
            reads.push(match op {
                Op::Put { key, value } | Op::PutLeased { key, value } => {
                    self.entries.insert(key.clone(), (value.clone(), next));
                    changed = true;
                    Vec::new()
                }
                Op::Delete { key } => {
                    changed |= self.entries.remove(key).is_some();
                    Vec::new()
                }
                Op::Get { key } => self.entries.get_key_value(key).map(to_key_value).into_iter().collect(),
                Op::GetPrefix { prefix, limit } => self
                    .entries
                    .range(prefix.clone()..)
                    .take_while(|(key, _)| key.starts_with(prefix.as_str()))
                    .take(*limit as usize)
                    .map(to_key_value)
                    .collect(),
            });
        }
        if changed {
            self.revision = next;
        }
        TxnReply { succeeded, revision: self.revision, store_id: self.store_id, reads }
    }

    fn mod_revision(&self, key: &str) -> Revision {
        self.entries.get(key).map_or(0, |(_, revision)| *revision)
    }
}

fn to_key_value((key, (value, revision)): (&String, &(Vec<u8>, Revision))) -> KeyValue {
    KeyValue { key: key.clone(), value: value.clone(), mod_revision: *revision }
}

#[cfg(test)]
mod tests {
    use {super::*, tandem_fence::kv::Compare};

    fn put(key: &str, value: &str) -> Op {
        Op::Put { key: key.into(), value: value.into() }
    }

    #[test]
    fn compares_decide_and_one_transaction_is_one_revision() {
        let mut store = MemoryKv::new(5);
        let absent = |key: &str| Compare { key: key.into(), mod_revision: 0 };
        let first = Txn { compares: vec![absent("a")], then: vec![put("a", "1"), put("b", "2")], otherwise: vec![] };
        let reply = store.apply(&first);
        assert!(reply.succeeded && reply.revision == 2 && reply.store_id == 5);
        let read = Txn { then: vec![Op::GetPrefix { prefix: String::new(), limit: 9 }], ..Txn::default() };
        let reply = store.apply(&read);
        assert_eq!(reply.revision, 2, "reading changes nothing");
        assert!(reply.reads[0].iter().all(|entry| entry.mod_revision == 2));
        let reply = store.apply(&Txn { otherwise: vec![Op::Get { key: "b".into() }], ..first });
        assert!(!reply.succeeded && reply.reads[0][0].value == b"2");
        let reply = store.apply(&Txn {
            compares: vec![Compare { key: "a".into(), mod_revision: 2 }],
            then: vec![put("a", "3"), Op::Get { key: "a".into() }, Op::Delete { key: "b".into() }],
            otherwise: vec![],
        });
        assert_eq!(
            (reply.succeeded, reply.reads[1][0].value.as_slice()),
            (true, b"3".as_slice()),
            "reads see puts before"
        );
        assert!(!store.entries.contains_key("b"));
    }
}
