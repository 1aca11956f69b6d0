//! The HTTP client for discovery mechanisms that query an API.
//!
//! Every request has a timeout and a response size limit. The body of an error response is included in the error.
//! Requests to a busy server are retried a few times.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use pharos_config::HttpClientConfig;
use pharos_http_client::{ClientError, HttpClient, RequestError, SentSecrets, body_problem};
use reqwest::{Response, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{DiscoveryOptions, xml};

/// Minimum timeout for a request and its response, however short the refresh interval is.
const TIME_MIN: Duration = Duration::from_secs(10);
/// Maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Limits on the body of an error response: the bytes that are read, and the characters that are reported.
const ERROR_BYTES_MAX: usize = 64 << 10;
const ERROR_CHARS_MAX: usize = 300;
/// Maximum number of attempts when the server is busy.
const TRIES_MAX: u32 = 3;
/// Delay before the first retry, unless the server sends `Retry-After`.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(super) struct ApiClient {
    client: HttpClient,
    /// Timeout for one request and its response.
    time_max: Duration,
    /// The credentials in request bodies that are neither JSON nor a form.
    secrets: SentSecrets,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("server returned HTTP status {status}: {message}")]
    Rejected { status: StatusCode, message: String },
    #[error("invalid response from {at}: {problem}")]
    Broken { at: String, problem: String },
}

#[derive(Debug)]
pub(super) struct ApiResponse {
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
    /// Host and path of the request, for error messages.
    at: String,
    secrets: SentSecrets,
}

impl ApiResponse {
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        serde_json::from_slice(&self.body).map_err(|error| self.broken(error.to_string()))
    }

    /// Parses the body as an XML document whose root element is `root`. The content of elements named `raw` is kept
    /// verbatim.
    pub(super) fn xml(&self, root: &str, raw: &str) -> Result<Value, ApiError> {
        let text = std::str::from_utf8(&self.body).map_err(|error| self.broken(error.to_string()))?;
        xml::parse(text, root, raw).map_err(|problem| self.broken(problem))
    }

    pub(super) fn broken(&self, problem: impl Into<String>) -> ApiError {
        ApiError::Broken { at: self.at.clone(), problem: self.secrets.mask(&problem.into()) }
    }
}

impl ApiClient {
    /// Creates a client whose request timeout is the refresh `interval`, but at least `TIME_MIN`.
    pub(super) fn new(
        config: HttpClientConfig,
        options: &DiscoveryOptions,
        interval: Duration,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            client: HttpClient::new(config, options.context.clone())?,
            time_max: interval.max(TIME_MIN),
            secrets: SentSecrets::default(),
        })
    }

    /// Makes the client mask one more secret in its errors.
    pub(super) fn hiding(mut self, secret: &str) -> Self {
        self.secrets.add(secret);
        self
    }

    /// Makes the client send its requests to a Unix domain socket.
    pub(super) fn over_socket(self, socket: &Path) -> Self {
        Self { client: self.client.over_socket(socket), ..self }
    }

    /// Returns a client with the same timeout that uses the connections of `client`.
    pub(super) fn through(&self, client: &HttpClient) -> Self {
        Self { client: client.clone(), ..self.clone() }
    }

    pub(super) async fn get(&self, url: &Url, headers: &HeaderMap) -> Result<ApiResponse, ApiError> {
        self.send(Method::GET, url, headers, Bytes::new()).await
    }

    pub(super) async fn get_json<T: DeserializeOwned>(&self, url: &Url, headers: &HeaderMap) -> Result<T, ApiError> {
        self.get(url, headers).await?.json()
    }

    pub(super) async fn post_json(&self, url: &Url, body: &Value) -> Result<ApiResponse, ApiError> {
        let json = HeaderValue::from_static("application/json");
        let headers = HeaderMap::from_iter([(ACCEPT, json.clone()), (CONTENT_TYPE, json)]);
        self.send(Method::POST, url, &headers, Bytes::from(body.to_string())).await
    }

    /// Sends a request and returns the response if its status is a success. Retries while the server is busy.
    pub(super) async fn send(
        &self,
        method: Method,
        url: &Url,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<ApiResponse, ApiError> {
        let mut pause = RETRY_PAUSE;
        for attempt in 1.. {
            let sent = self.try_once(method.clone(), url, headers, body.clone());
            let sent = tokio::time::timeout(self.time_max, sent).await;
            match sent.unwrap_or_else(|_| Err(RequestError::timeout(url).into()))? {
                Ok(response) => return Ok(response),
                Err(ErrorResponse { status, message, wait }) if is_busy(status, &message) && attempt < TRIES_MAX => {
                    tokio::time::sleep(wait.unwrap_or(pause).min(RETRY_PAUSE_MAX)).await;
                    pause *= 2;
                }
                Err(ErrorResponse { status, message, .. }) => return Err(ApiError::Rejected { status, message }),
            }
        }

        unreachable!("the last try returns")
    }

    async fn try_once(
        &self,
        method: Method,
        url: &Url,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Result<ApiResponse, ErrorResponse>, ApiError> {
        let mut response = self.client.send(method, url, headers, body.clone()).await?;
        let mut secrets = SentSecrets::from_response(&response);
        secrets.add_all(&self.secrets);
        secrets.add_fields(&body);

        let status = response.status();
        let headers = std::mem::take(response.headers_mut());
        let at = url.host_str().unwrap_or_default().to_owned() + url.path();
        if status.is_success() {
            let body = read(&mut response, RESPONSE_BYTES_MAX).await;
            return body
                .map(|body| Ok(ApiResponse { headers, body, at: at.clone(), secrets }))
                .map_err(|problem| ApiError::Broken { at, problem });
        }

        let body = read(&mut response, ERROR_BYTES_MAX).await.unwrap_or_default();
        let message = secrets.quote(body.trim_ascii(), ERROR_CHARS_MAX);
        let wait = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Ok(Err(ErrorResponse { status, message, wait: wait.map(Duration::from_secs) }))
    }
}

struct ErrorResponse {
    status: StatusCode,
    message: String,
    /// The delay that the server requested with `Retry-After`.
    wait: Option<Duration>,
}

fn is_busy(status: StatusCode, message: &str) -> bool {
    matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
        // AWS services report throttling with status 400.
        || status == StatusCode::BAD_REQUEST && message.contains("Throttling")
}

async fn read(response: &mut Response, bytes_max: usize) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| body_problem(&error))? {
        if body.len() + chunk.len() > bytes_max {
            return Err(format!("the body is longer than {bytes_max} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use pharos_test_server::{TestServer, respond, streamed};

    use super::super::tests::options;
    use super::*;

    async fn request(server: &TestServer) -> String {
        let client = ApiClient::new(HttpClientConfig::default(), &options().0, Duration::ZERO).unwrap();
        let response = client.get_json::<Vec<String>>(&server.url("/list"), &HeaderMap::new()).await;
        response.map_or_else(|error| error.to_string(), |list| list.join(" "))
    }

    #[tokio::test]
    async fn an_endless_response_is_rejected() {
        let piece = Bytes::from(vec![b' '; 1 << 20]);
        let endless = move |_: &_| streamed("application/json", futures::stream::repeat(piece.clone()));
        let server = TestServer::start(endless).await;
        let expected =
            format!("invalid response from 127.0.0.1/list: the body is longer than {RESPONSE_BYTES_MAX} bytes");
        assert_eq!(request(&server).await, expected);
    }

    #[tokio::test]
    async fn throttled_requests_are_retried_and_errors_quote_the_response() {
        for (status, requested, expected) in [
            (429, 3, "server returned HTTP status 429 Too Many Requests: slow down"),
            (503, 3, "server returned HTTP status 503 Service Unavailable: slow down"),
            (401, 1, "server returned HTTP status 401 Unauthorized: slow down"),
            (400, 3, "server returned HTTP status 400 Bad Request: ThrottlingException"),
        ] {
            let server = TestServer::start(move |_| {
                let text = if status == 400 { "ThrottlingException" } else { "slow down\n" };
                let mut response = respond(status, "text/plain", text);
                response.headers_mut().insert(RETRY_AFTER, 0.into());
                response
            })
            .await;
            assert_eq!((request(&server).await.as_str(), server.requests().len()), (expected, requested));
        }
    }
}
