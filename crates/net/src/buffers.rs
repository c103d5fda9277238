//! Reads the buffer sizes that the kernel granted to a UDP socket, and the number of packets that it dropped there.

use {
    crate::{UdpOptions, UdpPort},
    socket2::SockRef,
    std::{fmt, io, mem, os::fd::AsRawFd},
};

/// The command that raises the kernel's limits on socket buffer sizes to the values that agave requires too.
pub const SYSCTL_COMMAND: &str = "sudo sysctl -w net.core.rmem_max=134217728 net.core.wmem_max=134217728";

/// The buffer sizes of one socket in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BufferSizes {
    pub requested: usize,
    pub receive: usize,
    pub send: usize,
}

impl BufferSizes {
    /// Reads the sizes of a port that was bound with `options`.
    pub fn read(port: &UdpPort, options: &UdpOptions) -> io::Result<Self> {
        let socket = SockRef::from(&*port.socket);
        // Linux reports twice the granted size, because it adds room for its own bookkeeping.
        let (receive, send) = (socket.recv_buffer_size()? / 2, socket.send_buffer_size()? / 2);
        Ok(Self { requested: options.buffer_bytes, receive, send })
    }

    /// Returns true if the kernel granted less than was requested in either direction.
    pub fn is_too_small(&self) -> bool {
        self.receive.min(self.send) < self.requested
    }
}

impl fmt::Display for BufferSizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = |bytes: usize| match bytes.is_multiple_of(1 << 20) {
            true => format!("{} MiB", bytes >> 20),
            false => format!("{} KiB", bytes >> 10),
        };
        let (requested, receive, send) = (size(self.requested), size(self.receive), size(self.send));
        write!(
            f,
            "the node asks for UDP socket buffers of {requested}, and the kernel grants {receive} for receiving \
             (net.core.rmem_max) and {send} for sending (net.core.wmem_max)"
        )
    }
}

/// Returns how many packets the kernel has dropped at this socket, mostly for a full buffer. The count wraps around.
pub fn kernel_drops(port: &UdpPort) -> io::Result<u32> {
    let mut values = [0u32; libc::SK_MEMINFO_DROPS as usize + 1];
    let mut length = mem::size_of_val(&values) as libc::socklen_t;
    // SAFETY: the socket is open, and the kernel writes at most `length` bytes to `values`, which outlives the call.
    let status = unsafe {
        let buffer = values.as_mut_ptr().cast();
        libc::getsockopt(port.socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_MEMINFO, buffer, &mut length)
    };
    if status == 0 { Ok(values[libc::SK_MEMINFO_DROPS as usize]) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use {super::*, std::time::Duration};

    fn bind(buffer_bytes: usize) -> (UdpPort, BufferSizes) {
        let options = UdpOptions { buffer_bytes };
        let port = UdpPort::bind("127.0.0.1:0".parse().unwrap(), &options).unwrap();
        let sizes = BufferSizes::read(&port, &options).unwrap();
        (port, sizes)
    }

    #[test]
    fn a_request_above_the_kernel_limit_is_reported_with_both_sizes() {
        let (_, small) = bind(16 << 10);
        assert_eq!(small, BufferSizes { requested: 16 << 10, receive: 16 << 10, send: 16 << 10 });
        assert!(!small.is_too_small());
        // Linux never grants a whole GiB, because twice the size must fit a signed 32-bit number.
        assert!(bind(1 << 30).1.is_too_small());
        let text = BufferSizes { requested: 64 << 20, receive: 212_992, send: 4 << 20 }.to_string();
        for part in ["of 64 MiB", "208 KiB for receiving", "4 MiB for sending"] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn packets_that_do_not_fit_the_buffer_are_counted() {
        let ((port, _), (sender, _)) = (bind(4 << 10), bind(1 << 20));
        assert_eq!(kernel_drops(&port).unwrap(), 0);
        (0..100).for_each(|_| sender.send(port.local_addr(), &[1; 1_000]).unwrap());
        port.socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let received = std::iter::from_fn(|| port.socket.recv(&mut [0; 1_000]).ok()).count();
        assert!(received < 100);
        assert_eq!(kernel_drops(&port).unwrap() as usize, 100 - received);
    }
}
