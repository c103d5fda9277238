//! Readers that stop at a limit, for files and archives whose sizes cannot be trusted. Each returns the bytes or an
//! error that names the limit. Read `archive.rs` first.

mod archive;
mod file;

pub use {
    archive::{CountingReader, ExpansionLimit, ExpansionReader, HeaderLimit, HeaderLimitReader},
    file::{TEXT_BYTES_MAX, read_file, read_text},
};
