//! Patches a copy of a binary, so that tests can run it as if it were another version.

use {
    std::{fs, os::unix::fs::PermissionsExt, path::Path},
    tandem_env::exit::Failure,
};

/// Copies the binary `program`, replacing each byte string everywhere by another of the same length. Pass a pubkey as
/// four strings of eight bytes, because the compiler may have split the constant into 64-bit words.
pub fn write_patched(program: &Path, replacements: &[(&[u8], &[u8])], copy: &Path) -> Result<(), Failure> {
    let mut bytes = fs::read(program).map_err(Failure::failed)?;
    for (old, new) in replacements {
        let places = bytes.windows(old.len()).enumerate().filter(|(_, found)| found[0] == old[0] && found == old);
        let places = Vec::from_iter(places.map(|(at, _)| at));
        if places.is_empty() {
            return Err(Failure::failed(format!("{} does not have the bytes {old:?}", program.display())));
        }
        places.into_iter().for_each(|at| bytes[at..at + old.len()].copy_from_slice(new));
    }
    fs::write(copy, bytes)
        .and_then(|()| fs::set_permissions(copy, fs::Permissions::from_mode(0o755)))
        .map_err(Failure::failed)
}
