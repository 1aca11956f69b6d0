//! What sending takes from who runs it.

use pharos_http_client::ClientContext;
use pharos_http_client::cloud::Clouds;

/// What requests to destinations are made with.
#[derive(Clone, Debug)]
pub struct Clients {
    pub context: ClientContext,
    pub clouds: Clouds,
}
