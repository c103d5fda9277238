//! The ways in which a shred reaches the blockstore.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Source {
    Turbine,
    Repair,
    Recovered,
    /// This node produced the shred as the leader.
    Own,
}

impl Source {
    /// Returns the lower-case name that is shown to operators.
    pub fn name(self) -> &'static str {
        match self {
            Source::Turbine => "turbine",
            Source::Repair => "repair",
            Source::Recovered => "recovered",
            Source::Own => "own",
        }
    }

    /// Returns the byte that records this shred source on disk. It is never zero, as zeros mean a missing shred.
    pub(crate) fn code(self) -> u8 {
        match self {
            Source::Turbine => 1,
            Source::Repair => 2,
            Source::Recovered => 3,
            Source::Own => 4,
        }
    }

    pub(crate) fn from_code(code: u8) -> Option<Self> {
        [Source::Turbine, Source::Repair, Source::Recovered, Source::Own]
            .into_iter()
            .find(|source| source.code() == code)
    }
}
