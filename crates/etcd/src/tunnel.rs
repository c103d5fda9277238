//! Connects to an etcd member through a program such as ssh, for a workstation that a firewall keeps away from etcd.

use {
    crate::{
        kv::EtcdKv,
        member::{Connecting, Io, Network},
        options::{Address, EtcdOptions, OpenError},
    },
    std::{io, pin::Pin, process, sync::Arc},
    tokio::{io::AsyncReadExt, net::UnixStream},
};

struct Tunnel(Box<dyn Fn() -> process::Command + Send + Sync>);

impl EtcdKv {
    /// Opens an etcd client that tunnels each connection through the standard input and output of `command`. Once
    /// connected, that program must print a zero byte, so that the client can skip any login banner before it.
    pub fn open_through(
        options: EtcdOptions,
        command: impl Fn() -> process::Command + Send + Sync + 'static,
    ) -> Result<Self, OpenError> {
        Self::open_on(options, Arc::new(Tunnel(Box::new(command))))
    }
}

impl Network for Tunnel {
    fn connect<'a>(&'a self, _: &'a Address) -> Connecting<'a> {
        Box::pin(async move {
            let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
            let theirs = std::os::fd::OwnedFd::from(theirs);
            let mut command = (self.0)();
            let mut child = command.stdin(theirs.try_clone()?).stdout(theirs).stderr(process::Stdio::null()).spawn()?;
            // The command holds the other end, and would hide that the program has exited.
            drop(command);
            std::thread::Builder::new().name("etcd-tunnel".into()).spawn(move || child.wait())?;
            ours.set_nonblocking(true)?;
            let mut stream = UnixStream::from_std(ours)?;
            while stream.read_u8().await.map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused))? != 0 {}
            Ok(Box::pin(stream) as Pin<Box<dyn Io>>)
        })
    }
}
