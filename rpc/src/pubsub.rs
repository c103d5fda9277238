//! WebSocket subscriptions. Clients with equal parameters share a channel, whose notifications are encoded once.

mod connection;
mod feed;
mod router;
mod routes;
pub mod socket;
mod subscription_params;

use {
    crate::context::Context,
    connection::{Connection, Frames},
    router::{Change, Topic},
    serde::Serialize,
    std::{
        collections::{HashMap, VecDeque},
        sync::{
            Arc, Mutex, MutexGuard, PoisonError,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
    },
    subscription_params::SubscriptionParams,
    tokio::{
        sync::{Notify, mpsc::UnboundedSender},
        task::{JoinSet, yield_now},
    },
    tungstenite::{
        Bytes,
        protocol::frame::{
            Frame,
            coding::{Data, OpCode},
        },
    },
};

/// All WebSocket subscriptions of this node.
#[derive(Clone)]
#[doc(alias("SubscriptionControl", "SubscriptionsTracker"))]
pub struct RpcSubscriptions(Arc<Inner>);

struct Inner {
    context: Arc<Context>,
    next_id: AtomicU64,
    channels: Mutex<HashMap<SubscriptionParams, Arc<Channel>>>,
    routers: Mutex<HashMap<Topic, UnboundedSender<Change>>>,
    recent: Mutex<RecentNotifications>,
    subscription_count: Count,
    /// The number of distinct subscriptions, including ended ones that a lagging notifier task still references.
    channel_count: Count,
}

/// A token whose reference count serves as a counter of subscriptions.
type Count = Arc<()>;

struct Channel {
    id: u64,
    wanted: SubscriptionParams,
    /// The connections that share this subscription. Once none is left, the subscription has ended for good.
    listeners: Mutex<Vec<Connection>>,
    has_ended: Notify,
    _counted: Count,
}

impl RpcSubscriptions {
    /// Creates an empty set of subscriptions.
    pub fn new(context: Arc<Context>) -> Self {
        let (next_id, channels, routers, recent, subscription_count, channel_count) = Default::default();
        Self(Arc::new(Inner { context, next_id, channels, routers, recent, subscription_count, channel_count }))
    }

    /// Subscribes `connection` and returns the subscription's id, or `None` at the node's subscription limit.
    fn subscribe(&self, wanted: SubscriptionParams, connection: &Connection) -> Option<u64> {
        let Inner { context, subscription_count, channel_count, .. } = &*self.0;
        let limit = context.limits.subscriptions;
        if (connection.subscriptions() >= SUBSCRIPTIONS_RESERVED && Arc::strong_count(subscription_count) > limit)
            || Arc::strong_count(channel_count) > limit.saturating_add(SUBSCRIPTIONS_RESERVED * CONNECTIONS_MAX)
        {
            return None;
        }
        let mut channels = lock(&self.0.channels);
        let channel = channels.get(&wanted).filter(|channel| channel.join(connection)).cloned().unwrap_or_else(|| {
            let channel = Arc::new(Channel {
                id: self.0.next_id.fetch_add(1, Relaxed),
                wanted: wanted.clone(),
                listeners: Mutex::new(vec![connection.clone()]),
                has_ended: Notify::new(),
                _counted: channel_count.clone(),
            });
            channels.insert(wanted, channel.clone());
            self.start(channel.clone());
            channel
        });
        drop(channels);
        connection.add_subscription(channel.clone(), subscription_count.clone());
        Some(channel.id)
    }

    fn start(&self, channel: Arc<Channel>) {
        let Some(topic) = Topic::of(&channel.wanted) else { return feed::start(self.clone(), channel) };
        let mut routers = lock(&self.0.routers);
        if routers.get(&topic).is_none_or(UnboundedSender::is_closed) {
            routers.insert(topic, router::start(self, topic));
        }
        let _the_node_stops = routers[&topic].send(Change::Add(channel, self.0.context.bank(Some(topic.1))));
    }

    fn unsubscribe(&self, channel: &Arc<Channel>, connection: &Connection) {
        let mut listeners = lock(&channel.listeners);
        listeners.retain(|known| !known.is(connection));
        if listeners.is_empty() {
            drop(listeners);
            self.end(channel);
        }
    }

    /// Ends a shared subscription, and returns the connections that were still subscribed.
    fn end(&self, channel: &Arc<Channel>) -> Vec<Connection> {
        let listeners = std::mem::take(&mut *lock(&channel.listeners));
        let mut channels = lock(&self.0.channels);
        // A newer channel for the same parameters may have replaced this one.
        if channels.get(&channel.wanted).is_some_and(|known| Arc::ptr_eq(known, channel)) {
            channels.remove(&channel.wanted);
        }
        drop(channels);
        channel.has_ended.notify_one();
        if let Some(router) = Topic::of(&channel.wanted).and_then(|topic| lock(&self.0.routers).get(&topic).cloned()) {
            let _it_has_ended = router.send(Change::Remove(channel.clone()));
        }
        listeners
    }

    /// Disconnects all clients of a subscription that has lost a notification, so that they notice the loss.
    fn disconnect(&self, channel: &Arc<Channel>) {
        self.end(channel).iter().for_each(Connection::cut_off);
    }

    fn publish<T: Serialize>(&self, channel: &Channel, results: impl IntoIterator<Item = T>) {
        let listeners = lock(&channel.listeners).clone();
        self.send(channel, results, &listeners, false);
    }

    /// Sends the result of a one-shot subscription, such as `signatureSubscribe`, and ends it, as clients expect.
    fn publish_last(&self, channel: &Arc<Channel>, result: impl Serialize) {
        self.send(channel, [result], &self.end(channel), true);
    }

    fn send<T: Serialize>(
        &self,
        channel: &Channel,
        results: impl IntoIterator<Item = T>,
        to: &[Connection],
        is_last: bool,
    ) {
        let mut results = results.into_iter();
        while let Some(batch) = self.encode(channel, &mut results, is_last) {
            to.iter().for_each(|connection| connection.notify(batch.clone()));
        }
    }

    /// Sends a notification to a subscription's clients on several threads, as `slotSubscribe` may have thousands.
    async fn publish_in_parallel(&self, channel: &Channel, result: impl Serialize) {
        let Some(batch) = self.encode(channel, &mut [result].into_iter(), false) else { return };
        let listeners = lock(&channel.listeners).clone();
        let notify = |lines: Vec<Connection>, batch: Frames| async move {
            lines.iter().for_each(|connection| connection.notify(batch.clone()));
            yield_now().await;
        };
        let rounds = listeners.chunks(CONNECTIONS_PER_TASK).map(|lines| notify(lines.to_vec(), batch.clone()));
        // The next notification must not overtake this one.
        rounds.collect::<JoinSet<()>>().join_all().await;
    }

    /// Encodes the next `results` as WebSocket notifications, up to about `WRITE_BYTES`. Returns `None` if none remain.
    fn encode<T: Serialize>(
        &self,
        channel: &Channel,
        results: &mut impl Iterator<Item = T>,
        is_last: bool,
    ) -> Option<Frames> {
        let mut frames = Vec::new();
        while let Some(result) = (frames.len() < WRITE_BYTES).then(|| results.next()).flatten() {
            let params = Params { result, subscription: channel.id };
            let notification = Notification { jsonrpc: "2.0", method: channel.wanted.notification(), params };
            let text = serde_json::to_vec(&notification).expect("invariant: a notification is valid JSON");
            let frame = Frame::message(text, OpCode::Data(Data::Text), true);
            frame.format(&mut frames).expect("invariant: writing to memory does not fail");
        }
        let frames = Arc::new(Bytes::from(Some(frames).filter(|frames| !frames.is_empty())?));
        let batch = Frames { subscription: channel.id, frames: Arc::downgrade(&frames), is_last };
        lock(&self.0.recent).keep(frames, self.0.context.limits.notification_bytes);
        Some(batch)
    }
}

impl Channel {
    /// Adds a connection to this shared subscription. Returns false if the subscription has ended.
    fn join(&self, connection: &Connection) -> bool {
        let mut listeners = lock(&self.listeners);
        if listeners.is_empty() {
            return false;
        }
        if !listeners.iter().any(|known| known.is(connection)) {
            listeners.push(connection.clone());
        }
        true
    }

    async fn deserted(&self) {
        self.has_ended.notified().await;
    }
}

#[derive(Serialize)]
struct Notification<T> {
    jsonrpc: &'static str,
    method: &'static str,
    params: Params<T>,
}

#[derive(Serialize)]
struct Params<T> {
    result: T,
    subscription: u64,
}

/// The owner of recently encoded WebSocket notifications, which drops the oldest at a byte limit. Connections queue
/// only weak references to them, so this one limit bounds the memory that all slow clients can hold.
#[derive(Default)]
struct RecentNotifications {
    writes: VecDeque<Arc<Bytes>>,
    bytes: usize,
}

impl RecentNotifications {
    fn keep(&mut self, frames: Arc<Bytes>, bytes_max: usize) {
        self.bytes += frames.len();
        self.writes.push_back(frames);
        while self.bytes > bytes_max && self.writes.len() > 1 {
            self.bytes -= self.writes.pop_front().map_or(0, |frames| frames.len());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// About this many bytes of notifications are written at once.
const WRITE_BYTES: usize = 64 * 1024;
/// The WebSockets that one task writes a notification to. It is half of the I/O calls that tokio allows per poll.
const CONNECTIONS_PER_TASK: usize = 64;
/// A connection may have this many subscriptions even if others have used up the node's limit.
const SUBSCRIPTIONS_RESERVED: usize = 1_024;
/// The most connections that the RPC and WebSocket ports accept together.
const CONNECTIONS_MAX: usize = 2_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_notifications_have_a_limit() {
        let mut recent = RecentNotifications::default();
        let keep = |_| {
            let frames = Arc::new(Bytes::from(vec![0; 25]));
            recent.keep(frames.clone(), 100);
            Arc::downgrade(&frames)
        };
        let queued = [(); 5].map(keep);
        assert_eq!(
            (queued.map(|frames| frames.upgrade().is_some()), recent.bytes),
            ([false, true, true, true, true], 100)
        );
    }
}
