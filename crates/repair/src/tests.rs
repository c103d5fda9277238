//! Tests of the repair client and server together.

mod catching_up;
