//! Loader v3 with SIMD-0684 and SIMD-0685.
