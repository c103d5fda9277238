//! Tests of the validator's commands, and of one or two running nodes. Each needs a fraction of a core.
#![allow(clippy::unwrap_used)]

mod cli;
mod convert;
mod history;
mod operator;
mod pair_files;
mod refusals;
mod restart;
mod seal;
mod shadow;
mod slow_url;
mod spare;
mod store_loss;
mod stored;
mod wide_transactions;
