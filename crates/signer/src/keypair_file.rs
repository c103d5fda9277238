//! Reads and writes agave's keypair files: a JSON array of 64 numbers, the secret key and then the public key.

use {
    std::{
        fs::{self, File},
        io::{self, Read, Write},
        os::{
            fd::AsFd,
            unix::fs::{OpenOptionsExt, PermissionsExt},
        },
        path::Path,
    },
    tandem_env::exit::{Failure, Status},
    tandem_types::{Keypair, Pubkey, Signer},
    thiserror::Error,
    zeroize::Zeroizing,
};

#[derive(Debug, Error)]
pub enum KeypairFileError {
    #[error(
        "there is no key file {name}; check the path or copy the key there (`solana-keygen new` is only for a new identity)"
    )]
    Missing { name: String },
    #[error("{0}")]
    NotAPath(String),
    #[error(
        "this user may not read the key file {name}; run this as the file's owner (`sudo -u USER`), or give the file to \
         the validator's user with `chown` and `chmod 600`"
    )]
    Permission { name: String },
    #[error("cannot read the key from {name}")]
    Read {
        name: String,
        #[source]
        source: io::Error,
    },
    #[error(
        "{name} is not a key file: it must be a JSON array of 64 numbers from 0 to 255, as `solana-keygen` writes it"
    )]
    NotAKeypair { name: String },
    #[error("{name} holds a seed phrase, not a keypair; turn it into a key file with `solana-keygen recover -o FILE`")]
    SeedPhrase { name: String },
    #[error("{name} has {found} numbers, a key has 64: was it cut off while it was copied?")]
    WrongLength { name: String, found: usize },
    #[error("the two halves of the key in {name} do not belong together: restore it from a backup")]
    Mismatch { name: String },
    #[error("{name} exists already; it is left as it is")]
    Exists { name: String },
    #[error("cannot write the key file {name}")]
    Write {
        name: String,
        #[source]
        source: io::Error,
    },
}

/// Reads a key from a file; `-` is standard input.
pub fn read_keypair_file(path: &Path) -> Result<Keypair, KeypairFileError> {
    read_key_text(path).and_then(|(name, text)| read_keypair(&mut &text[..], &name))
}

/// Returns a key file's name for messages, and its unparsed text; `-` is standard input.
pub fn read_key_text(path: &Path) -> Result<(String, Zeroizing<Vec<u8>>), KeypairFileError> {
    let (name, file) = if path == Path::new("-") {
        // The buffer of `Stdin` would keep a copy.
        ("standard input".to_owned(), io::stdin().as_fd().try_clone_to_owned().map(File::from))
    } else {
        (path.display().to_string(), File::open(path))
    };
    match file.and_then(|mut file| read_text(&mut file)) {
        Ok(text) => Ok((name, text)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidFilename) => {
            Err(explain_non_path(&name).map_or(KeypairFileError::Missing { name }, KeypairFileError::NotAPath))
        }
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(KeypairFileError::Permission { name }),
        Err(source) => Err(KeypairFileError::Read { name, source }),
    }
}

/// Reads a keypair that must already exist. If the file is missing, the error does not suggest generating a new key.
pub fn read_existing_keypair(path: &Path) -> Result<Keypair, Failure> {
    read_keypair_file(path).map_err(|error| match error {
        KeypairFileError::Missing { name } => Failure::usage(format!("there is no key file {name}"))
            .remedy("give the full path of the key file, or copy it to this machine"),
        other => Failure::caused(Status::Usage, &other),
    })
}

/// Returns an error message if a keypair argument is not a file path, such as agave's `ASK` or `usb://`.
pub fn explain_non_path(text: &str) -> Option<String> {
    let scheme = text.split_once(':').map(|(scheme, _)| scheme);
    Some(if text == "ASK" || scheme == Some("prompt") {
        format!(
            "{text} makes agave ask for a seed phrase, which this program does not do; write your key to a file with \
             `solana-keygen recover '{text}' -o FILE` and give that file, or give - and send the key to standard input"
        )
    } else if scheme == Some("usb") {
        format!("{text} is a hardware wallet, which cannot sign for a validator; give the path of a key file")
    } else if scheme == Some("stdin") {
        format!("{text} means standard input to agave; write - for that here")
    } else if scheme == Some("file") {
        format!("{text} is a URL; give the plain path of the key file")
    } else if text.starts_with('~') || text.starts_with("%h") || text.contains('$') {
        format!(
            "there is no key file {text}, because `~` and variables are not expanded inside quotes or outside a shell; \
             give the full path"
        )
    } else if text.starts_with('[') || wallet_export(text.as_bytes()).is_some() || is_seed_phrase(text.as_bytes()) {
        "a secret was given in place of a path; put the key in a file, give that, and clear your shell's history".into()
    } else if text.parse::<Pubkey>().is_ok() {
        format!("{text} is an address, which cannot sign; give the path of its key file")
    } else {
        return None;
    })
}

/// Returns true if `path` is standard input or a pipe. Reading one may wait for ever, and takes the key from the
/// process that it was meant for.
pub fn is_stream(path: &Path) -> bool {
    let is_descriptor = ["/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|start| path.starts_with(start));
    path == Path::new("-") || is_descriptor || fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

fn is_seed_phrase(text: &[u8]) -> bool {
    let words = text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    words.clone().flatten().all(u8::is_ascii_lowercase) && matches!(words.count(), 12 | 15 | 18 | 21 | 24)
}

/// Reads at most one byte more than a key file may have. `read_to_end` would leave copies on the stack or the heap.
fn read_text(input: &mut dyn Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let (mut text, mut length) = (Zeroizing::new(vec![0; FILE_BYTES_MAX + 1]), 0);
    loop {
        match input.read(&mut text[length..]) {
            Ok(0) => break,
            Ok(count) => length += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    text.truncate(length);
    Ok(text)
}

/// Reads a keypair from `input`. `name` identifies the source in error messages.
pub fn read_keypair(input: &mut dyn Read, name: &str) -> Result<Keypair, KeypairFileError> {
    let name = name.to_string();
    let text = read_text(input).map_err(|source| KeypairFileError::Read { name: name.clone(), source })?;
    if text.len() > FILE_BYTES_MAX {
        return Err(KeypairFileError::NotAKeypair { name });
    }
    // A JSON parser would grow a vector and leave copies behind, so the text is parsed by hand into an array.
    let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&text[..]).trim_ascii();
    if let Some(key) = wallet_export(text) {
        return Ok(key);
    }
    if is_seed_phrase(text) {
        return Err(KeypairFileError::SeedPhrase { name });
    }
    let inner = text.strip_prefix(b"[").and_then(|rest| rest.strip_suffix(b"]"));
    let Some(inner) = inner.map(|inner| inner.trim_ascii()) else {
        return Err(KeypairFileError::NotAKeypair { name });
    };
    let mut bytes = Zeroizing::new([0u8; KEY_BYTES]);
    let mut found = 0;
    if !inner.is_empty() {
        for word in inner.split(|byte| *byte == b',') {
            let Some(number) = number(word) else { return Err(KeypairFileError::NotAKeypair { name }) };
            if let Some(place) = bytes.get_mut(found) {
                *place = number;
            }
            found += 1;
        }
    }
    if found != KEY_BYTES {
        return Err(KeypairFileError::WrongLength { name, found });
    }
    Keypair::try_from(&bytes[..]).map_err(|_| KeypairFileError::Mismatch { name })
}

/// Parses a keypair in the form that wallets export, which is its 64 bytes in base58.
fn wallet_export(text: &[u8]) -> Option<Keypair> {
    let text = std::str::from_utf8(text).ok().filter(|text| !text.starts_with('['))?;
    Keypair::try_from_base58_string(text).ok()
}

fn number(word: &[u8]) -> Option<u8> {
    let digits = std::str::from_utf8(word.trim_ascii()).ok()?;
    // `parse` would take a plus sign, JSON does not.
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// Writes a new key file that only its owner can read. Never overwrites one.
pub fn write_keypair_file(key: &Keypair, path: &Path) -> Result<Pubkey, KeypairFileError> {
    let name = path.display().to_string();
    let bytes = Zeroizing::new(key.to_bytes());
    let mut text = Zeroizing::new(String::with_capacity(FILE_BYTES_MAX));
    text.push('[');
    for (place, byte) in bytes.iter().enumerate() {
        if place > 0 {
            text.push(',');
        }
        text.push_str(&byte.to_string());
    }
    text.push(']');
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        fs::create_dir_all(folder).map_err(|source| KeypairFileError::Write { name: name.clone(), source })?;
    }
    let mut file = match File::options().write(true).create_new(true).mode(0o600).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Err(KeypairFileError::Exists { name }),
        Err(source) => return Err(KeypairFileError::Write { name, source }),
    };
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.map_err(|source| KeypairFileError::Write { name, source })?;
    Ok(key.pubkey())
}

/// Returns whether users other than the file's owner have access to a keypair file, which deserves a warning.
pub fn is_readable_by_others(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 != 0)
}

/// The UTF-8 byte order mark that Windows editors put before the text.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
const KEY_BYTES: usize = 64;
/// The size limit of a keypair file, which leaves plenty of room for whitespace around its 64 numbers.
const FILE_BYTES_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_only_by_its_owner() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep/validator-keypair.json");
        let key = Keypair::new_from_array([3; 32]);
        assert_eq!(write_keypair_file(&key, &path).unwrap(), key.pubkey());
        assert_eq!(read_keypair_file(&path).unwrap().pubkey(), key.pubkey());
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!is_readable_by_others(&path));
        // The file is a plain JSON array, as agave expects.
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(serde_json::from_str::<Vec<u8>>(&text).unwrap(), key.to_bytes().to_vec());
        let error = write_keypair_file(&Keypair::new_from_array([4; 32]), &path).expect_err("never overwritten");
        assert!(error.to_string().contains("exists already"));
        assert_eq!(read_keypair_file(&path).unwrap().pubkey(), key.pubkey());
    }

    #[test]
    fn keys_are_read_as_windows_and_wallets_save_them() {
        let key = Keypair::new_from_array([3; 32]);
        for text in [format!("\u{feff}{:?}\r\n", key.to_bytes()), format!("{}\n", key.to_base58_string())] {
            assert_eq!(read_keypair(&mut text.as_bytes(), "key").unwrap().pubkey(), key.pubkey());
        }
    }

    #[test]
    fn each_fault_says_what_and_where() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key.json");
        let good = format!("{:?}", Keypair::new_from_array([3; 32]).to_bytes());
        let mut mismatched = Keypair::new_from_array([3; 32]).to_bytes();
        mismatched[40] ^= 1;
        for (text, expected) in [
            ("not json".to_string(), "is not a key file"),
            ("{\"a\": 1}".to_string(), "is not a key file"),
            ("[1, 2, 300]".to_string(), "is not a key file"),
            (String::new(), "is not a key file"),
            (" ".repeat(10_000), "is not a key file"),
            ("[1, +2, 3]".to_string(), "is not a key file"),
            ("[1,, 3]".to_string(), "is not a key file"),
            ("[1, 2, 3]".to_string(), "has 3 numbers"),
            (format!("{:?}", [7; 65]), "has 65 numbers"),
            (format!("{mismatched:?}"), "do not belong together"),
        ] {
            fs::write(&path, text).unwrap();
            let error = read_keypair_file(&path).expect_err("faulty").to_string();
            assert!(error.contains(expected) && error.contains("key.json"), "{error}");
        }
        fs::write(&path, format!("\n {good} \n")).unwrap();
        assert!(read_keypair_file(&path).is_ok());
        let error = read_keypair_file(&folder.path().join("none.json")).expect_err("missing").to_string();
        assert!(error.contains("none.json") && error.contains("solana-keygen new"), "{error}");
        let error = read_keypair(&mut "[]".as_bytes(), "standard input").expect_err("empty").to_string();
        assert!(error.contains("standard input has 0 numbers"), "{error}");
    }
}
