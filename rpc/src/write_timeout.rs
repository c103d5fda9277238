//! Closes a connection whose client stops reading, so that its unsent RPC responses do not stay in memory.

use {
    std::{
        io,
        pin::Pin,
        task::{Context, Poll, ready},
        time::Duration,
    },
    tokio::{
        io::{AsyncRead, AsyncWrite, ReadBuf},
        time::{Sleep, sleep},
    },
};

/// A stream that fails a blocked write unless the client reads all pending data, or `PROGRESS_BYTES`, in `TIMEOUT`.
pub struct WriteTimeout<S> {
    stream: S,
    /// The deadline of a blocked write, and the number of bytes written since it was set.
    blocked: Option<(Pin<Box<Sleep>>, usize)>,
}

impl<S> WriteTimeout<S> {
    /// Wraps a connection so that its writes time out if the client stops reading.
    pub fn new(stream: S) -> Self {
        Self { stream, blocked: None }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Poll::Ready(count) = Pin::new(&mut self.stream).poll_write(context, bytes)? else {
            let (deadline, _) = self.blocked.get_or_insert_with(|| (Box::pin(sleep(TIMEOUT)), 0));
            ready!(deadline.as_mut().poll(context));
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client does not read its responses")));
        };
        self.blocked.take_if(|(_, written)| {
            *written += count;
            count == bytes.len() || *written >= PROGRESS_BYTES
        });
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

const TIMEOUT: Duration = Duration::from_secs(30);
const PROGRESS_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use {
        super::*,
        tokio::io::{AsyncReadExt, AsyncWriteExt, duplex},
    };

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_is_served_and_one_that_hardly_reads_is_cut_off() {
        for (bytes_a_second, is_served) in [(4_000, true), (100, false), (0, false)] {
            let (server, mut client) = duplex(4_096);
            tokio::spawn(async move {
                while client.read_exact(&mut vec![0; bytes_a_second]).await.is_ok() {
                    sleep(Duration::from_secs(1)).await;
                }
            });
            let written = WriteTimeout::new(server).write_all(&vec![0; 1 << 20]).await;
            assert_eq!(written.map_err(|error| error.kind()).err(), (!is_served).then_some(io::ErrorKind::TimedOut));
        }
    }
}
