//! The RPC server of a simulated peer, which serves snapshot downloads correctly or with a chosen fault.

use {
    super::Port,
    std::{
        io::{self, Read, Write},
        net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
        sync::Arc,
        thread,
        time::Duration,
    },
};

/// A simulated peer's RPC server. Dropping it closes its port.
pub(super) struct Server {
    pub address: SocketAddr,
    _listener: Option<Arc<TcpListener>>,
    _queued: Option<TcpStream>,
}

impl Server {
    /// Starts a proxy to the real node at `origin`, which misbehaves as `port` specifies.
    pub fn start(port: Port, origin: SocketAddr) -> io::Result<Self> {
        let listener = Arc::new(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?);
        let (address, mut queued) = (listener.local_addr()?, None);
        match port {
            Port::Closed => return Ok(Self { address, _listener: None, _queued: None }),
            // The kernel drops all further SYN packets while the only place in the queue is taken.
            Port::Silent => {
                rustix::net::listen(&*listener, 0)?;
                queued = Some(TcpStream::connect(address)?);
            }
            Port::Slow | Port::BreaksOff | Port::HasDeleted | Port::Liar | Port::Honest => {
                listener.set_nonblocking(true)?;
                let listener = Arc::downgrade(&listener);
                thread::spawn(move || {
                    while let Some(accepted) = listener.upgrade().map(|listener| listener.accept()) {
                        match accepted {
                            Ok((client, _)) => drop(thread::spawn(move || answer(port, &client, origin))),
                            Err(_) => thread::sleep(Duration::from_millis(10)),
                        }
                    }
                });
            }
        }
        Ok(Self { address, _listener: Some(listener), _queued: queued })
    }
}

/// Serves one connection. The peer's fault affects only snapshot requests, and not JSON-RPC or the genesis.
fn answer(port: Port, mut client: &TcpStream, origin: SocketAddr) -> io::Result<()> {
    let mut request = [0; 256];
    let size = client.peek(&mut request)?;
    let is_snapshot = request.starts_with(b"GET") && String::from_utf8_lossy(&request[..size]).contains("snapshot");
    let port = if is_snapshot { port } else { Port::Honest };
    if let Port::HasDeleted | Port::Liar = port {
        let _request = client.read(&mut [0; 4_096])?;
        if port == Port::HasDeleted {
            return client.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n");
        }
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        return trickle(io::repeat(0), client);
    }
    let mut server = &TcpStream::connect(origin)?;
    thread::scope(|scope| {
        scope.spawn(move || io::copy(&mut { client }, &mut { server }).and_then(|_| server.shutdown(Shutdown::Both)));
        let copied = match port {
            Port::Slow => trickle(server, client),
            Port::BreaksOff => io::copy(&mut server.take(BREAK_AFTER_BYTES), &mut client).map(drop),
            _ => io::copy(&mut server, &mut client).map(drop),
        };
        client.shutdown(Shutdown::Both).and(copied)
    })
}

/// Copies `from` to `to` at only 20 kB a second, to simulate a slow snapshot server.
fn trickle(mut from: impl Read, mut to: &TcpStream) -> io::Result<()> {
    while io::copy(&mut from.by_ref().take(2_000), &mut to)? > 0 {
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

const BREAK_AFTER_BYTES: u64 = 30_000;
