//! The ids of the feature gates that the linked `agave-feature-set` lacks, and of those that agave 4.5 withdrew.

use {
    agave_feature_set::{alpenglow_fast_leader_handover, enable_big_mod_exp_syscall, increase_tx_account_lock_limit},
    tandem_types::Pubkey,
};

/// The gate under which loader v3 ProgramData adds a minimum size to a transaction's loaded data (agave 4.4.1).
pub const PROGRAM_DATA_FLOOR: Pubkey = Pubkey::from_str_const("8whkDenELnfwYLirBc4Wb4H2Z1z5K7tiykpdxJS7cWg1");
/// SIMD-0567: replaces the associated token account program with p-ATA.
pub const P_ATA: Pubkey = Pubkey::from_str_const("pata6uFabFDejC1U7rpmFj9s1FhmiPyWk6D51U1ksx3");
/// SIMD-0690: a core BPF migration checks the hash of its source buffer.
pub const MIGRATION_HASHES: Pubkey = Pubkey::from_str_const("FCsQnd4V52NESBhVURWYSWBbmLFzgxEZVC2WngzHzp1u");
/// SIMD-0337: a leader may start a block before ParentReady and correct its parent with an UpdateParent marker.
pub const FAST_LEADER_HANDOVER: Pubkey = Pubkey::from_str_const("FLh2kvwNhDNN6kkQrwdDQ4p5FrgdqxnwykgMUryABRwT");
/// SIMD-0607: inflation is computed in integers.
pub const INTEGER_INFLATION: Pubkey = Pubkey::from_str_const("7AzqUCKQjoCKhWDDHgEYkTY8iRwWtuuxHogcmx1UJzR8");
/// SIMD-0596: a version 1 transaction may name 96 accounts.
pub const V1_ACCOUNT_LIMIT_96: Pubkey = Pubkey::from_str_const("8ZVMrzG6pPBREHMbHNyrErKJsXA7b1vg9e1iycSooCeY");
/// SIMD-0685: loader v3 refuses the ExtendProgram instruction.
pub const REMOVE_EXTEND_PROGRAM: Pubkey = Pubkey::from_str_const("5Ach9H8V5NCNDQg7Md6HnJmVttF3tzHwiWWucnnFd4jz");
/// SIMD-0684: loader v3 deploys to a ProgramData address that already holds lamports.
pub const PREFUNDED_PROGRAM_DATA: Pubkey = Pubkey::from_str_const("63Zvc4ixE2NQsP1ef9R5AWQyty96BhRp7NiSuejUmXGM");
/// SIMD-0688: a program deployed in an epoch's last slot is verified with that epoch's runtime environment.
pub const SINGLE_RUNTIME_ENV: Pubkey = Pubkey::from_str_const("Hh4mTuC2AVFALH78RjiL8Rih1CcLxXpm4ehXCJNsUei1");
/// SIMD-0565: the curve syscalls support secp256r1.
pub const SECP256R1_SYSCALLS: Pubkey = Pubkey::from_str_const("SeRjtX7Abiq5hQYbzdCny266oveDseHZh9tnrs2cdVC");
/// SIMD-0670: the syscall `sol_invoke_signed_v2`, a CPI without account infos.
pub const INVOKE_SIGNED_V2: Pubkey = Pubkey::from_str_const("inv2LMjJ1j8e5DB36ETnszFcmtYfRZGgk6oJzYr9zK8");
/// SIMD-0529: the syscall `sol_big_mod_exp`.
pub const BIG_MOD_EXP: Pubkey = Pubkey::from_str_const("expHkkpN92z71GU7EwB7AXCy8Mz4kzDJFpGY1dZV9A7");
/// SIMD-0504: stricter validation of shreds and FEC sets, from the epoch after the activation.
pub const STRICTER_SHREDS: Pubkey = Pubkey::from_str_const("s5o4YoA9zUrw9j4v335ncdG5PpznDBsrgM6CvUGrasA");

/// The gate that makes agave 4.4 drop shreds that lack a retransmitter's signature. Neither Tandem nor agave 4.5 adds
/// that signature, and no public cluster activates the gate.
pub const RETRANSMITTER_SIGNATURE: Pubkey = agave_feature_set::verify_retransmitter_signature::ID;

/// The feature gates of agave 4.4 that agave 4.5 removed. Tandem applies one if a development genesis has it active. It
/// never activates a pending one, because the cluster's agave 4.5 validators would not either.
pub const WITHDRAWN: [Pubkey; 3] =
    [increase_tx_account_lock_limit::ID, alpenglow_fast_leader_handover::ID, enable_big_mod_exp_syscall::ID];

/// A fake feature gate, for testing that a node exits before a gate that it does not implement activates. Nobody has
/// the private key of this address, so only a genesis can create its feature account.
pub const TEST_GATE: Pubkey = Pubkey::from_str_const("TandemTestGate11111111111111111111111111111");
