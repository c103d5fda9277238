//! Decodes the values that a vote store transaction has read.

use {
    super::{Fault, Quarantine},
    crate::{
        agave_keys::AgaveView,
        kv::{KeyValue, Versioned},
        records::Record,
    },
};

/// A cursor over a reply's reads, in the order in which they were requested.
pub(super) struct Reads<'a>(pub(super) std::slice::Iter<'a, Vec<KeyValue>>);

impl<'a> Reads<'a> {
    /// Returns the next key's value, or an empty slice if the key does not exist.
    pub fn next(&mut self) -> Result<&'a [KeyValue], Fault> {
        let read = self.0.next().ok_or(Quarantine::MalformedReply("it has fewer reads than were asked for"))?;
        Ok(read.as_slice())
    }

    /// Decodes the reply's next two reads as agave's etcd keys `instance` and `tower`.
    pub fn agave(&mut self) -> Result<AgaveView, Fault> {
        Ok(AgaveView { instance: raw(self.next()?)?, tower: raw(self.next()?)? })
    }

    /// Checks that the reply has no further reads.
    pub fn end(mut self) -> Result<(), Fault> {
        match self.0.next() {
            None => Ok(()),
            Some(_) => Err(Quarantine::MalformedReply("it has more reads than were asked for").into()),
        }
    }
}

/// Returns a key's undecoded value, if the key exists.
pub(super) fn raw(read: &[KeyValue]) -> Result<Option<Versioned<Vec<u8>>>, Fault> {
    match read {
        [] => Ok(None),
        [entry] => Ok(Some(Versioned { value: entry.value.clone(), mod_revision: entry.mod_revision })),
        [_, _, ..] => Err(Quarantine::MalformedReply("one key has two values").into()),
    }
}

pub(super) fn record<R: Record>(read: &[KeyValue]) -> Result<Option<Versioned<R>>, Fault> {
    match raw(read)? {
        None => Ok(None),
        Some(found) => Ok(Some(Versioned { value: R::decode(&found.value)?, mod_revision: found.mod_revision })),
    }
}
