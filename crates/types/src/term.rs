//! The term (a fencing token) and the instance id, which together identify the process that owns a validator identity.

use {
    serde::{Deserialize, Serialize},
    std::fmt,
};

/// A fencing token that grows whenever a process takes over the validator identity. The vote store refuses writes with
/// an older term, so a replaced process cannot keep voting.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Term(pub u64);

impl Term {
    /// Returns the term that follows this one.
    pub fn next(self) -> Term {
        Term(self.0.checked_add(1).expect("invariant: terms are counted up by hand-overs, 2^64 of them never happen"))
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A random 128-bit id of one validator process, new at each start. It is not a timestamp, as in agave's tower storage,
/// because two machines can start in the same millisecond.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct InstanceId(pub [u8; 16]);

impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InstanceId({self})")
    }
}
