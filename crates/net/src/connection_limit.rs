//! Limits the number of a listener's connections, so that idle ones never keep a new client out.
//!
//! At the limit, a new connection evicts an idle one: it picks the client with the most connections, and closes that
//! client's longest idle one. A connection that is serving a request is never evicted.

use {
    std::{
        cmp::Reverse,
        net::IpAddr,
        sync::{Arc, Mutex, PoisonError},
        time::Instant,
    },
    tokio::task::JoinHandle,
};

/// A limit on a listener's open connections, with their tasks. `Client` identifies who opened a connection.
pub struct ConnectionLimit<Client = IpAddr> {
    max: usize,
    open: Vec<(Client, Activity, JoinHandle<()>)>,
}

/// The time since which a connection is idle, or `None` while it is busy.
#[derive(Clone)]
pub struct Activity(Arc<Mutex<Option<Instant>>>);

/// The outcome of [`ConnectionLimit::make_room`].
#[derive(PartialEq, Eq, Debug)]
pub enum Room {
    Free,
    Evicted,
    AllBusy,
}

impl<Client: PartialEq> ConnectionLimit<Client> {
    /// Allows `max` connections at a time.
    pub fn new(max: usize) -> Self {
        Self { max, open: Vec::new() }
    }

    /// Spawns `serve` for a new connection, which counts as idle. At the limit, an idle connection is closed first.
    pub async fn spawn(&mut self, from: Client, serve: impl Future<Output = ()> + Send + 'static) {
        self.make_room().await;
        self.insert(from, |_| serve);
    }

    /// Closes an idle connection if the limit is reached.
    pub async fn make_room(&mut self) -> Room {
        self.open.retain(|(_, _, task)| !task.is_finished());
        if self.open.len() < self.max {
            return Room::Free;
        }
        let Some(at) = self.eviction_candidate() else { return Room::AllBusy };
        let (_, _, task) = self.open.remove(at);
        task.abort();
        // The socket is closed only when the task has ended.
        let _aborted = task.await;
        Room::Evicted
    }

    /// Spawns `serve` for a new connection, with an `Activity` for marking itself busy. Call `make_room` first.
    pub fn insert<F: Future<Output = ()> + Send + 'static>(&mut self, from: Client, serve: impl FnOnce(Activity) -> F) {
        let activity = Activity(Arc::new(Mutex::new(Some(Instant::now()))));
        self.open.push((from, activity.clone(), tokio::spawn(serve(activity))));
    }

    fn eviction_candidate(&self) -> Option<usize> {
        let idle = self.open.iter().enumerate().filter_map(|(at, (client, activity, _))| {
            let count = self.open.iter().filter(|(other, _, _)| other == client).count();
            let idle_since = *activity.0.lock().unwrap_or_else(PoisonError::into_inner);
            Some((Reverse(count), idle_since?, at))
        });
        idle.min().map(|(_, _, at)| at)
    }
}

impl Activity {
    /// Marks the connection as busy with a request, or as idle from now on.
    pub fn set_busy(&self, is_busy: bool) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = (!is_busy).then(Instant::now);
    }
}

#[cfg(test)]
mod tests {
    use {super::*, tokio::sync::oneshot};

    #[tokio::test]
    async fn a_flood_from_one_address_closes_only_its_own_oldest_connections() {
        let (mut limit, mut connections) = (ConnectionLimit::new(3), Vec::new());
        for host in [1, 2, 2, 2, 2, 2] {
            let (client, server) = oneshot::channel::<()>();
            limit.spawn(host, async { _ = server.await }).await;
            connections.push(client);
        }
        let open = connections.iter().map(|client| !client.is_closed());
        assert!(open.eq([true, false, false, false, true, true]));
    }

    #[tokio::test]
    async fn the_one_that_has_been_quiet_longest_makes_room() {
        let connect = |limit: &mut ConnectionLimit<()>| {
            let (client, server) = oneshot::channel::<()>();
            limit.insert((), |_| async { _ = server.await });
            client
        };
        let mut limit = ConnectionLimit::new(2);
        let (one, two) = (connect(&mut limit), connect(&mut limit));
        limit.open[0].1.set_busy(true);
        limit.open[0].1.set_busy(false);
        assert_eq!(limit.make_room().await, Room::Evicted);
        assert!(two.is_closed() && !one.is_closed());
        let _three = connect(&mut limit);
        limit.open.iter().for_each(|(_, activity, _)| activity.set_busy(true));
        assert_eq!(limit.make_room().await, Room::AllBusy);
        drop(one);
        (&mut limit.open[0].2).await.unwrap();
        assert_eq!(limit.make_room().await, Room::Free);
    }
}
