//! A stub of agave's solana-entry. solana-transaction-status needs one of its types, for a field that only BigTable
//! uploads fill. The real crate would add 45 crates, with agave's packets, metrics and an HTTP client.

pub mod block_component {
    /// A placeholder for agave's type of this name, which cannot be constructed.
    pub enum VersionedBlockMarker {}
}
