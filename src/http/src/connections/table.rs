//! Tracks what each connection is doing, and chooses the one to close at the limit. The caller passes in the time.
//!
//! Invariant: a connection is in a queue exactly if it waits for its client and has not been chosen to close. One on
//! whose request the node is working is therefore never chosen.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use pharos_node::connection_limit::SPARE_CONNECTIONS;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The time that a new connection gets for its handshake and its first request, before it is the first to be closed.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The same while silent connections are crowding out the others.
const CROWDED_SILENCE_MAX: Duration = Duration::from_millis(100);
/// Silent connections are crowding out the others if they exceed the limit divided by this number.
const CROWD_DIVISOR: usize = 4;
/// The time for which a client may pause within a request or a response, before its connection can be closed.
const STALL_MAX: Duration = Duration::from_secs(2);

pub(super) type ConnectionId = u64;

/// The way in which a connection waits for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// No request has arrived yet.
    Silent,
    /// It is between requests.
    Idle,
    /// The client is not sending the rest of a request, or not reading the response.
    Stalled,
}

impl Wait {
    pub(super) const ALL: [Self; 3] = [Self::Silent, Self::Idle, Self::Stalled];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Idle => "idle",
            Self::Stalled => "stalled",
        }
    }
}

/// Something that a connection does for a while. An HTTP/2 connection can do several at once.
#[derive(Clone, Copy, Debug)]
pub(super) enum Activity {
    /// A request, from its headers to the end of its response.
    Request,
    /// A read of a body or a write that waits for the client.
    Stall,
}

#[derive(Debug)]
pub(super) struct Table {
    limit: usize,
    next_id: ConnectionId,
    open: HashMap<ConnectionId, Entry>,
    /// The waiting connections for each [`Wait`], the longest wait first.
    queues: [BTreeSet<(Instant, ConnectionId)>; 3],
    /// The number of open connections that have been chosen to close.
    closing: usize,
}

#[derive(Debug)]
struct Entry {
    requests: usize,
    stalls: usize,
    has_had_request: bool,
    changed_at: Instant,
    is_closing: bool,
    /// Signals that the connection has been chosen to close.
    chosen: Arc<Notify>,
}

impl Entry {
    fn wait(&self) -> Option<Wait> {
        match (self.requests, self.stalls) {
            (0, 0) if self.has_had_request => Some(Wait::Idle),
            (0, 0) => Some(Wait::Silent),
            (requests, stalls) => (stalls >= requests).then_some(Wait::Stalled),
        }
    }
}

impl Table {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, next_id: 0, open: HashMap::new(), queues: Default::default(), closing: 0 }
    }

    pub(super) fn open_count(&self) -> usize {
        self.open.len()
    }

    pub(super) fn has_room(&self) -> bool {
        self.open.len() < self.limit.saturating_add(SPARE_CONNECTIONS)
    }

    pub(super) fn is_short_of_spares(&self) -> bool {
        self.open.len() > self.limit.saturating_add(SPARE_CONNECTIONS / 2)
    }

    pub(super) fn exceeds_limit(&self) -> bool {
        self.open.len() > self.limit
    }

    /// Returns whether the limit would be exceeded even without the silent connections.
    pub(super) fn has_too_many_clients(&self) -> bool {
        self.open.len() - self.closing - self.queues[Wait::Silent as usize].len() > self.limit
    }

    pub(super) fn insert(&mut self, chosen: Arc<Notify>, now: Instant) -> ConnectionId {
        let id = self.next_id;
        self.next_id += 1;
        let entry =
            Entry { requests: 0, stalls: 0, has_had_request: false, changed_at: now, is_closing: false, chosen };
        self.open.insert(id, entry);
        self.queues[Wait::Silent as usize].insert((now, id));
        id
    }

    pub(super) fn remove(&mut self, id: ConnectionId) {
        self.dequeue(id);
        self.open.remove(&id);
    }

    pub(super) fn begin(&mut self, id: ConnectionId, activity: Activity, now: Instant) {
        self.change(id, now, |entry| match activity {
            Activity::Request => {
                entry.requests += 1;
                entry.has_had_request = true;
            }
            Activity::Stall => entry.stalls += 1,
        });
    }

    pub(super) fn end(&mut self, id: ConnectionId, activity: Activity, now: Instant) {
        self.change(id, now, |entry| match activity {
            Activity::Request => entry.requests -= 1,
            Activity::Stall => entry.stalls -= 1,
        });
    }

    /// Returns how a connection waits, if it has been chosen to close and has done nothing since.
    pub(super) fn reason_to_close(&self, id: ConnectionId) -> Option<Wait> {
        self.open.get(&id).filter(|entry| entry.is_closing)?.wait()
    }

    /// Chooses connections to close until at most `target` would be left, or no further one may be closed yet.
    pub(super) fn shrink_to(&mut self, target: usize, now: Instant) {
        while self.open.len() - self.closing > target
            && let Some(id) = self.next_to_close(now)
        {
            let entry = self.dequeue(id).expect("a queued connection is open");
            entry.is_closing = true;
            entry.chosen.notify_one();
            self.closing += 1;
        }
    }

    fn next_to_close(&self, now: Instant) -> Option<ConnectionId> {
        let longest = |wait: Wait, at_least: Duration| {
            let (since, id) = self.queues[wait as usize].first()?;
            (now >= *since + at_least).then_some(*id)
        };

        let crowd = (self.limit / CROWD_DIVISOR).max(SPARE_CONNECTIONS / 2);
        if self.queues[Wait::Silent as usize].len() > crowd {
            return longest(Wait::Silent, CROWDED_SILENCE_MAX);
        }
        longest(Wait::Silent, SILENCE_MAX)
            .or_else(|| longest(Wait::Idle, Duration::ZERO))
            .or_else(|| longest(Wait::Stalled, STALL_MAX))
    }

    /// The task of an HTTP/2 request can outlive its connection, which is then unknown.
    fn change(&mut self, id: ConnectionId, now: Instant, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.dequeue(id) else { return };
        change(entry);
        entry.changed_at = now;
        if let Some(wait) = entry.wait() {
            self.queues[wait as usize].insert((now, id));
        }
    }

    /// Takes a connection out of its queue, or withdraws the choice to close it.
    fn dequeue(&mut self, id: ConnectionId) -> Option<&mut Entry> {
        let entry = self.open.get_mut(&id)?;
        if std::mem::take(&mut entry.is_closing) {
            self.closing -= 1;
        } else if let Some(wait) = entry.wait() {
            self.queues[wait as usize].remove(&(entry.changed_at, id));
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_activities(table: &mut Table, activities: &[Activity], now: Instant) -> ConnectionId {
        let id = table.insert(Arc::default(), now);
        activities.iter().for_each(|activity| table.begin(id, *activity, now));
        id
    }

    fn idle(table: &mut Table, now: Instant) -> ConnectionId {
        let id = with_activities(table, &[Activity::Request], now);
        table.end(id, Activity::Request, now);
        id
    }

    /// Closes connections one by one, and returns them in that order.
    fn close_all(table: &mut Table, now: Instant) -> Vec<ConnectionId> {
        let next = || table.next_to_close(now).inspect(|id| table.remove(*id));
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn silent_connections_go_first_then_idle_and_stalled_ones_and_never_working_or_new_ones() {
        let mut table = Table::new(1);
        let start = Instant::now();
        let now = start + STALL_MAX;
        with_activities(&mut table, &[Activity::Request], start);
        with_activities(&mut table, &[Activity::Request, Activity::Request, Activity::Stall], start);
        let stalled = with_activities(&mut table, &[Activity::Request, Activity::Stall], start);
        let just_used = idle(&mut table, now);
        let long_idle = idle(&mut table, start);
        let silent = with_activities(&mut table, &[], start);
        with_activities(&mut table, &[], now);
        with_activities(&mut table, &[Activity::Request, Activity::Stall], now);

        assert_eq!(close_all(&mut table, now), [silent, long_idle, just_used, stalled]);
    }

    #[test]
    fn a_crowd_of_silent_connections_displaces_only_its_own_kind() {
        let mut table = Table::new(200);
        let start = Instant::now();
        let senders: Vec<_> = (0..100).map(|_| idle(&mut table, start)).collect();
        for _ in 0..150 {
            with_activities(&mut table, &[], start);
        }

        table.shrink_to(200, start);
        assert_eq!(table.closing, 0, "their requests may be on the way");
        table.shrink_to(200, start + CROWDED_SILENCE_MAX);
        assert_eq!(table.closing, 50);
        assert!(senders.iter().all(|id| table.reason_to_close(*id).is_none()));
    }

    #[test]
    fn a_request_saves_a_connection_that_was_chosen_to_close() {
        let mut table = Table::new(0);
        let now = Instant::now();
        let id = idle(&mut table, now);
        table.shrink_to(0, now);
        assert_eq!(table.reason_to_close(id), Some(Wait::Idle));

        table.begin(id, Activity::Request, now);
        assert_eq!((table.reason_to_close(id), table.closing), (None, 0));
    }
}
