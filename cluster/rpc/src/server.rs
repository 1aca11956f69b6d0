//! The RPC server: accepts connections, authenticates the peers and passes their requests to the [`Service`].
//!
//! Invariant: no frame, request or piece is read before `identity::authenticate` has accepted its caller. An
//! unidentified peer can only reach the [`JoinHandler`], whose requests are limited
//! in size and concurrency.

mod caller;
mod connection;
mod exchange;
mod join_server;
mod transfers;
mod unidentified;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore};
use tokio::time::sleep;
use tracing::warn;

use super::Shared;
use super::introduction::JoinHandler;
use super::transport::{Io, Listener};
use crate::peers::Service;
use unidentified::UnidentifiedConnections;

/// Maximum number of concurrent requests to the join handler, across all connections.
const JOIN_REQUESTS_MAX: usize = 64;

/// Maximum size of a request to the join handler.
const JOIN_REQUEST_BYTES_MAX: usize = 256 << 10;

/// Delay after a failed accept, for example when file descriptors have run out.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// State shared by all incoming connections.
struct ServerState {
    shared: Arc<Shared>,
    service: Arc<dyn Service>,
    join_handler: Arc<dyn JoinHandler>,
    unidentified: UnidentifiedConnections,
    connections: Arc<Semaphore>,
    join_requests: Semaphore,
}

/// Accepts and serves connections until the network is closed.
pub(super) async fn serve(
    shared: Arc<Shared>,
    listener: Arc<Mutex<Box<dyn Listener>>>,
    service: Arc<dyn Service>,
    join_handler: Arc<dyn JoinHandler>,
) {
    let options = &shared.options;
    let state = Arc::new(ServerState {
        unidentified: UnidentifiedConnections::new(options.unidentified_max, shared.metrics.unidentified.clone()),
        connections: Arc::new(Semaphore::new(options.connections_max)),
        join_requests: Semaphore::new(JOIN_REQUESTS_MAX),
        shared: Arc::clone(&shared),
        service,
        join_handler,
    });

    // The lock is uncontended, so it is held for as long as this task runs.
    let mut listener = listener.lock().await;
    loop {
        tokio::select! {
            biased;
            () = shared.stop.cancelled() => return,
            accepted = listener.accept() => accept(&state, accepted).await,
        }
    }
}

async fn accept(state: &Arc<ServerState>, accepted: io::Result<Box<dyn Io>>) {
    let shared = &state.shared;
    let io = match accepted {
        Ok(io) => io,
        Err(error) => {
            warn!(%error, "cannot accept a connection from another node");
            return sleep(ACCEPT_RETRY).await;
        }
    };

    match Arc::clone(&state.connections).try_acquire_owned() {
        Ok(permit) => {
            let serving = connection::serve_connection(Arc::clone(state), io);
            shared.tasks.spawn(async move {
                serving.await;
                drop(permit);
            });
        }
        Err(_) => shared.metrics.dropped.with_label_values(&["too_many"]).inc(),
    }
}
