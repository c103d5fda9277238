//! The blockstore's memory and disk limits.

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size limit of the in-memory cache of recent data shreds.
    pub recent_bytes_max: usize,
    /// The size limit for coding shreds of incomplete FEC sets, which are kept only in memory.
    pub code_bytes_max: usize,
    pub files_open_max: usize,
    /// The limit on stored rooted slots, or `None` to keep all.
    pub limit: Option<Limit>,
}

impl Default for Options {
    fn default() -> Self {
        Self { recent_bytes_max: 16 << 20, code_bytes_max: 32 << 20, files_open_max: 64, limit: None }
    }
}

/// The size above which the blockstore purges its oldest rooted slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    pub shreds_max: u64,
    /// The number of newest rooted slots that are kept regardless of size, because a restart or peers may need them.
    pub slots_min: usize,
}
