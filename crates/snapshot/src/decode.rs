//! Decodes bincode from a stream without trusting its length prefixes.

use {
    bincode::{BincodeRead, ErrorKind, Options},
    serde::{
        Deserialize, Deserializer,
        de::{DeserializeOwned, Error, SeqAccess, Visitor},
    },
    std::{
        fmt,
        io::{self, BufRead, Read},
        marker::PhantomData,
    },
};

pub(crate) fn decode<T: DeserializeOwned>(file: &mut impl BufRead) -> io::Result<T> {
    let options = bincode::options().with_fixint_encoding().allow_trailing_bytes();
    options.deserialize_from_custom(Stream(file)).map_err(|error| match *error {
        ErrorKind::Io(error) => error,
        other => io::Error::new(io::ErrorKind::InvalidData, other),
    })
}

/// Deserializes a list, and refuses it before its first entry if it claims to have more than `MAX`.
pub(crate) fn at_most<'de, const MAX: usize, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_seq(List { entries_max: MAX, entry: PhantomData })
}

struct List<T> {
    entries_max: usize,
    entry: PhantomData<T>,
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for List<T> {
    type Value = Vec<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "a list of at most {} entries", self.entries_max)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Vec<T>, A::Error> {
        if let Some(count) = entries.size_hint().filter(|count| *count > self.entries_max) {
            return Err(A::Error::invalid_length(count, &self));
        }
        std::iter::from_fn(|| entries.next_element().transpose()).collect()
    }
}

/// A bincode reader that allocates only as data arrives. bincode's own would allocate any forged length up front.
struct Stream<R>(R);

impl<R: Read> Read for Stream<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }

    fn read_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact(buffer)
    }
}

impl<'de, R: Read> BincodeRead<'de> for Stream<R> {
    fn get_byte_buffer(&mut self, length: usize) -> bincode::Result<Vec<u8>> {
        if length > DATA_BYTES_MAX {
            return Err(Error::custom(format!("{length} bytes of account data, and the limit is {DATA_BYTES_MAX}")));
        }
        let mut bytes = vec![0; length];
        self.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn forward_read_bytes<V: Visitor<'de>>(&mut self, length: usize, visitor: V) -> bincode::Result<V::Value> {
        visitor.visit_byte_buf(self.get_byte_buffer(length)?)
    }

    fn forward_read_str<V: Visitor<'de>>(&mut self, length: usize, visitor: V) -> bincode::Result<V::Value> {
        self.forward_read_bytes(length, visitor)
    }
}

pub(crate) const DATA_BYTES_MAX: usize = 10 * 1024 * 1024;
