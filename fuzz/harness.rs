//! The libFuzzer entry point and mutator that all fuzz binaries share. Each binary defines the `TARGET` to fuzz.

use {
    crate::TARGET,
    libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate},
    tandem_fuzz::{CountingAllocator, mutate::mutate},
};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fuzz_target!(init: TARGET.prepare(), |input: &[u8]| {
    TARGET.run(input);
});

// Half of the mutations are libFuzzer's own, which learn from the comparisons that the parser makes.
fuzz_mutator!(|buffer: &mut [u8], size: usize, size_max: usize, seed: u32| {
    if seed.is_multiple_of(2) {
        return fuzzer_mutate(buffer, size, size_max);
    }
    let mut input = buffer[..size].to_vec();
    mutate(&mut input, seed.into());
    input.truncate(size_max);
    buffer[..input.len()].copy_from_slice(&input);
    input.len()
});
