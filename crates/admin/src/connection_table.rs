//! Limits the number of connections to the admin socket.
//!
//! When the table is full, a new connection evicts the one that has been idle longest, so leaked connections never lock
//! an operator out. A connection is not evicted while its request is being answered.

use {
    std::{
        collections::BTreeMap,
        sync::{Arc, Mutex, PoisonError},
        time::Instant,
    },
    tokio::sync::Notify,
};

pub(super) struct ConnectionTable {
    max: usize,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    next: u64,
    open: BTreeMap<u64, Connection>,
}

struct Connection {
    /// The time since which the connection is idle, or `None` while a request is being answered.
    quiet_since: Option<Instant>,
    leave: Arc<Notify>,
}

/// One connection's entry in the table. Dropping it frees the entry.
pub(super) struct ConnectionGuard {
    places: Arc<ConnectionTable>,
    number: u64,
    leave: Arc<Notify>,
}

impl ConnectionTable {
    /// Creates a table for at most `max` connections.
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, table: Mutex::default() })
    }

    /// Admits a connection, evicting the longest idle one if needed. Returns `None` if all are busy.
    pub fn take(self: &Arc<Self>) -> Option<ConnectionGuard> {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        if table.open.len() >= self.max {
            let quiet = table.open.iter().filter_map(|(number, connection)| Some((connection.quiet_since?, *number)));
            let (_, longest) = quiet.min()?;
            if let Some(connection) = table.open.remove(&longest) {
                connection.leave.notify_one();
            }
        }
        let number = table.next;
        table.next += 1;
        let leave = Arc::new(Notify::new());
        table.open.insert(number, Connection { quiet_since: Some(Instant::now()), leave: leave.clone() });
        Some(ConnectionGuard { places: self.clone(), number, leave })
    }
}

impl ConnectionGuard {
    /// Completes when this connection is evicted.
    pub async fn evicted(&self) {
        self.leave.notified().await;
    }

    /// Marks the connection as busy with a request, or as idle.
    pub fn note(&self, answering: bool) {
        let mut table = self.places.table.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(connection) = table.open.get_mut(&self.number) {
            connection.quiet_since = (!answering).then(Instant::now);
        }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.places.table.lock().unwrap_or_else(PoisonError::into_inner).open.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_one_that_has_been_quiet_longest_makes_room() {
        let places = ConnectionTable::new(2);
        let (one, two) = (places.take().unwrap(), places.take().unwrap());
        one.note(true);
        one.note(false);
        let three = places.take().expect("for one more");
        let numbers = |places: &ConnectionTable| places.table.lock().unwrap().open.keys().copied().collect::<Vec<_>>();
        assert_eq!(numbers(&places), [one.number, three.number], "two had said nothing for longer");
        drop(two);
        assert_eq!(numbers(&places).len(), 2, "its place is another's already");
        one.note(true);
        three.note(true);
        assert!(places.take().is_none(), "both are being answered");
        drop(one);
        assert!(places.take().is_some());
    }
}
