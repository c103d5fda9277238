//! Serves one call of `Subscribe`: it reads the client's requests, and sends the updates that match its filters.

use {
    crate::{
        Compression, Filters,
        cursor::{Cursor, Stop},
        encode::Messages,
        server::Shared,
    },
    bytes::Bytes,
    futures_util::future::poll_immediate,
    hyper::{HeaderMap, body::Frame},
    std::{
        convert::Infallible,
        ops::ControlFlow,
        sync::{Arc, atomic::Ordering::Relaxed},
        time::Duration,
    },
    tandem_stream::Commitment,
    tandem_telemetry::Counter,
    tokio::{
        sync::{Notify, OwnedSemaphorePermit, mpsc},
        task::yield_now,
        time::{Instant, sleep_until, timeout},
    },
    tonic::{Code, Status, Streaming},
    yellowstone_grpc_proto::geyser::{
        SubscribeRequest, SubscribeUpdatePing, SubscribeUpdatePong, subscribe_update::UpdateOneof,
    },
};

pub(crate) struct Subscriber {
    pub(crate) shared: Arc<Shared>,
    pub(crate) compression: Option<Compression>,
    /// The channel to the HTTP response body, with room for one data frame and the final gRPC status.
    pub(crate) frames: mpsc::Sender<Frame<Bytes>>,
    pub(crate) close_connection: Arc<Notify>,
}

/// Encoded messages that wait for the socket. Large ones count against the memory limit until they are sent.
struct SendBuffer {
    bytes: Vec<u8>,
    _room: Option<OwnedSemaphorePermit>,
}

impl Subscriber {
    /// Serves a subscription until it ends, and then gives the client up to `stall_time` to read the final status.
    pub(crate) async fn run(self, requests: Streaming<SubscribeRequest>, _place: OwnedSemaphorePermit) {
        let (Ok(last), context) = (self.frames.reserve().await, &self.shared.context) else { return };
        (context.count)(Counter::GrpcSubscriptions);
        context.log.subscribers.fetch_add(1, Relaxed);
        let status = tokio::select! {
            Err(status) = self.stream(requests) => status,
            () = self.frames.closed() => Status::cancelled("the client has left"),
        };
        match status.code() {
            Code::InvalidArgument => (context.count)(Counter::GrpcRequestsRefused),
            Code::ResourceExhausted | Code::OutOfRange => (context.count)(Counter::GrpcSubscribersTooSlow),
            _ => {}
        }
        let mut trailers = HeaderMap::new();
        let _every_message_fits_a_header = status.add_header(&mut trailers);
        last.send(Frame::trailers(trailers));
        // Only the end of its connection frees the buffers of a client that does not read.
        if timeout(self.shared.settings.stall_time, self.frames.closed()).await.is_err() {
            self.close_connection.notify_one();
        }
        context.log.subscribers.fetch_sub(1, Relaxed);
    }

    async fn stream(&self, requests: Streaming<SubscribeRequest>) -> Result<Infallible, Status> {
        let Shared { context, settings, state, .. } = &*self.shared;
        let (began, mut appended, mut requests) = (Instant::now(), context.log.announced.subscribe(), Some(requests));
        let (mut filters, mut cursor) = (Filters::default(), Cursor::new(&context.log, Commitment::Processed, None)?);
        let (mut ping_at, mut stop) = (began + PING_INTERVAL, Stop::CaughtUp);
        loop {
            let next_request = async {
                match &mut requests {
                    Some(requests) => requests.message().await,
                    None => std::future::pending().await,
                }
            };
            let request = if stop == Stop::HasMore {
                yield_now().await;
                poll_immediate(next_request).await
            } else {
                tokio::select! {
                    request = next_request => Some(request),
                    _ = appended.changed() => None,
                    () = sleep_until(ping_at.min(Instant::now() + CHECK_INTERVAL)) => None,
                }
            };
            match request.transpose().map_err(as_bad_request)? {
                None => {}
                // A client may close its side and go on reading.
                Some(None) => requests = None,
                Some(Some(SubscribeRequest { ping: Some(ping), .. })) => {
                    self.send_signal(UpdateOneof::Pong(SubscribeUpdatePong { id: ping.id })).await?;
                }
                Some(Some(request)) => {
                    let (from_slot, before) = (request.from_slot, filters.content_commitment());
                    filters = Filters::new(request, &settings.filter_limits)?;
                    if from_slot.is_some() || filters.content_commitment() != before {
                        let commitment = filters.content_commitment().unwrap_or(Commitment::Processed);
                        cursor = Cursor::new(&context.log, commitment, from_slot)?;
                    }
                }
            }
            if Instant::now() >= ping_at {
                ping_at = Instant::now() + PING_INTERVAL;
                self.send_signal(UpdateOneof::Ping(SubscribeUpdatePing {})).await?;
            }
            let current = **state.load();
            current.availability.check()?;
            // A client that has connected to the owner on purpose, while the standby served, may stay.
            let handed_over = current.standby_serves_since.filter(|since| began < *since);
            let is_leaving = handed_over.is_some_and(|since| since.elapsed() >= settings.handover_time);
            stop = self.send_updates(&filters, &mut cursor, is_leaving).await?;
            if stop == Stop::BetweenBlocks {
                (context.count)(Counter::GrpcSubscribersHandedOver);
                return Err(Status::unavailable("the other machine of the pair serves now; reconnect with from_slot"));
            }
        }
    }

    async fn send_updates(&self, filters: &Filters, cursor: &mut Cursor, is_leaving: bool) -> Result<Stop, Status> {
        let (log, pool, mut room) = (&*self.shared.context.log, &self.shared.large_messages, None);
        loop {
            let (mut moved, mut messages, mut compared) = (*cursor, Messages::new(self.compression), 0);
            let stop = moved.read(log, is_leaving, |chunk, item| {
                messages.add_matching(log, filters, chunk, item)?;
                compared += filters.count();
                let goes_on = messages.bytes.len() < PIECE_BYTES && compared < COMPARISONS_AT_ONCE;
                Ok(if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
            })?;
            let mut bytes = messages.bytes;
            if bytes.len() > 2 * PIECE_BYTES && room.is_none() {
                let needed = bytes.len().min(self.shared.settings.large_message_bytes()) as u32;
                room = pool.clone().try_acquire_many_owned(needed).ok();
                if room.is_none() {
                    // A subscriber that waits for memory must not hold any, so it encodes the message again.
                    drop(bytes);
                    room = pool.clone().acquire_many_owned(needed).await.ok();
                    continue;
                }
            }
            *cursor = moved;
            bytes.shrink_to(2 * PIECE_BYTES);
            return self.send(Bytes::from_owner(SendBuffer { bytes, _room: room })).await.map(|()| stop);
        }
    }

    async fn send_signal(&self, signal: UpdateOneof) -> Result<(), Status> {
        let mut messages = Messages::new(None);
        messages.add_signal(signal);
        self.send(messages.bytes.into()).await
    }

    async fn send(&self, mut bytes: Bytes) -> Result<(), Status> {
        while !bytes.is_empty() {
            let piece = bytes.split_to(bytes.len().min(2 * PIECE_BYTES));
            self.shared.wait_for_bandwidth(piece.len()).await;
            if self.frames.send_timeout(Frame::data(piece), self.shared.settings.stall_time).await.is_err() {
                return Err(match self.frames.is_closed() {
                    true => Status::cancelled("the client has left"),
                    false => Status::resource_exhausted("the client has stopped reading"),
                });
            }
        }
        Ok(())
    }
}

impl AsRef<[u8]> for SendBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Turns tonic's status for a malformed or oversized request into `INVALID_ARGUMENT`, so that clients do not retry.
fn as_bad_request(status: Status) -> Status {
    let is_bad =
        std::error::Error::source(&status).is_none() && [Code::Internal, Code::OutOfRange].contains(&status.code());
    if is_bad { Status::invalid_argument(status.message()) } else { status }
}

/// The size up to which small gRPC messages are batched before they are sent.
pub(crate) const PIECE_BYTES: usize = 32 << 10;
/// The number of filter comparisons after which a subscriber's task yields to the others.
const COMPARISONS_AT_ONCE: usize = 16_384;
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// A subscriber notices within this time that the node has fallen behind, even if no update comes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
