//! Tests the role stage without the other stages.

mod dead_runs;
mod requests;
mod role_changes;

use {super::*, tandem_types::Keypair};

fn flags(require_tower: bool) -> tandem_failover::IdentityFlags {
    tandem_failover::IdentityFlags { require_tower, may_adopt: false }
}
