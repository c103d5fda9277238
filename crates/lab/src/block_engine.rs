//! A block engine, a searcher and stand-ins for the tip programs, for `validator dev --block-engine` and for tests.

mod assembler;
pub mod searcher;
pub mod server;
pub mod tip_programs;
