//! The admin socket `<ledger>/admin.rpc`: what an operator, or a script, asks of a running validator, and what that says of itself.
//! Owns: framing, methods, client and server; the status a node publishes; the desk where the promise store is looked at.
//! Never knows: how the node does what it is asked for.
//! In: requests of a client.  Out: `RoleRequest`s, each answered once.
//! Read first: `methods.rs`, then `desk/mod.rs`.
//! Must match: agave-validator 4.4.0 src/admin_rpc_service.rs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod client;
pub mod desk;
pub mod disks;
pub mod earnings;
pub mod etcd_leader;
mod failover;
mod framing;
pub mod health;
pub mod leading;
mod methods;
pub mod pair;
mod places;
pub mod problem;
pub mod reload;
pub mod rpc_client;
mod running;
mod secret;
mod server;
pub mod startup;
pub mod status;
#[cfg(test)]
mod tests;
pub mod unsupported;

pub use {
    methods::{AdminContext, AdminError, RoleRequest},
    running::Running,
    server::AdminServer,
};

use {
    std::{
        os::unix::ffi::OsStrExt,
        path::{Path, PathBuf},
    },
    tandem_env::exit::Failure,
};

/// Where the socket of a validator with this ledger is.
pub fn socket_path(ledger: &Path) -> PathBuf {
    ledger.join("admin.rpc")
}

/// The same, refused where no Unix socket can be: the system calls say only that an argument is not valid.
pub fn usable_socket_path(ledger: &Path) -> Result<PathBuf, Failure> {
    let path = socket_path(ledger);
    let bytes = path.as_os_str().as_bytes().len();
    if bytes > SOCKET_PATH_BYTES_MAX {
        return Err(Failure::usage(format!(
            "the admin socket would be {}, a path of {bytes} bytes, and that of a Unix socket has {SOCKET_PATH_BYTES_MAX} \
             at most",
            path.display()
        ))
        .remedy("give --ledger a shorter path: a relative one, or a symbolic link to the folder"));
    }
    Ok(path)
}

/// `sun_path` of sockaddr_un has 108 bytes, one of them for the end.
const SOCKET_PATH_BYTES_MAX: usize = 107;
