//! Reads small files, such as a configuration, with a size limit, because a wrong path may name a huge or endless file.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

/// The size limit of a configuration file, a start script or a certificate file.
pub const TEXT_BYTES_MAX: u64 = 4 << 20;

/// Returns the content of a file or pipe, or an error if it has more than `bytes_max`.
pub fn read_file(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let too_large = || io::Error::new(io::ErrorKind::FileTooLarge, format!("it has more than {bytes_max} bytes"));
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    if file.metadata()?.len() > bytes_max {
        return Err(too_large());
    }
    file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max { Err(too_large()) } else { Ok(bytes) }
}

/// Returns the content of a UTF-8 file of at most [`TEXT_BYTES_MAX`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(read_file(path, TEXT_BYTES_MAX)?.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_up_to_its_limit_and_an_endless_one_is_refused() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let size = read_text(path).unwrap().len() as u64;
        assert_eq!(read_file(path, size).unwrap().len() as u64, size);
        assert_eq!(read_file(path, size - 1).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(read_text("/dev/zero").unwrap_err().to_string(), "it has more than 4194304 bytes");
    }
}
