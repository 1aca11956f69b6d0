//! The HTTP client of a source, with its cloud credentials.

use pharos_http_client::{ClientError, HttpClient};
use pharos_remote_write::{Clients, CloudCredentials};

use super::document::SourceConfig;

#[derive(Debug)]
pub(super) struct SourceClient {
    pub http: HttpClient,
    pub cloud: Option<CloudCredentials>,
}

impl SourceClient {
    /// Reads the certificates, but contacts no server.
    pub(super) fn new(config: &SourceConfig, clients: &Clients) -> Result<Self, ClientError> {
        let http = HttpClient::new(config.http.clone(), clients.context.clone())?;
        let cloud =
            config.cloud.clone().map(|identity| CloudCredentials::for_queries(identity, clients)).transpose()?;
        Ok(Self { http, cloud })
    }
}
