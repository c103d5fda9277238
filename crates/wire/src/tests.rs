//! Tests of the wire formats on packets captured from agave.

pub mod captured;
