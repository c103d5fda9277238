//! Reads and writes bincode 1.3's fixed-width little-endian encoding, and Solana's varints and `short_vec` lengths.
//! `crates/audit` parses the same formats independently, so a format change must be made there too.

use {
    crate::Reject,
    tandem_types::{ByteReader, ReadError},
};

pub(crate) type Reader<'a> = ByteReader<'a, Reject>;

impl From<ReadError> for Reject {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Truncated(what) => Self::Truncated(what),
            ReadError::TrailingBytes => Self::TrailingBytes,
            ReadError::OptionTag(tag) => Self::Tag("option", u32::from(tag)),
            ReadError::Length(what) => Self::Length(what),
            ReadError::Varint => Self::Varint,
        }
    }
}

#[derive(Default)]
pub(crate) struct Writer(pub Vec<u8>);

impl Writer {
    /// Creates an empty writer with room for `bytes` bytes.
    pub fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes))
    }

    /// Writes raw bytes, without a length.
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Writes one byte.
    pub fn u8(&mut self, value: u8) -> &mut Self {
        self.bytes(&[value])
    }

    /// Writes a little-endian `u16`.
    pub fn u16(&mut self, value: u16) -> &mut Self {
        self.bytes(&value.to_le_bytes())
    }

    /// Writes a little-endian `u32`.
    pub fn u32(&mut self, value: u32) -> &mut Self {
        self.bytes(&value.to_le_bytes())
    }

    /// Writes a little-endian `u64`.
    pub fn u64(&mut self, value: u64) -> &mut Self {
        self.bytes(&value.to_le_bytes())
    }

    /// Writes a little-endian `i64`.
    pub fn i64(&mut self, value: i64) -> &mut Self {
        self.bytes(&value.to_le_bytes())
    }

    /// Writes an element count as a `u64`.
    pub fn count(&mut self, count: usize) -> &mut Self {
        self.u64(count as u64)
    }

    /// Writes a `short_vec` element count. Panics above 65,535.
    pub fn short_count(&mut self, count: usize) -> &mut Self {
        let count = u16::try_from(count).expect("invariant: our own short vectors hold fewer than 65,536 elements");
        self.varint_u64(u64::from(count))
    }

    /// Writes a LEB128 integer.
    pub fn varint_u64(&mut self, mut value: u64) -> &mut Self {
        while value >= 0x80 {
            self.u8((value as u8 & 0x7f) | 0x80);
            value >>= 7;
        }
        self.u8(value as u8)
    }

    /// Writes an `Option`'s tag byte, and then its value with `write`.
    pub fn option<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) -> &mut Self {
        match value {
            None => {
                self.u8(0);
            }
            Some(value) => {
                self.u8(1);
                write(self, value);
            }
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    proptest! {
        #[test]
        fn varint_round_trips(value: u64, short: u16) {
            let mut out = Writer::default();
            out.varint_u64(value).varint_u64(u64::from(short)).short_count(usize::from(short));
            let mut input = Reader::new(&out.0, "test");
            prop_assert_eq!(input.varint_u64(), Ok(value));
            prop_assert_eq!(input.varint_u16(), Ok(short));
            prop_assert_eq!(input.short_count(0), Ok(usize::from(short)));
            prop_assert_eq!(input.finish(), Ok(()));
        }

        /// A varint is accepted only in its shortest encoding, as solana-serde-varint and solana-short-vec require.
        #[test]
        fn accepted_varints_are_canonical(bytes in proptest::collection::vec(any::<u8>(), 1..12)) {
            for bits in [16, 64] {
                let mut input = Reader::new(&bytes, "test");
                let start = input.clone();
                if let Ok(value) = input.varint(bits) {
                    let mut out = Writer::default();
                    out.varint_u64(value);
                    prop_assert_eq!(&out.0[..], input.read_since(&start));
                }
            }
        }
    }

    #[test]
    fn lengths_are_checked_before_allocation() {
        let huge = u64::MAX.to_le_bytes();
        assert_eq!(Reader::new(&huge, "test").count(1), Err(Reject::Length("test")));
        assert_eq!(Reader::new(&[0xff, 0xff, 0x03, 0], "test").short_count(1), Err(Reject::Length("test")));
        assert_eq!(Reader::new(&[0x80, 0x00], "test").short_count(0), Err(Reject::Varint), "an alias of zero");
        assert_eq!(Reader::new(&[0xff, 0xff, 0x04], "test").short_count(0), Err(Reject::Varint), "above u16");
        assert_eq!(Reader::new(&[0xff, 0xff, 0x04], "test").varint_u16(), Err(Reject::Varint));
    }
}
