#![no_main]

#[path = "../harness.rs"]
mod harness;

use tandem_fuzz::targets::signer::TARGET;
