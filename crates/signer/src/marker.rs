//! Finds out whether a key file belongs to a signer service. It does if `FILE.signer` lies beside it, with the line
//! `ADDRESS SOCKET`. The file itself is then never opened, so another user may own it, or it may be absent.

use {
    crate::keypair_file::{is_stream, read_existing_keypair},
    serde::{Deserialize, Serialize},
    std::{
        fs::{self, File},
        io::{self, Read},
        path::{Path, PathBuf},
    },
    tandem_env::exit::Failure,
    tandem_types::{Keypair, Pubkey, Signer},
};

/// The name of a key that a signer service holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceKey {
    pub address: Pubkey,
    pub socket: PathBuf,
}

/// A key file as a command sees it.
#[allow(clippy::large_enum_variant)] // A command has only a few.
pub enum KeyFile {
    Secret(Keypair),
    InService(ServiceKey),
}

impl ServiceKey {
    /// Reads the marker of a key file, or of the file that a symbolic link names. Returns `None` if there is none.
    pub fn of_file(path: &Path) -> Result<Option<Self>, Failure> {
        let Some(marker) = marker_of(path) else { return Ok(None) };
        let fail = |cause: String| {
            Failure::usage(format!("{}: {cause}", marker.display()))
                .remedy("this file must hold the key's address, a space, and the full path of the signer's socket")
        };
        let text = File::open(&marker).and_then(|file| io::read_to_string(file.take(MARKER_BYTES_MAX)));
        let text = text.map_err(|error| fail(error.to_string()))?;
        let parse = || {
            let (address, socket) = text.trim_start_matches('\u{feff}').trim().split_once(char::is_whitespace)?;
            Some(Self { address: address.parse().ok()?, socket: socket.trim().into() })
        };
        parse().filter(|key| key.socket.is_absolute()).map(Some).ok_or_else(|| fail("it is malformed".into()))
    }
}

impl KeyFile {
    /// Reads a key file, unless it is marked; `-` is standard input.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        match ServiceKey::of_file(path)? {
            Some(key) => Ok(Self::InService(key)),
            None => read_existing_keypair(path).map(Self::Secret),
        }
    }

    /// Returns whether there is a file or a marker for `path`.
    pub fn exists(path: &Path) -> bool {
        path.exists() || marker_of(path).is_some()
    }

    /// Returns the key's address.
    pub fn pubkey(&self) -> Pubkey {
        match self {
            Self::Secret(keypair) => keypair.pubkey(),
            Self::InService(key) => key.address,
        }
    }

    /// Returns a handle with which a command can sign.
    pub fn into_key(self) -> Result<crate::Key, Failure> {
        match self {
            Self::Secret(keypair) => Ok(keypair.into()),
            Self::InService(key) => crate::Signers::in_process().find(&key),
        }
    }
}

/// Returns the address of a key file's key.
pub fn read_address(path: &Path) -> Result<Pubkey, Failure> {
    KeyFile::read(path).map(|key| key.pubkey())
}

fn marker_of(path: &Path) -> Option<PathBuf> {
    let follow = |link: &PathBuf| Some(link.with_file_name(fs::read_link(link).ok()?));
    let names = std::iter::successors((!is_stream(path)).then(|| path.to_owned()), follow).take(LINKS_MAX);
    names.map(|name| name.with_added_extension("signer")).find(|marker| marker.is_file())
}

const MARKER_BYTES_MAX: u64 = 1_024;
const LINKS_MAX: usize = 40;
