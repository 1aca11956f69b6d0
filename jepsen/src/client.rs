//! A client for a node's HTTP API. Every call has a timeout.

mod admin;
pub mod cluster;
mod encode;
mod reading;

pub use encode::{EXPLODING_METRIC, encode, encode_ballast, encode_explosion, encode_oversized};
pub use reading::Reading;

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client as HttpClient, Error as HttpError};
use hyper_util::rt::TokioExecutor;
use tokio::time::timeout;

/// Longest wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a reload, which waits for rule evaluations that are in progress.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of idle connections per node.
const IDLE_CONNECTIONS_MAX: usize = 16;

/// An HTTP client whose clones share one connection pool.
#[derive(Clone, Debug)]
pub struct Client {
    http: HttpClient<HttpConnector, Full<Bytes>>,
    timeout: Duration,
    /// The tenant of all requests, if it is not the default one.
    tenant: Option<&'static str>,
}

/// The outcome of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    Acked,
    /// The connection failed, so the write certainly had no effect.
    NotSent(String),
    /// The write may have taken effect, possibly in part or later.
    Unknown(String),
}

impl Client {
    pub fn new(timeout: Duration) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_nodelay(true);
        let http = HttpClient::builder(TokioExecutor::new())
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            // Only the caller may decide to send a request twice.
            .retry_canceled_requests(false)
            .build(connector);
        Self { http, timeout, tenant: None }
    }

    #[must_use]
    pub fn for_tenant(self, tenant: &'static str) -> Self {
        Self { tenant: Some(tenant), ..self }
    }

    /// Sends a Remote Write 1.0 request.
    pub async fn write(&self, api: &str, body: Bytes) -> WriteOutcome {
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("http://{api}/api/v1/write"))
            .header("content-encoding", "snappy")
            .header("content-type", "application/x-protobuf")
            .header("x-prometheus-remote-write-version", "0.1.0")
            .body(Full::new(body))
            .expect("a well-formed request");
        self.outcome(request).await
    }

    async fn outcome(&self, request: Request<Full<Bytes>>) -> WriteOutcome {
        match self.send(request).await {
            Ok((status, _)) if status.is_success() => WriteOutcome::Acked,
            Ok((status, text)) => WriteOutcome::Unknown(format!("{status}: {}", String::from_utf8_lossy(&text).trim())),
            Err(error) if error.is_not_sent() => WriteOutcome::NotSent(error.to_string()),
            Err(error) => WriteOutcome::Unknown(error.to_string()),
        }
    }

    /// Posts alerts to the Alertmanager API.
    pub async fn post_alerts(&self, api: &str, body: Bytes) -> WriteOutcome {
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("http://{api}/api/v2/alerts"))
            .header("content-type", "application/json")
            .body(Full::new(body))
            .expect("a well-formed request");
        self.outcome(request).await
    }

    /// Runs an instant query.
    pub async fn query(&self, api: &str, query: &str, at_ms: i64) -> Result<Reading, String> {
        let at = format!("{}.{:03}", at_ms / 1000, at_ms % 1000);
        let form = format!("query={}&time={at}", escape(query));
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("http://{api}/api/v1/query"))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Full::new(form.into()))
            .expect("a well-formed request");
        let (status, text) = self.send(request).await.map_err(|error| error.to_string())?;
        if !status.is_success() {
            return Err(format!("{status}: {}", String::from_utf8_lossy(&text)));
        }
        Reading::parse(&text)
    }

    /// Returns whether the node reports that it is ready.
    pub async fn ready(&self, api: &str) -> bool {
        self.readiness(api).await == Some(true)
    }

    /// Returns the readiness that the node reports, or `None` if it does not respond.
    pub async fn readiness(&self, api: &str) -> Option<bool> {
        self.get(api, "/-/ready").await.ok().map(|(status, _)| status.is_success())
    }

    /// Makes the node reload its configuration.
    pub async fn reload(&self, api: &str) -> Result<(), String> {
        let request = Request::post(format!("http://{api}/-/reload")).body(Full::default());
        match self.send_within(RELOAD_TIMEOUT, request.expect("a well-formed request")).await {
            Ok((status, _)) if status.is_success() => Ok(()),
            Ok((status, text)) => Err(format!("{status}: {}", String::from_utf8_lossy(&text).trim())),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns the node's `/metrics`, or `None` if the request fails.
    pub async fn metrics(&self, api: &str) -> Option<String> {
        let (status, text) = self.get(api, "/metrics").await.ok()?;
        status.is_success().then(|| String::from_utf8_lossy(&text).into_owned())
    }

    /// Returns the `data` field of the API response at `path`.
    pub async fn data(&self, api: &str, path: &str) -> Result<serde_json::Value, String> {
        let (status, text) = self.get(api, path).await.map_err(|error| error.to_string())?;
        cluster::data(status, &text)
    }

    async fn get(&self, api: &str, path: &str) -> Result<(StatusCode, Bytes), SendError> {
        self.send(Request::get(format!("http://{api}{path}")).body(Full::default()).expect("a well-formed request"))
            .await
    }

    async fn send(&self, request: Request<Full<Bytes>>) -> Result<(StatusCode, Bytes), SendError> {
        self.send_within(self.timeout, request).await
    }

    async fn send_within(
        &self,
        longest: Duration,
        mut request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Bytes), SendError> {
        if let Some(tenant) = self.tenant {
            request.headers_mut().insert("x-scope-orgid", HeaderValue::from_static(tenant));
        }
        let exchange = async {
            let response = self.http.request(request).await?;
            let status = response.status();
            let body = response.into_body().collect().await.map_err(|error| SendError::Body(error.to_string()))?;
            Ok((status, body.to_bytes()))
        };
        timeout(longest, exchange).await.map_err(|_| SendError::TimedOut(longest))?
    }
}

impl SendError {
    /// Returns whether the connection failed, so that the request was never sent.
    fn is_not_sent(&self) -> bool {
        matches!(self, Self::Http(error) if error.is_connect())
    }
}

#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error("no response: {0}")]
    Http(#[from] HttpError),
    #[error("incomplete response: {0}")]
    Body(String),
    #[error("no response within {0:?}")]
    TimedOut(Duration),
}

/// Percent-encodes all bytes except ASCII letters and digits.
fn escape(text: &str) -> String {
    let escape =
        |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("%{byte:02X}") };
    text.bytes().map(escape).collect()
}
