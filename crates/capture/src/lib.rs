//! Replays captured agave ledgers through our blockstore and bank, and compares each bank with agave's log of it. A
//! bank counts as equal only if every logged field is equal.
//!
//! Read `replay.rs` first. `testdata/README.md` describes the format of a capture.

#![forbid(unsafe_code)]

mod error;
mod files;
mod replay;
mod shreds;

pub use {
    error::CaptureError,
    files::{Capture, GoldenBank, test_capture},
    replay::{Difference, Field, ReplayOptions, Report},
    shreds::{TempBlockstore, insert_shreds},
};
