//! Relays votes, shreds and transactions between the machines of a failover pair, over one TLS connection.
//!
//! Each machine connects to the other and subscribes, so a pair has two connections and data flows one way on each.
//! Both ends send heartbeats, and every read and write has a deadline. The subscriber tells the role stage when the
//! other process falls silent or its connection closes, which speeds up automatic failover.

use {
    super::{
        Relay,
        frame::{Frame, Hello},
    },
    crate::{
        shared::Shared,
        topology::{RelayOut, RoleInput, ShredInput},
    },
    std::{
        convert::Infallible,
        future::pending,
        io,
        net::Ipv4Addr,
        pin::pin,
        sync::{Arc, atomic::Ordering::Relaxed},
        time::Duration,
    },
    tandem_failover::inputs::FailoverInput,
    tandem_net::TpuPacket,
    tandem_node_state::NodeState,
    tandem_telemetry::Counter,
    tandem_types::InstanceId,
    tokio::{
        io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, split},
        sync::broadcast::{
            Receiver,
            error::{RecvError, TryRecvError},
        },
        time::{interval, sleep, timeout},
    },
};

/// The handler of connections with the failover partner. It sends queued frames, and passes received ones to stages.
pub struct RelayLink {
    hello: Hello,
    relay: Relay,
    node_state: Arc<NodeState>,
    out: RelayOut,
}

/// One subscriber's receivers of the relay's queues. It counts towards `SUBSCRIBERS_MAX` until it is dropped.
struct Subscription {
    relay: Relay,
    messages: Receiver<Frame>,
    shreds: Receiver<Frame>,
    transactions: Option<Receiver<Frame>>,
}

impl RelayLink {
    /// Creates the handler of relay connections. `hello` introduces this process to the failover partner.
    pub fn new(shared: &Shared, out: RelayOut, hello: Hello) -> Self {
        Self { hello, relay: shared.relay.clone(), node_state: shared.node_state.clone(), out }
    }

    /// Exchanges `Hello` frames, and returns the peer's. Fails unless the peer is a different process with the same
    /// vote account and genesis hash as ours.
    pub async fn handshake(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Hello> {
        self.check_vote_account()?;
        write_frame(stream, &Frame::Hello(self.hello)).await?;
        let refusal = match read_frame(stream).await? {
            Some(Frame::Hello(other)) if other.genesis_hash != self.hello.genesis_hash => "is on another cluster",
            Some(Frame::Hello(other)) if other.vote_account != self.hello.vote_account => "has another vote account",
            Some(Frame::Hello(other)) if other.instance == self.hello.instance => "is this process",
            Some(Frame::Hello(other)) => return Ok(other),
            _ => "did not introduce itself",
        };
        Err(io::Error::other(format!("the other end {refusal}")))
    }

    /// Sends the queued relay frames to a failover partner until the connection fails, and returns that error.
    pub async fn serve(&self, subscriber: Hello, stream: impl AsyncRead + AsyncWrite) -> io::Error {
        let Some(mut subscription) = Subscription::new(&self.relay, subscriber) else {
            return io::Error::other(format!("{SUBSCRIBERS_MAX} machines have subscribed already"));
        };
        let (mut input, mut output) = split(stream);
        let Err(error) = tokio::select! {
            ended = self.send_queued(&mut subscription, &mut output) => ended,
            ended = expect_heartbeats(&mut input) => ended,
        };
        error
    }

    /// Passes the failover partner's relayed traffic to our stages until the connection fails, and returns that error.
    pub async fn subscribe(&self, peer: InstanceId, stream: impl AsyncRead + AsyncWrite) -> io::Error {
        self.node_state.counters.add(Counter::RelayConnections, 1);
        let (input, mut output) = split(stream);
        let mut input = BufReader::with_capacity(BATCH_BYTES, input);
        let Err(error) = tokio::select! {
            ended = self.receive(peer, &mut input) => ended,
            ended = send_heartbeats(&mut output) => ended,
        };
        self.report(peer, false);
        error
    }

    /// Fails while this node serves another validator than the one that its relay belongs to.
    fn check_vote_account(&self) -> io::Result<()> {
        let is_configured = self.node_state.vote_account() == self.node_state.configured_vote_account;
        if is_configured { Ok(()) } else { Err(io::Error::other("this machine serves another vote account")) }
    }

    /// Tells the role stage whether the relay from `peer` works.
    pub fn report(&self, peer: InstanceId, is_up: bool) {
        self.out.role.offer(RoleInput::Failover(FailoverInput::Link { peer, is_up }));
    }

    /// Reads one frame. If that takes over `SILENT_AFTER`, tells the role stage that the failover partner is silent.
    async fn next_frame(&self, peer: InstanceId, input: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Frame>> {
        let mut reading = pin!(read_frame(input));
        if let Ok(frame) = timeout(SILENT_AFTER, &mut reading).await {
            return frame;
        }
        self.report(peer, false);
        reading.await.inspect(|_| self.report(peer, true))
    }

    async fn receive(&self, peer: InstanceId, input: &mut (impl AsyncRead + Unpin)) -> io::Result<Infallible> {
        loop {
            self.check_vote_account()?;
            // A full queue drops the item and counts it in its own metric.
            let counter = match self.next_frame(peer, input).await? {
                Some(Frame::Heartbeat) => continue,
                Some(Frame::Message(message)) => {
                    let is_vote = message.voter.is_some();
                    self.out.messages.offer(message);
                    if is_vote { Counter::RelayVotesReceived } else { Counter::RelayCertificatesReceived }
                }
                Some(Frame::Shred(shred)) => {
                    self.out.shreds.offer(ShredInput::Relayed(shred));
                    Counter::RelayShredsReceived
                }
                Some(Frame::Transaction { bytes, is_staked }) => {
                    let from = (Ipv4Addr::UNSPECIFIED, 0).into();
                    self.out.transactions.offer(TpuPacket { peer: None, from, bytes, is_staked });
                    Counter::RelayTransactionsReceived
                }
                Some(Frame::Earnings(message)) => {
                    self.out.earnings.offer(message);
                    continue;
                }
                Some(Frame::Hello(_)) | None => Counter::RelayFramesIgnored,
            };
            self.node_state.counters.add(counter, 1);
        }
    }

    async fn send_queued(
        &self,
        subscription: &mut Subscription,
        output: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<Infallible> {
        let Subscription { messages, shreds, transactions, .. } = subscription;
        let (mut heartbeat, mut batch) = (interval(HEARTBEAT_EVERY), Vec::new());
        loop {
            let first = tokio::select! {
                biased;
                frame = messages.recv() => frame,
                frame = shreds.recv() => frame,
                _ = heartbeat.tick() => Ok(Frame::Heartbeat),
                frame = next_of(transactions) => frame,
            };
            self.check_vote_account()?;
            let mut dropped = match first {
                Ok(frame) => u64::from(!frame.write(&mut batch)),
                Err(RecvError::Lagged(count)) => count,
                Err(closed @ RecvError::Closed) => return Err(io::Error::other(closed)),
            };
            dropped += fill(&mut batch, messages, BATCH_BYTES) + fill(&mut batch, shreds, BATCH_BYTES);
            dropped += transactions.as_mut().map_or(0, |queue| fill(&mut batch, queue, UNSENT_BYTES_MAX as usize));
            self.node_state.counters.add(Counter::RelayFramesDropped, dropped);
            write(output, &batch).await?;
            self.node_state.counters.add(Counter::RelayBytesSent, batch.len() as u64);
            batch.clear();
        }
    }
}

impl Subscription {
    fn new(relay: &Relay, subscriber: Hello) -> Option<Self> {
        let transactions = subscriber.reads_long_frames.then(|| relay.0.transactions.subscribe());
        let (messages, shreds) = (relay.0.messages.subscribe(), relay.0.shreds.subscribe());
        let subscription = Self { relay: relay.clone(), messages, shreds, transactions };
        (relay.0.subscribers.fetch_add(1, Relaxed) < SUBSCRIBERS_MAX).then_some(subscription)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.relay.0.subscribers.fetch_sub(1, Relaxed);
    }
}

async fn next_of(queue: &mut Option<Receiver<Frame>>) -> Result<Frame, RecvError> {
    match queue {
        Some(queue) => queue.recv().await,
        None => pending().await,
    }
}

/// Moves waiting frames into `batch` until it has `bytes_max`. Returns how many frames were lost.
fn fill(batch: &mut Vec<u8>, queue: &mut Receiver<Frame>, bytes_max: usize) -> u64 {
    let mut dropped = 0;
    while batch.len() < bytes_max {
        match queue.try_recv() {
            Ok(frame) => dropped += u64::from(!frame.write(batch)),
            Err(TryRecvError::Lagged(count)) => dropped += count,
            Err(TryRecvError::Empty | TryRecvError::Closed) => break,
        }
    }
    dropped
}

async fn send_heartbeats(output: &mut (impl AsyncWrite + Unpin)) -> io::Result<Infallible> {
    loop {
        write_frame(output, &Frame::Heartbeat).await?;
        sleep(HEARTBEAT_EVERY).await;
    }
}

async fn expect_heartbeats(input: &mut (impl AsyncRead + Unpin)) -> io::Result<Infallible> {
    loop {
        read_frame(input).await?;
    }
}

async fn read_frame(input: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Frame>> {
    timeout(DEADLINE, Frame::read(input)).await?
}

async fn write_frame(output: &mut (impl AsyncWrite + Unpin), frame: &Frame) -> io::Result<()> {
    let mut bytes = Vec::new();
    frame.write(&mut bytes);
    write(output, &bytes).await
}

async fn write(output: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    let written = async {
        output.write_all(bytes).await?;
        output.flush().await
    };
    timeout(DEADLINE, written).await?
}

/// The most relay subscribers: the failover partner, and its restarted process while the old connection times out.
pub(super) const SUBSCRIBERS_MAX: usize = 2;
const BATCH_BYTES: usize = 64 << 10;
/// The most transaction bytes buffered for a relay connection. It is small, as votes and shreds queue behind them.
pub const UNSENT_BYTES_MAX: u32 = 16 << 10;
const HEARTBEAT_EVERY: Duration = Duration::from_millis(100);
/// The time without a relay frame after which the failover partner is reported as silent. To avoid false alarms, it
/// exceeds both a TCP retransmission and Tandem 0.2.0's heartbeat interval of 500 ms.
const SILENT_AFTER: Duration = Duration::from_millis(600);
/// The timeout for reading one frame from a relay connection, and for writing one batch of frames to it.
const DEADLINE: Duration = Duration::from_secs(3);
