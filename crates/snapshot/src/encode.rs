//! Writes bincode with fixed-size integers, the encoding of agave's snapshots.

use {
    serde::Serialize,
    std::io::{self, Write},
};

pub(crate) fn put<T: Serialize + ?Sized>(out: &mut impl Write, value: &T) -> io::Result<()> {
    bincode::serialize_into(out, value).map_err(|error| match *error {
        bincode::ErrorKind::Io(error) => error,
        other => io::Error::other(other),
    })
}
