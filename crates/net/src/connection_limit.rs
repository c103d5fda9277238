//! Limits the connections of a small listener, so that idle ones never keep a new client out.

use {
    std::{cmp::Reverse, net::IpAddr},
    tokio::task::JoinHandle,
};

/// Holds the tasks that serve connections, oldest first.
pub struct ConnectionLimit {
    max: usize,
    open: Vec<(IpAddr, JoinHandle<()>)>,
}

impl ConnectionLimit {
    /// Allows `max` connections at a time.
    pub fn new(max: usize) -> Self {
        Self { max, open: Vec::new() }
    }

    /// Spawns `serve`. At the limit it first closes the oldest connection of the address that has the most.
    pub async fn spawn(&mut self, from: IpAddr, serve: impl Future<Output = ()> + Send + 'static) {
        self.open.retain(|(_, task)| !task.is_finished());
        if self.open.len() >= self.max {
            let count = |address| self.open.iter().filter(|(other, _)| *other == address).count();
            let oldest = (0..self.open.len()).min_by_key(|at| Reverse(count(self.open[*at].0)));
            if let Some((_, task)) = oldest.map(|at| self.open.remove(at)) {
                task.abort();
                // The socket is closed only when the task has ended.
                let _aborted = task.await;
            }
        }
        self.open.push((from, tokio::spawn(serve)));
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
            limit.spawn([10, 0, 0, host].into(), async { _ = server.await }).await;
            connections.push(client);
        }
        let open = connections.iter().map(|client| !client.is_closed());
        assert!(open.eq([true, false, false, false, true, true]));
    }
}
