//! The connection of one WebSocket. Whoever has news writes them to it at once, in the same words for all, as long as nothing else is on its way there. Its own task writes what the
//! client had no room for: to wake a thousand tasks, each for one short message, would take 40 % longer.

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
pub struct Line(Arc<Mutex<State>>);

struct State {
    stream: TokioIo<Upgraded>,
    /// Of a message that has begun. Nothing else is written before it.
    rest: Bytes,
    waiting: VecDeque<News>,
    /// What the client subscribed to, by the name it has for each.
    channels: HashMap<u64, (Arc<Channel>, Count)>,
    /// The connection's task, while it has nothing to do. Only then others write.
    idle: Option<Waker>,
    is_lost: bool,
}

/// Notifications of one subscription, as the frames of WebSocket. They are gone for who is too far behind.
#[derive(Clone)]
pub struct News {
    pub subscription: u64,
    pub frames: Weak<Bytes>,
    /// The subscription is over.
    pub is_last: bool,
}

impl Line {
    /// Over a connection that has just agreed to speak WebSocket.
    pub fn new(stream: TokioIo<Upgraded>) -> Self {
        let (rest, waiting, channels) = (Bytes::new(), VecDeque::new(), HashMap::new());
        Self(Arc::new(Mutex::new(State { stream, rest, waiting, channels, idle: None, is_lost: false })))
    }

    /// The same connection.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Now, or when the client has room for it. Who does not read fast enough is cut off, as by agave: a gap it does not know of would be worse.
    pub fn tell(&self, news: News) {
        let mut state = lock(&self.0);
        let state = &mut *state;
        if !state.rest.is_empty() || state.idle.is_none() {
            state.is_lost |= state.waiting.len() >= NEWS_WAITING_MAX;
            if !state.is_lost {
                state.waiting.push_back(news);
            }
            return;
        }
        let told = state.begin(&news).map(|()| state.write(&mut Context::from_waker(Waker::noop())));
        if !matches!(told, Ok(Poll::Ready(Ok(())))) {
            state.is_lost = !matches!(told, Ok(Poll::Pending));
            // It waits for room, or ends.
            state.idle.take().into_iter().for_each(Waker::wake);
        }
    }

    /// For the connection's task: from now on what others have to tell waits, until it is `idle` again. So an answer comes before the notifications that follow from it.
    pub fn start_work(&self) {
        lock(&self.0).idle = None;
    }

    /// For the connection's task: until something waits. `None`: the client is gone, or too far behind.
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

    /// For the connection's task: writes the next of what waits.
    pub async fn catch_up(&self) -> io::Result<()> {
        poll_fn(|context| {
            let mut state = lock(&self.0);
            if state.rest.is_empty()
                && let Some(news) = state.waiting.pop_front()
            {
                state.begin(&news)?;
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

    /// How many there are.
    pub fn subscriptions(&self) -> usize {
        lock(&self.0).channels.len()
    }

    /// What the channel tells is for this client, until `ends`.
    pub fn begins(&self, channel: Arc<Channel>, counted: Count) {
        lock(&self.0).channels.insert(channel.id, (channel, counted));
    }

    /// `None`: the client has no such subscription, or all of it was told.
    pub fn ends(&self, subscription: u64) -> Option<Arc<Channel>> {
        lock(&self.0).channels.remove(&subscription).map(|(channel, _)| channel)
    }

    /// The client is gone.
    pub fn end_all(&self) -> impl Iterator<Item = Arc<Channel>> {
        std::mem::take(&mut lock(&self.0).channels).into_values().map(|(channel, _)| channel)
    }
}

impl State {
    /// What is told of a subscription that has ended meanwhile is left out.
    fn begin(&mut self, news: &News) -> io::Result<()> {
        if self.channels.contains_key(&news.subscription) {
            self.rest = news.frames.upgrade().ok_or(io::ErrorKind::TimedOut)?.as_ref().clone();
        }
        if news.is_last {
            self.channels.remove(&news.subscription);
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

impl AsyncRead for Line {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.0).stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Line {
    /// Takes all there is, which the library gives in whole frames: nobody writes between their parts.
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

/// Several blocks full of transactions, for whoever wants the logs of all.
const NEWS_WAITING_MAX: usize = 1 << 16;
