//! Defines the seals, which end all voting from a store whose votes were exported.

use super::AccountRecord;

/// The kinds of seal. Each is stored as a format version of the [`AccountRecord`], because older Tandem versions ignore
/// unknown fields but refuse unknown versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Seal {
    /// The seal of `vote-history export --seal`.
    Export = 4,
    /// The seal of `validator fallback`. It differs because an older version lifts any seal that it can read.
    Fallback = 5,
}

impl AccountRecord {
    /// Returns the record's seal, if it has one.
    pub fn seal(&self) -> Option<Seal> {
        [Seal::Export, Seal::Fallback].into_iter().find(|seal| *seal as u32 == self.shape)
    }
}
