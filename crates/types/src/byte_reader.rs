//! Reads bincode 1.3's fixed-width little-endian encoding, and Solana's varints and `short_vec` lengths.

use {
    crate::{BlockId, Hash, Pubkey, Signature},
    std::marker::PhantomData,
};

/// A cursor over untrusted bytes. It checks each length against the remaining input before anything is allocated, and
/// reports failures as the caller's error type `E`.
#[derive(Clone)]
pub struct ByteReader<'a, E> {
    rest: &'a [u8],
    what: &'static str,
    error: PhantomData<E>,
}

/// The reason why decoding failed. A variant's string names the input that was being read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadError {
    Truncated(&'static str),
    TrailingBytes,
    /// An `Option` has a tag other than 0 or 1.
    OptionTag(u8),
    /// A list claims more elements than the remaining bytes can hold.
    Length(&'static str),
    /// A variable-length integer is too large, or not in its shortest form.
    Varint,
}

impl<'a, E: From<ReadError>> ByteReader<'a, E> {
    /// Creates a reader. `what` names the input in a `ReadError`.
    pub fn new(bytes: &'a [u8], what: &'static str) -> Self {
        Self { rest: bytes, what, error: PhantomData }
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Returns the bytes that were consumed since `earlier` was cloned from this reader.
    pub fn read_since(&self, earlier: &Self) -> &'a [u8] {
        &earlier.rest[..earlier.rest.len() - self.rest.len()]
    }

    /// Fails if any bytes are left unread.
    pub fn finish(&self) -> Result<(), E> {
        if self.rest.is_empty() { Ok(()) } else { Err(ReadError::TrailingBytes.into()) }
    }

    /// Reads `count` bytes, or fails without advancing if fewer are left.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], E> {
        let (head, rest) = self.rest.split_at_checked(count).ok_or(ReadError::Truncated(self.what))?;
        self.rest = rest;
        Ok(head)
    }

    /// Reads `N` bytes, or fails without advancing if fewer are left.
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], E> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or(ReadError::Truncated(self.what))?;
        self.rest = rest;
        Ok(*head)
    }

    /// Reads one byte.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, E> {
        self.array::<1>().map(|[byte]| byte)
    }

    /// Reads a little-endian `u16`.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, E> {
        self.array().map(u16::from_le_bytes)
    }

    /// Reads a little-endian `u32`.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, E> {
        self.array().map(u32::from_le_bytes)
    }

    /// Reads a little-endian `u64`.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, E> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads a little-endian `i32`.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, E> {
        self.array().map(i32::from_le_bytes)
    }

    /// Reads a little-endian `i64`.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, E> {
        self.array().map(i64::from_le_bytes)
    }

    /// Reads a 32-byte public key.
    #[inline]
    pub fn pubkey(&mut self) -> Result<Pubkey, E> {
        self.array::<32>().map(Pubkey::new_from_array)
    }

    /// Reads a 32-byte hash.
    #[inline]
    pub fn hash(&mut self) -> Result<Hash, E> {
        self.array::<32>().map(Hash::new_from_array)
    }

    /// Reads a 32-byte block id.
    #[inline]
    pub fn block_id(&mut self) -> Result<BlockId, E> {
        self.hash().map(BlockId)
    }

    /// Reads a 64-byte signature.
    #[inline]
    pub fn signature(&mut self) -> Result<Signature, E> {
        self.array::<64>().map(Signature::from)
    }

    /// Reads an `Option`'s tag byte, and returns whether it is `Some`.
    #[inline]
    pub fn some(&mut self) -> Result<bool, E> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(ReadError::OptionTag(tag).into()),
        }
    }

    /// Reads an `Option` whose value `read` decodes.
    pub fn option<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, E>) -> Result<Option<T>, E> {
        if self.some()? { read(self).map(Some) } else { Ok(None) }
    }

    /// Reads a `u64` element count, and rejects it if that many elements cannot fit in the remaining bytes.
    #[inline]
    pub fn count(&mut self, element_bytes_min: usize) -> Result<usize, E> {
        let count = usize::try_from(self.u64()?).map_err(|_| ReadError::Length(self.what))?;
        self.bounded(count, element_bytes_min)
    }

    /// Reads a byte string that has a `u64` length prefix.
    pub fn byte_string(&mut self) -> Result<&'a [u8], E> {
        let count = self.count(1)?;
        self.take(count)
    }

    /// Reads a list that has a `u64` length prefix, which is checked as in `count`.
    pub fn list<T>(
        &mut self,
        element_bytes_min: usize,
        mut read: impl FnMut(&mut Self) -> Result<T, E>,
    ) -> Result<Vec<T>, E> {
        (0..self.count(element_bytes_min)?).map(|_| read(self)).collect()
    }

    /// Reads a `short_vec` element count of one to three bytes. Only the shortest form is valid (solana-short-vec).
    pub fn short_count(&mut self, element_bytes_min: usize) -> Result<usize, E> {
        let mut value = 0u32;
        for nth in 0..3u32 {
            let byte = self.u8()?;
            if byte == 0 && nth != 0 {
                return Err(ReadError::Varint.into());
            }
            value |= u32::from(byte & 0x7f) << (7 * nth);
            if byte & 0x80 == 0 {
                let count = u16::try_from(value).map_err(|_| ReadError::Varint)?;
                return self.bounded(usize::from(count), element_bytes_min);
            }
        }
        Err(ReadError::Varint.into())
    }

    /// Reads a LEB128 integer of at most `bits` bits. Only the shortest form is valid (solana-serde-varint).
    pub fn varint(&mut self, bits: u32) -> Result<u64, E> {
        let (mut value, mut shift) = (0u64, 0u32);
        while shift < bits {
            let byte = self.u8()?;
            let part = u64::from(byte & 0x7f);
            let kept = bits.min(64) - shift;
            if kept < 7 && part >> kept != 0 {
                return Err(ReadError::Varint.into());
            }
            value |= part << shift;
            if byte & 0x80 == 0 {
                return if byte == 0 && shift != 0 { Err(ReadError::Varint.into()) } else { Ok(value) };
            }
            shift += 7;
        }
        Err(ReadError::Varint.into())
    }

    /// Reads a varint that must fit in a `u16`.
    pub fn varint_u16(&mut self) -> Result<u16, E> {
        let value = self.varint(u16::BITS)?;
        u16::try_from(value).map_err(|_| ReadError::Varint.into())
    }

    /// Reads a varint that must fit in a `u64`.
    pub fn varint_u64(&mut self) -> Result<u64, E> {
        self.varint(u64::BITS)
    }

    fn bounded(&self, count: usize, element_bytes_min: usize) -> Result<usize, E> {
        let fits = count.checked_mul(element_bytes_min).is_some_and(|bytes| bytes <= self.rest.len());
        if fits { Ok(count) } else { Err(ReadError::Length(self.what).into()) }
    }
}
