//! Spreads watches and other long polls over several HTTP clients.
//!
//! A client has one HTTP/2 connection to a server, and queues the requests beyond the server's limit of streams. A watch
//! holds its stream for minutes, so the requests behind it would wait that long.

use std::sync::{Arc, Mutex, PoisonError};

use pharos_config::HttpClientConfig;
use pharos_http_client::{ClientContext, ClientError, HttpClient};

/// Maximum number of watches on one connection. The Kubernetes API server and many proxies allow 100 streams.
const WATCHES_PER_CLIENT_MAX: usize = 50;

#[derive(Debug)]
pub(super) struct WatchClients {
    config: HttpClientConfig,
    context: ClientContext,
    clients: Mutex<Vec<Arc<HttpClient>>>,
}

impl WatchClients {
    pub(super) fn new(config: HttpClientConfig, context: ClientContext) -> Self {
        Self { config, context, clients: Mutex::default() }
    }

    /// Returns a client that has room for another watch. The watch counts until the result is dropped.
    pub(super) fn reserve(&self) -> Result<Arc<HttpClient>, ClientError> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        // One reference is that of the list.
        if let Some(client) = clients.iter().find(|client| Arc::strong_count(client) <= WATCHES_PER_CLIENT_MAX) {
            return Ok(Arc::clone(client));
        }
        let client = Arc::new(HttpClient::new(self.config.clone(), self.context.clone())?);
        clients.push(Arc::clone(&client));
        Ok(client)
    }
}
