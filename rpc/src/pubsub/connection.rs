//! The sending side of one WebSocket. The task that produces a notification writes it straight to each idle socket,
//! because waking a thousand per-connection tasks instead takes 40 % longer. Those tasks write only what had to queue.

use {
    super::{Channel, Count, lock},
    hyper::upgrade::Upgraded,
    hyper_util::rt::TokioIo,
    std::{
        collections::{HashMap, VecDeque},
        future::poll_fn,
        io,
        pin::Pin,
        sync::{Arc, Mutex, Weak},
        task::{Context, Poll, Waker, ready},
    },
    tokio::io::{AsyncRead, AsyncWrite, ReadBuf},
    tungstenite::Bytes,
};

#[derive(Clone)]
pub struct Connection(Arc<Mutex<State>>);

struct State {
    stream: TokioIo<Upgraded>,
    /// The rest of a partly written message, which must be written before anything else.
    rest: Bytes,
    waiting: VecDeque<Frames>,
    channels: HashMap<u64, (Arc<Channel>, Count)>,
    /// The waker of the connection's task while that is idle. Only then may other tasks write to the socket directly.
    idle: Option<Waker>,
    is_lost: bool,
}

/// A weak reference to one subscription's encoded notifications, which are freed if the client lags too far.
#[derive(Clone)]
pub struct Frames {
    pub subscription: u64,
    pub frames: Weak<Bytes>,
    /// Whether the subscription ends with these notifications.
    pub is_last: bool,
}

impl Connection {
    /// Wraps a connection that was just upgraded to WebSocket.
    pub fn new(stream: TokioIo<Upgraded>) -> Self {
        let (rest, waiting, channels) = (Bytes::new(), VecDeque::new(), HashMap::new());
        Self(Arc::new(Mutex::new(State { stream, rest, waiting, channels, idle: None, is_lost: false })))
    }

    /// Returns whether both handles refer to the same connection.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Writes or queues notifications. As in agave, a client that lags too far is disconnected, so it notices the loss.
    pub fn notify(&self, batch: Frames) {
        let mut state = lock(&self.0);
        let state = &mut *state;
        if !state.rest.is_empty() || state.idle.is_none() {
            state.is_lost |= state.waiting.len() >= BACKLOG_MAX;
            if !state.is_lost {
                state.waiting.push_back(batch);
            }
            return;
        }
        let written = state.begin(&batch).map(|()| state.write(&mut Context::from_waker(Waker::noop())));
        if !matches!(written, Ok(Poll::Ready(Ok(())))) {
            state.is_lost = !matches!(written, Ok(Poll::Pending));
            // The connection's task waits until the socket is writable, or closes it.
            state.idle.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Holds notifications back until `idle` is called, so that a subscribe call's response precedes its notifications.
    pub fn start_work(&self) {
        lock(&self.0).idle = None;
    }

    /// Waits until there is a backlog to write. Returns `None` if the client has left or is too far behind.
    pub async fn idle(&self) -> Option<()> {
        poll_fn(|context| {
            let mut state = lock(&self.0);
            if state.is_lost {
                return Poll::Ready(None);
            }
            if !state.rest.is_empty() || !state.waiting.is_empty() {
                return Poll::Ready(Some(()));
            }
            state.idle = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// Writes the next message of the backlog. Only the connection's task calls this.
    pub async fn catch_up(&self) -> io::Result<()> {
        poll_fn(|context| {
            let mut state = lock(&self.0);
            if state.rest.is_empty()
                && let Some(batch) = state.waiting.pop_front()
            {
                state.begin(&batch)?;
            }
            state.write(context)
        })
        .await
    }

    /// Makes the connection's task close it.
    pub fn cut_off(&self) {
        let mut state = lock(&self.0);
        state.is_lost = true;
        state.idle.take().into_iter().for_each(Waker::wake);
    }

    /// Returns the number of the client's subscriptions.
    pub fn subscriptions(&self) -> usize {
        lock(&self.0).channels.len()
    }

    /// Adds a subscription, so that the client gets the channel's notifications.
    pub fn add_subscription(&self, channel: Arc<Channel>, counted: Count) {
        lock(&self.0).channels.insert(channel.id, (channel, counted));
    }

    /// Removes a subscription and returns its channel, or `None` if it is unknown or has already ended.
    pub fn remove_subscription(&self, subscription: u64) -> Option<Arc<Channel>> {
        lock(&self.0).channels.remove(&subscription).map(|(channel, _)| channel)
    }

    /// Removes all subscriptions of a client that has left, and returns their channels.
    pub fn end_all(&self) -> impl Iterator<Item = Arc<Channel>> {
        std::mem::take(&mut lock(&self.0).channels).into_values().map(|(channel, _)| channel)
    }
}

impl State {
    /// Starts sending these notifications, unless unsubscribed. Fails if the memory limit has already evicted them.
    fn begin(&mut self, batch: &Frames) -> io::Result<()> {
        if self.channels.contains_key(&batch.subscription) {
            self.rest = batch.frames.upgrade().ok_or(io::ErrorKind::TimedOut)?.as_ref().clone();
        }
        if batch.is_last {
            self.channels.remove(&batch.subscription);
        }
        Ok(())
    }

    fn write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.rest.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, &self.rest))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.rest = self.rest.slice(written..);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.0).stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    /// Writes whole WebSocket frames. Any unsent rest is buffered and goes next, so no notification can split a frame.
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = lock(&self.0);
        ready!(state.write(context))?;
        let written = ready!(Pin::new(&mut state.stream).poll_write(context, bytes))?;
        state.rest = Bytes::copy_from_slice(&bytes[written..]);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = lock(&self.0);
        ready!(state.write(context))?;
        Pin::new(&mut state.stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.0).stream).poll_shutdown(context)
    }
}

/// The most notification batches queued for one WebSocket. It fits the logs of every transaction of several blocks.
const BACKLOG_MAX: usize = 1 << 16;
