//! The dependencies that the caller provides for sending.

use pharos_http_client::ClientContext;
use pharos_http_client::cloud::Clouds;

/// The HTTP client context and cloud endpoints for requests to destinations.
#[derive(Clone, Debug)]
pub struct Clients {
    pub context: ClientContext,
    pub clouds: Clouds,
}
