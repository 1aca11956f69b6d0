//! The HTTP transport to the Alertmanagers of one `alertmanagers` entry.

use std::time::Duration;

use async_trait::async_trait;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use pharos_http_client::HttpClient;
use url::Url;

use super::send_loop::Post;

/// Maximum number of bytes of a response body that are drained so that the connection can be reused.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct HttpPost {
    pub(super) client: HttpClient,
    pub(super) timeout: Duration,
}

#[async_trait]
impl Post for HttpPost {
    async fn post(&self, url: &str, body: Vec<u8>) -> Result<u16, String> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        let until = tokio::time::Instant::now() + self.timeout;
        let response =
            tokio::time::timeout_at(until, self.client.send(Method::POST, &url, &headers, body.into())).await;
        let mut response = response.map_err(|_| "context deadline exceeded")?.map_err(|error| error.problem)?;
        let read = async {
            let mut bytes = 0;
            while let Ok(Some(chunk)) = response.chunk().await
                && bytes <= RESPONSE_BYTES_MAX
            {
                bytes += chunk.len();
            }
        };
        // Only the status matters, so a timeout while reading the body is ignored.
        let _ = tokio::time::timeout_at(until, read).await;
        Ok(response.status().as_u16())
    }
}
