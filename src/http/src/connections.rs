//! Keeps the connections of all listeners within their limit, by closing those that only wait for their clients.
//! [`table`] decides which.

mod table;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use pharos_model::metrics;
use pharos_node::connection_limit::{ConnectionUsage, SPARE_CONNECTIONS};
use prometheus::{IntCounterVec, Registry};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::table::{Activity, ConnectionId, Table, Wait};

/// The interval at which connections beyond the limit are checked again, because they may be closed only after a while.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_millis(25);
/// The time that a client gets to confirm the close of its idle connection, while enough spare connections are left.
const CLOSE_MAX: Duration = Duration::from_secs(10);

/// The remote address of a request's connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(pub SocketAddr);

/// The open connections of the HTTP server.
#[derive(Debug)]
pub(crate) struct Connections {
    table: Mutex<Table>,
    /// Signals that a connection has ended.
    ended: Notify,
    usage: ConnectionUsage,
    evicted: IntCounterVec,
}

impl Connections {
    pub(crate) fn register(limit: usize, registry: &Registry) -> prometheus::Result<Arc<Self>> {
        let help = "The number of HTTP connections beyond which those that wait for their clients are closed.";
        metrics::gauge(registry, "pharos_http_connections_limit", help)?.set(i64::try_from(limit).unwrap_or(i64::MAX));
        let open = metrics::gauge(registry, "pharos_http_connections", "Open HTTP connections over all listeners.")?;
        let help = "HTTP connections that were closed to make room for new ones, by their state.";
        let evicted = metrics::counters(registry, "pharos_http_connections_evicted_total", help, &["state"])?;
        for wait in Wait::ALL {
            evicted.with_label_values(&[wait.as_str()]).reset();
        }

        let usage = ConnectionUsage { open, limit };
        Ok(Arc::new(Self { table: Mutex::new(Table::new(limit)), ended: Notify::new(), usage, evicted }))
    }

    pub(crate) fn usage(&self) -> ConnectionUsage {
        self.usage.clone()
    }

    /// Counts a connection until the slot is dropped.
    pub(crate) fn open(self: &Arc<Self>) -> Slot {
        let chosen = Arc::new(Notify::new());
        let id = self.table.lock().insert(chosen.clone(), Instant::now());
        self.usage.open.inc();
        Slot { connection: Connection { all: self.clone(), id }, chosen }
    }

    /// Closes connections beyond the limit, and waits until another one may be accepted.
    pub(crate) async fn make_room(&self) {
        loop {
            let ended = self.ended.notified();
            let has_room = {
                let mut table = self.table.lock();
                table.shrink_to(self.usage.limit, Instant::now());
                table.has_room()
            };
            if has_room {
                return;
            }
            let _ = timeout(RECHECK_INTERVAL, ended).await;
        }
    }

    pub(crate) fn exceeds_limit(&self) -> bool {
        self.table.lock().exceeds_limit()
    }

    /// Closes some connections although the limit may not be reached, because the process has no descriptors left.
    pub(crate) fn free_descriptors(&self) {
        let mut table = self.table.lock();
        let target = table.open_count().saturating_sub(SPARE_CONNECTIONS);
        table.shrink_to(target, Instant::now());
    }

    pub(crate) async fn all_ended(&self) {
        loop {
            let ended = self.ended.notified();
            if self.table.lock().open_count() == 0 {
                return;
            }
            ended.await;
        }
    }
}

/// The place of one connection. The task that serves the connection owns it.
#[derive(Debug)]
pub(crate) struct Slot {
    connection: Connection,
    chosen: Arc<Notify>,
}

impl Slot {
    pub(crate) fn connection(&self) -> Connection {
        self.connection.clone()
    }

    /// Returns when the connection has to be cut off. An idle one is first asked to close through `closing`.
    pub(crate) async fn evicted(&self, closing: &CancellationToken) {
        let Connection { all, id } = &self.connection;
        loop {
            self.chosen.notified().await;
            let Some(wait) = all.table.lock().reason_to_close(*id) else { continue };
            if !closing.is_cancelled() {
                all.evicted.with_label_values(&[wait.as_str()]).inc();
            }
            if wait != Wait::Idle {
                return;
            }

            closing.cancel();
            if self.outstays_close().await {
                return;
            }
        }
    }

    /// Gives an HTTP/2 client time to read its last response, which a reset would discard, and to confirm the close.
    /// Returns `false` if a request has crossed the close, and must be served first.
    async fn outstays_close(&self) -> bool {
        let Connection { all, id } = &self.connection;
        let until = Instant::now() + CLOSE_MAX;
        loop {
            sleep(RECHECK_INTERVAL).await;
            let table = all.table.lock();
            if table.reason_to_close(*id).is_none() {
                return false;
            }
            if Instant::now() >= until || table.is_short_of_spares() {
                return true;
            }
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Connection { all, id } = &self.connection;
        all.table.lock().remove(*id);
        all.usage.open.dec();
        all.ended.notify_waiters();
    }
}

/// A handle through which a connection reports what it is doing.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    all: Arc<Connections>,
    id: ConnectionId,
}

impl Connection {
    pub(crate) fn begin_request(&self) -> Ongoing {
        self.begin(Activity::Request)
    }

    pub(crate) fn begin_stall(&self) -> Ongoing {
        self.begin(Activity::Stall)
    }

    /// Returns whether the client should be told to close the connection after the current response.
    pub(crate) fn is_surplus(&self) -> bool {
        self.all.table.lock().has_too_many_clients()
    }

    fn begin(&self, activity: Activity) -> Ongoing {
        self.all.table.lock().begin(self.id, activity, Instant::now());
        Ongoing { connection: self.clone(), activity }
    }
}

/// An activity of a connection, which lasts until this is dropped.
#[derive(Debug)]
pub(crate) struct Ongoing {
    connection: Connection,
    activity: Activity,
}

impl Drop for Ongoing {
    fn drop(&mut self) {
        self.connection.all.table.lock().end(self.connection.id, self.activity, Instant::now());
    }
}

/// A request body that reports a stall while it waits for the client.
pub(crate) struct Upload<B> {
    body: B,
    connection: Connection,
    stall: Option<Ongoing>,
}

impl<B> Upload<B> {
    pub(crate) fn new(body: B, connection: Connection) -> Self {
        Self { body, connection, stall: None }
    }
}

impl<B: Body + Unpin> Body for Upload<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let Self { body, connection, stall } = self.get_mut();
        let frame = Pin::new(body).poll_frame(context);
        if frame.is_ready() {
            *stall = None;
        } else if stall.is_none() {
            *stall = Some(connection.begin_stall());
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets `count` idle connections exceed the limit. Returns how long the first one gets to close.
    async fn time_to_close(count: usize) -> Duration {
        let all = Connections::register(0, &Registry::new()).unwrap();
        let slots: Vec<_> = (0..count).map(|_| all.open()).collect();
        slots.iter().for_each(|slot| drop(slot.connection().begin_request()));
        all.make_room().await;

        let closing = CancellationToken::new();
        let began = Instant::now();
        slots[0].evicted(&closing).await;
        assert!(closing.is_cancelled());
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_gets_time_to_close_unless_newcomers_need_its_place() {
        assert!(time_to_close(1).await >= CLOSE_MAX);
        assert!(time_to_close(SPARE_CONNECTIONS - 1).await < 2 * RECHECK_INTERVAL);
    }
}
