//! The syscalls of SIMD-0565 and SIMD-0670.
