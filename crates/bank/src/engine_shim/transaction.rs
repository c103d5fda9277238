//! The runtime transaction type, with SIMD-0596.
