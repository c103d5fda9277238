//! The checksum that detects torn and damaged records. It does not protect against tampering.

/// Returns the CRC-32 of `bytes`.
pub fn checksum(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(bytes);
    hasher.finalize()
}
