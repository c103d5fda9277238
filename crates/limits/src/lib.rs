//! Readers that stop at a limit, for files and archives whose sizes cannot be trusted.
//! Owns: how a limit is enforced, and the limit on tar headers.   Never knows: what the bytes mean.
//! In: a file or a stream.  Out: its bytes, or an error that names the limit.
//! Read first: `archive.rs`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod archive;
mod file;

pub use {
    archive::{Counted, Expansion, ExpansionLimited, HeaderLimit, HeaderLimited},
    file::{TEXT_BYTES_MAX, read_file, read_text},
};
