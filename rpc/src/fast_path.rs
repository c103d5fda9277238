//! Serves JSON-RPC requests that arrive in one socket read, as nearly all do, without the hyper HTTP server, whose
//! overhead exceeds the cost of the RPC method. Any other request hands the connection and its unread bytes to hyper.

use {
    crate::{
        Limits,
        http_handler::{HttpHandler, JSON, is_json},
        protocol::Calls,
        responses::ResponseText,
    },
    httparse::{EMPTY_HEADER, Header, Status},
    jsonrpsee::server::StopHandle,
    std::{
        cell::RefCell,
        fmt::Display,
        future::pending,
        io,
        pin::{Pin, pin},
        task::{Context, Poll},
        time::SystemTime,
    },
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
        select,
        task::yield_now,
    },
};

/// Serves a connection's simple JSON-RPC requests without the hyper HTTP server. Returns the stream as soon as a
/// request needs hyper, or `None` when the connection closes.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
    mut stream: S,
    handler: &HttpHandler,
    stop: StopHandle,
) -> Option<PrefixedStream<S>> {
    let mut stopped = pin!(stop.shutdown());
    let mut unread = Vec::new();
    loop {
        unread.reserve(READ_BYTES);
        select! {
            biased;
            read = stream.read_buf(&mut unread) => if read.ok()? == 0 { return None },
            () = &mut stopped => return None,
        }
        while !unread.is_empty() {
            let Some(call) = Call::first_of(&unread) else {
                return Some(PrefixedStream { first: unread, read: 0, stream });
            };
            let (mut calls, length, mut more) = (Calls::parse(call.text), call.length, Vec::new());
            for is_first in std::iter::once(true).chain(std::iter::repeat(false)) {
                let part = select! {
                    biased;
                    part = handler.next_part(&mut calls) => part,
                    // The client has left, or the connection was evicted.
                    () = ended(&mut stream, &mut more) => return None,
                };
                // Waking a client costs more than the call. Yielding groups responses into one wakeup.
                yield_now().await;
                write(&mut stream, part, is_first, calls.is_done()).await.ok()?;
                if calls.is_done() {
                    break;
                }
            }
            unread.drain(..length);
            unread.append(&mut more);
        }
    }
}

/// Completes when the connection closes. Bytes that arrive meanwhile go to `more`, up to about `READ_BYTES`.
async fn ended(stream: &mut (impl AsyncRead + Unpin), more: &mut Vec<u8>) {
    while more.len() < READ_BYTES {
        if !matches!(stream.read_buf(more).await, Ok(1..)) {
            return;
        }
    }
    pending().await
}

/// Writes a part of a response. A response of several parts has no known length, and is sent in chunks.
async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    mut part: ResponseText,
    is_first: bool,
    is_last: bool,
) -> io::Result<()> {
    let head = |name: &str, value: &dyn Display| {
        let start = "HTTP/1.1 200 OK\r\ncontent-type:";
        DATE.with_borrow_mut(|date| format!("{start} {JSON}\r\n{name}: {value}\r\ndate: {}\r\n\r\n", date.now()))
    };
    let size = part.size();
    let before = match (is_first, is_last) {
        (true, true) => head("content-length", &size),
        (true, false) => format!("{}{size:x}\r\n", head("transfer-encoding", &"chunked")),
        (false, _) => format!("{size:x}\r\n"),
    };
    part.push(match (is_first, is_last) {
        (true, true) => b"",
        (false, true) => b"\r\n0\r\n\r\n",
        (_, false) => b"\r\n",
    });
    // A short response goes out with its head in one write.
    let mut text = ResponseText::from(before.into_bytes());
    text.append(part);
    for piece in text.into_pieces() {
        stream.write_all(&piece).await?;
    }
    Ok(())
}

struct Call<'a> {
    text: &'a str,
    /// The size of the request in bytes, including its HTTP headers.
    length: usize,
}

impl<'a> Call<'a> {
    /// Parses the first request in `bytes`. Returns `None` if it is incomplete or not a plain JSON-RPC POST.
    fn first_of(bytes: &'a [u8]) -> Option<Self> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let Ok(Status::Complete(head)) = request.parse(bytes) else { return None };
        if (request.method, request.path, request.version) != (Some("POST"), Some("/"), Some(1)) {
            return None;
        }
        let (mut length, mut is_of_json) = (None, false);
        for Header { name, value } in request.headers.iter() {
            if name.eq_ignore_ascii_case("content-length") && length.is_none() {
                length = Some(number(value)?);
            } else if name.eq_ignore_ascii_case("content-type") && !is_of_json && is_json(value) {
                is_of_json = true;
            } else if name.eq_ignore_ascii_case("connection") && value.eq_ignore_ascii_case(b"keep-alive") {
                // Keep-alive is the default in HTTP/1.1.
            } else if SLOW_PATH_HEADERS.iter().any(|known| name.eq_ignore_ascii_case(known)) {
                return None;
            }
        }
        let length = head + length.filter(|length| is_of_json && *length <= REQUEST_BYTES_MAX)?;
        Some(Self { text: std::str::from_utf8(bytes.get(head..length)?).ok()?, length })
    }
}

/// Parses a `Content-Length`, which must have only digits (RFC 9110, 8.6).
fn number(text: &[u8]) -> Option<usize> {
    let is_number = !text.is_empty() && text.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(text).ok().filter(|_| is_number)?.parse().ok()
}

/// A stream that first yields the bytes that the fast path has already read from it.
pub struct PrefixedStream<S> {
    first: Vec<u8>,
    read: usize,
    stream: S,
}

impl<S: AsyncRead + Unpin> AsyncRead for PrefixedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let left = self.first.get(self.read..).unwrap_or_default();
        if left.is_empty() {
            self.first = Vec::new();
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        let count = left.len().min(buffer.remaining());
        buffer.put_slice(&left[..count]);
        self.read += count;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PrefixedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// The cached value of the HTTP `Date` header, which is formatted once per second.
#[derive(Default)]
struct Date {
    second: u64,
    text: String,
}

impl Date {
    fn now(&mut self) -> &str {
        let now = SystemTime::now();
        let second = now.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs());
        if second != self.second || self.text.is_empty() {
            *self = Self { second, text: httpdate::fmt_http_date(now) };
        }
        &self.text
    }
}

thread_local! {
    static DATE: RefCell<Date> = RefCell::default();
}

/// The HTTP headers that send a request to hyper instead of the fast path, as they affect framing, CORS or the
/// connection (hyper 1: proto/h1/role.rs, Server::parse). One `content-length` and one `content-type` are allowed.
const SLOW_PATH_HEADERS: [&str; 7] =
    ["connection", "transfer-encoding", "content-length", "content-type", "expect", "upgrade", "origin"];
/// The largest request on the fast path. Larger ones go to hyper's handler, which applies the configured limit.
const REQUEST_BYTES_MAX: usize = Limits::DEFAULT.request_bytes;
const HEADERS_MAX: usize = 32;
/// The size of a read, which equals hyper's initial buffer size.
const READ_BYTES: usize = 8 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn request(first: &str, headers: &[&str], body: &str) -> String {
        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        format!("{first}\r\n{headers}\r\n{body}")
    }

    fn is_for_us(first: &str, headers: &[&str]) -> bool {
        let whole = request(first, headers, "{}");
        Call::first_of(whole.as_bytes()).is_some_and(|call| (call.text, call.length) == ("{}", whole.len()))
    }

    #[test]
    fn calls_are_told_from_all_else() {
        let (post, json, two) = ("POST / HTTP/1.1", "Content-Type: application/json", "Content-Length: 2");
        assert!(is_for_us(post, &[json, two]));
        assert!(is_for_us(post, &["Host: node", "connection: keep-alive", two, "solana-client: 4", json]));
        for doubtful in [
            "Connection: close",
            "Transfer-Encoding: chunked",
            "Expect: 100-continue",
            "Upgrade: websocket",
            "Origin: http://wallet.example",
            json,
            two,
            "no header",
        ] {
            assert!(!is_for_us(post, &[json, two, doubtful]), "{doubtful}");
        }
        for length in
            ["Content-Length: +2", "Content-Length: 2, 2", "Content-Length:", "Content-Length: 3", "Host: node"]
        {
            assert!(!is_for_us(post, &[json, length]), "{length}");
        }
        assert!(!is_for_us(post, &["Content-Type: text/plain", two]));
        for first in ["GET / HTTP/1.1", "POST /health HTTP/1.1", "POST / HTTP/1.0", "PRI * HTTP/2.0"] {
            assert!(!is_for_us(first, &[json, two]), "{first}");
        }
        let large = " ".repeat(REQUEST_BYTES_MAX + 1);
        let whole = request(post, &[json, &format!("Content-Length: {}", large.len())], &large);
        assert!(Call::first_of(whole.as_bytes()).is_none());
    }
}
