//! Individual requests to the Kubernetes API: paginated lists and watch streams. This module classifies the responses,
//! and `follow` decides how to react to them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use pharos_http_client::{ClientError, HttpClient, RequestError, SentSecrets, body_problem};
use reqwest::{Response, Url};

use super::KubernetesMetrics;
use super::access::Access;
use super::exec::ExecTokens;
use super::kind::Kind;
use super::object::{Page, Parsed};
use super::plan::Watch;
use crate::DiscoveryOptions;
use crate::watch_clients::WatchClients;

/// Maximum number of objects per page.
pub(super) const PAGE_OBJECTS_MAX: &str = "500";
/// The number of objects in a page that fits even if all have the largest size that the API server stores.
const PAGE_LARGE_OBJECTS_MAX: &str = "50";
/// Maximum size of a page.
const PAGE_BYTES_MAX: usize = 128 << 20;
/// Maximum size of a list from the server's watch cache, which may ignore the page size. A longer list is paginated.
const CACHED_LIST_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a watch event. The API server stores objects of at most 1.5 MB.
const EVENT_BYTES_MAX: usize = 16 << 20;
/// Maximum number of bytes that are read from the body of an error response.
const ERROR_BYTES_MAX: usize = 64 << 10;
/// Timeout for fetching one page.
const PAGE_TIME_MAX: Duration = Duration::from_secs(60);
/// Timeout for the response headers of a watch.
const WATCH_START_MAX: Duration = Duration::from_secs(30);
/// How long a watch may run beyond the timeout that was sent to the server.
const WATCH_GRACE: Duration = Duration::from_secs(30);
/// Upper limit on the delay that a server can request with `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// A client for the Kubernetes API.
#[derive(Clone, Debug)]
pub(super) struct Api {
    pub(super) server: Url,
    /// The client for all requests but watches.
    client: HttpClient,
    watch_clients: Arc<WatchClients>,
    exec: Option<Arc<ExecTokens>>,
    pub(super) metrics: KubernetesMetrics,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{0}")]
    Credentials(String),
    #[error("no response within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("server returned HTTP status {status}: {message}")]
    Rejected { status: StatusCode, message: String, retry_after: Option<Duration> },
    /// The resource version is too old or not yet known to the server, so all objects must be listed again.
    #[error("version expired: {0}")]
    Expired(String),
    #[error("invalid response: {0}")]
    Broken(String),
    #[error("invalid response: the body is longer than {0} bytes")]
    TooLong(usize),
}

/// How recent a list must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// The server may respond from its watch cache, which spares etcd when many clients start at once.
    Any,
    Latest,
}

/// The `Status` object that the API returns on errors.
#[derive(Debug, Default, serde::Deserialize)]
#[serde(default)]
struct Status {
    message: String,
    reason: String,
    code: u16,
}

impl Status {
    fn into_error(self, status: StatusCode, retry_after: Option<Duration>) -> ApiError {
        let is_expired = status == StatusCode::GONE || matches!(self.reason.as_str(), "Expired" | "Gone");
        if is_expired || self.message.contains("Too large resource version") {
            return ApiError::Expired(self.message);
        }
        ApiError::Rejected { status, message: self.message, retry_after }
    }
}

impl Api {
    pub(super) fn new(access: Access, options: &DiscoveryOptions) -> Result<Self, ClientError> {
        let exec = access.exec.map(|config| Arc::new(ExecTokens::new(config, options.context.clock.clone())));
        let watch_clients = Arc::new(WatchClients::new(access.http.clone(), options.context.clone()));
        let client = HttpClient::new(access.http, options.context.clone())?;
        Ok(Self { server: access.server, client, watch_clients, exec, metrics: options.metrics.kubernetes.clone() })
    }

    /// Lists all objects for `watch`, and returns them with the resource version to watch from.
    pub(super) async fn list<T: Parsed>(
        &self,
        watch: &Watch,
        mut freshness: Freshness,
    ) -> Result<(Vec<T>, String), ApiError> {
        let mut objects = Vec::new();
        let mut next = String::new();
        let mut limit = PAGE_OBJECTS_MAX;
        loop {
            // Only the first request may name a version. The later pages belong to the same one.
            let is_cached = std::mem::replace(&mut freshness, Freshness::Latest) == Freshness::Any;
            let (version, bytes_max) = if is_cached { ("0", CACHED_LIST_BYTES_MAX) } else { ("", PAGE_BYTES_MAX) };
            let url = self.url(watch, &[("limit", limit), ("resourceVersion", version), ("continue", &next)]);
            let page = tokio::time::timeout(PAGE_TIME_MAX, self.page::<T>(watch.kind, &url, bytes_max)).await;
            let page = match page.unwrap_or(Err(ApiError::Timeout(PAGE_TIME_MAX))) {
                Err(ApiError::TooLong(_) | ApiError::Timeout(_)) if is_cached => continue,
                Err(ApiError::TooLong(_)) if limit == PAGE_OBJECTS_MAX => {
                    limit = PAGE_LARGE_OBJECTS_MAX;
                    continue;
                }
                page => page?,
            };

            objects.extend(page.objects);
            next = page.metadata.next;
            if next.is_empty() {
                return Ok((objects, page.metadata.resource_version));
            }
        }
    }

    async fn page<T: Parsed>(&self, kind: Kind, url: &Url, bytes_max: usize) -> Result<Page<T>, ApiError> {
        let mut response = self.get(url).await?;
        let body = body(&mut response, bytes_max).await?;
        // Parsing thousands of objects is too slow for an async worker thread.
        let read = tokio::task::spawn_blocking(move || {
            let mut page = T::read_page(kind, &body)?;
            page.objects.iter_mut().for_each(|object| drop(object.strip()));
            Ok::<_, serde_json::Error>(page)
        });
        let page = read.await.map_err(|error| ApiError::Broken(error.to_string()))?;
        page.map_err(|error| ApiError::Broken(error.to_string()))
    }

    /// Opens a stream of the changes after `version`. The server closes it after about `lasts`.
    pub(super) async fn watch(&self, watch: &Watch, version: &str, lasts: Duration) -> Result<Stream, ApiError> {
        let seconds = lasts.as_secs().to_string();
        let url = self.url(
            watch,
            &[
                ("watch", "true"),
                ("resourceVersion", version),
                ("allowWatchBookmarks", "true"),
                ("timeoutSeconds", &seconds),
            ],
        );
        let ends = tokio::time::Instant::now() + lasts + WATCH_GRACE;
        let client = self.watch_clients.reserve().map_err(|error| ApiError::Credentials(error.to_string()))?;
        let response = tokio::time::timeout(WATCH_START_MAX, self.send(&client, Method::GET, &url, Bytes::new())).await;
        let response = response.map_err(|_| ApiError::Timeout(WATCH_START_MAX))??;
        Ok(Stream { kind: watch.kind, response, _client: client, ends, read: Vec::new(), searched: 0 })
    }

    /// Fetches the JSON at `path`: a single object or one page of a list.
    pub(super) async fn read(&self, path: &str, parameters: &[(&str, &str)]) -> Result<serde_json::Value, ApiError> {
        let url = self.at(path, parameters.iter().copied());
        let read = async { body(&mut self.get(&url).await?, PAGE_BYTES_MAX).await };
        let body = tokio::time::timeout(PAGE_TIME_MAX, read).await.map_err(|_| ApiError::Timeout(PAGE_TIME_MAX))??;
        serde_json::from_slice(&body).map_err(|error| ApiError::Broken(error.to_string()))
    }

    /// Adds an object to the collection at `path`.
    pub(super) async fn create(&self, path: &str, object: &serde_json::Value) -> Result<(), ApiError> {
        let url = self.at(path, std::iter::empty());
        let sent =
            tokio::time::timeout(PAGE_TIME_MAX, self.send(&self.client, Method::POST, &url, object.to_string().into()))
                .await;
        sent.map_err(|_| ApiError::Timeout(PAGE_TIME_MAX))?.map(drop)
    }

    fn url(&self, watch: &Watch, parameters: &[(&str, &str)]) -> Url {
        let selectors = [("labelSelector", &*watch.label_selector), ("fieldSelector", &*watch.field_selector)];
        self.at(&watch.kind.path(watch.namespace.as_deref()), parameters.iter().copied().chain(selectors))
    }

    /// Builds the URL for `path`, omitting parameters with an empty value.
    fn at<'a>(&self, path: &str, parameters: impl Iterator<Item = (&'a str, &'a str)>) -> Url {
        let mut url = self.server.clone();
        url.set_path(&format!("{}{path}", self.server.path().trim_end_matches('/')));
        url.query_pairs_mut().clear().extend_pairs(parameters.filter(|(_, value)| !value.is_empty()));
        url
    }

    async fn get(&self, url: &Url) -> Result<Response, ApiError> {
        self.send(&self.client, Method::GET, url, Bytes::new()).await
    }

    /// Sends a request and returns the response if its status is 200 or 201.
    async fn send(&self, client: &HttpClient, method: Method, url: &Url, content: Bytes) -> Result<Response, ApiError> {
        let mut headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("application/json"))]);
        if !content.is_empty() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        if let Some(exec) = &self.exec {
            headers.insert(AUTHORIZATION, exec.header().await.map_err(ApiError::Credentials)?);
        }

        let reply = client.send(method, url, &headers, content).await;
        let status = reply.as_ref().map_or("<error>".to_owned(), |response| response.status().as_u16().to_string());
        self.metrics.requests.with_label_values(&[&status]).inc();

        let mut response = reply?;
        let status = response.status();
        if matches!(status, StatusCode::OK | StatusCode::CREATED) {
            return Ok(response);
        }
        if let (Some(exec), StatusCode::UNAUTHORIZED) = (&self.exec, status) {
            exec.forget().await;
        }

        let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let retry_after = retry_after.map(|seconds| Duration::from_secs(seconds).min(RETRY_AFTER_MAX));
        let body = body(&mut response, ERROR_BYTES_MAX).await.unwrap_or_default();
        let mut details: Status = serde_json::from_slice(&body).unwrap_or_else(|_| Status {
            message: String::from_utf8_lossy(&body).trim().to_owned(),
            ..Status::default()
        });
        details.message = SentSecrets::from_response(&response).without_parameters().mask(&details.message);
        Err(details.into_error(status, retry_after))
    }
}

async fn body(response: &mut Response, bytes_max: usize) -> Result<Vec<u8>, ApiError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| ApiError::Broken(body_problem(&error)))? {
        if body.len() + chunk.len() > bytes_max {
            return Err(ApiError::TooLong(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The event stream of a watch.
#[derive(Debug)]
pub(super) struct Stream {
    kind: Kind,
    response: Response,
    /// Counts the watch towards the limit of its connection.
    _client: Arc<HttpClient>,
    ends: tokio::time::Instant,
    /// Received bytes that have not been parsed into events yet.
    read: Vec<u8>,
    /// Length of the prefix of `read` that is known to contain no newline.
    searched: usize,
}

/// A change to an object, with the resulting resource version.
#[derive(Debug)]
pub(super) enum WatchEvent<T> {
    Changed(T, String),
    Gone(T, String),
    /// A new resource version without a change to any object.
    Bookmark(String),
}

#[derive(serde::Deserialize)]
struct Head {
    #[serde(rename = "type")]
    event: String,
}

#[derive(serde::Deserialize)]
struct Body<T> {
    object: T,
}

#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Marked {
    metadata: super::object::PageMeta,
}

impl Stream {
    /// Returns the next event, or `None` at the end of the stream.
    pub(super) async fn next<T: Parsed>(&mut self) -> Result<Option<WatchEvent<T>>, ApiError> {
        loop {
            if let Some(at) = self.read[self.searched..].iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.read.drain(..=self.searched + at).collect();
                self.searched = 0;
                if line.trim_ascii().is_empty() {
                    continue;
                }
                return self.event(&line).map(Some);
            }

            self.searched = self.read.len();
            let chunk = tokio::time::timeout_at(self.ends, self.response.chunk()).await;
            let chunk =
                chunk.map_err(|_| ApiError::Broken("the server did not close the watch after its timeout".into()))?;
            match chunk.map_err(|error| ApiError::Broken(body_problem(&error)))? {
                Some(_) if self.read.len() > EVENT_BYTES_MAX => {
                    return Err(ApiError::Broken(format!("an event is longer than {EVENT_BYTES_MAX} bytes")));
                }
                Some(chunk) => self.read.extend_from_slice(&chunk),
                None if self.read.trim_ascii().is_empty() => return Ok(None),
                None => return Err(ApiError::Broken("the stream ends in the middle of an event".into())),
            }
        }
    }

    fn event<T: Parsed>(&self, line: &[u8]) -> Result<WatchEvent<T>, ApiError> {
        let broken = |error: serde_json::Error| ApiError::Broken(error.to_string());
        // Parse the event type first, because a `Status` would also parse as an object of any kind.
        let Head { event } = serde_json::from_slice(line).map_err(broken)?;

        match event.as_str() {
            "ERROR" => {
                let Body::<Status> { object: mut status } = serde_json::from_slice(line).map_err(broken)?;
                status.message = SentSecrets::from_response(&self.response).without_parameters().mask(&status.message);
                let code = StatusCode::from_u16(status.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                Err(status.into_error(code, None))
            }
            "BOOKMARK" => {
                let Body::<Marked> { object } = serde_json::from_slice(line).map_err(broken)?;
                Ok(WatchEvent::Bookmark(object.metadata.resource_version))
            }
            "ADDED" | "MODIFIED" | "DELETED" => {
                let mut object = T::read_event(self.kind, line).map_err(broken)?;
                let version = object.strip();
                Ok(if event == "DELETED" {
                    WatchEvent::Gone(object, version)
                } else {
                    WatchEvent::Changed(object, version)
                })
            }
            _ => Err(ApiError::Broken(format!("unknown event {event:?}"))),
        }
    }
}
