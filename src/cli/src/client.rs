//! A client for the HTTP API of a server.

mod arguments;
mod transport;

use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use clap::ArgMatches;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use pharos_http::TENANT_HEADER;
use pharos_model::redact;
use serde_json::Value;

pub(crate) use self::arguments::{
    CONFIG_FILE, TOKEN_FILE, URL, URL_DEFAULT, connection_args, credential_args, operand_args, url, url_and_operand,
    url_from_environment,
};
pub(crate) use self::transport::{NoResponse, Transport};

/// A client for one server.
#[derive(Debug)]
pub(crate) struct Client {
    base: String,
    http: Transport,
    tenant: Option<HeaderValue>,
    timeout: Option<Duration>,
}

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    #[error("cannot reach {}", redact::url(url))]
    Unreachable { url: String, source: NoResponse },
    #[error(
        "{} returned 401 Unauthorized: pass --{CONFIG_FILE}=FILE with a user and password in basic_auth, as in a scrape job, or --{TOKEN_FILE}=FILE with a token",
        redact::url(url)
    )]
    Unauthorized { url: String },
    #[error("{} did not return JSON: {status} {text}", redact::url(url))]
    NotJson { url: String, status: StatusCode, text: String },
    #[error("{kind}: {text}")]
    Refused { status: StatusCode, kind: String, text: String },
}

impl ClientError {
    /// Returns whether a retry may succeed, for example because the server is starting or a Raft group has no leader.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } => true,
            Self::Unauthorized { .. } => false,
            Self::NotJson { status, .. } | Self::Refused { status, .. } => status.is_server_error(),
        }
    }
}

impl Client {
    /// Creates the client that [`connection_args`] configure.
    pub(crate) fn new(matches: &ArgMatches) -> anyhow::Result<Self> {
        Self::at(url(matches), matches)
    }

    /// Like [`Self::new`], for another URL or bare address than that of `--url`.
    pub(crate) fn at(url: &str, matches: &ArgMatches) -> anyhow::Result<Self> {
        Ok(Self::over(url, Transport::new(matches)?))
    }

    pub(crate) fn over(url: &str, http: Transport) -> Self {
        Self { base: format!("{}/api/v1", base(url)), http, tenant: None, timeout: None }
    }

    /// Returns a client with the same tenant and timeout, for a server that has credentials of its own.
    pub(crate) fn redirected(&self, url: &str, http: Transport) -> Self {
        Self { tenant: self.tenant.clone(), timeout: self.timeout, ..Self::over(url, http) }
    }

    pub(crate) fn with_tenant(self, tenant: Option<String>) -> anyhow::Result<Self> {
        let tenant = tenant.map(|tenant| HeaderValue::try_from(tenant).context("--tenant")).transpose()?;
        Ok(Self { tenant, ..self })
    }

    /// Sets the timeout of each request.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Sends a GET request for a path below `/api/v1` and returns the whole JSON response.
    pub(crate) async fn get(&self, path: &str) -> Result<Value, ClientError> {
        self.send(Method::GET, path, None, Bytes::new()).await
    }

    pub(crate) async fn post(&self, path: &str, form: &[(&str, String)]) -> Result<Value, ClientError> {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        self.send(Method::POST, path, Some("application/x-www-form-urlencoded"), body.into()).await
    }

    /// Posts a form to a route that responds with status 204.
    pub(crate) async fn post_for_no_content(&self, path: &str, form: &[(&str, String)]) -> Result<(), ClientError> {
        match self.post(path, form).await {
            Err(ClientError::NotJson { status: StatusCode::NO_CONTENT, .. }) => Ok(()),
            response => response.map(drop),
        }
    }

    /// Posts a form, and returns a successful response before its body has been read.
    pub(crate) async fn download(&self, path: &str, form: &[(&str, String)]) -> Result<reqwest::Response, ClientError> {
        let url = format!("{}/{path}", self.base);
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let mut headers = self.headers(Some("application/x-www-form-urlencoded"));
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
        let sent = self.http.send(Method::POST, &url, headers, body.into()).await;
        let response = sent.map_err(|source| ClientError::Unreachable { url: url.clone(), source })?;
        match response.status() {
            StatusCode::OK => Ok(response),
            StatusCode::UNAUTHORIZED => Err(ClientError::Unauthorized { url }),
            status => {
                let body = open_envelope(url, status, transport::text_of(response).await.unwrap_or_default())?;
                Err(ClientError::Refused { status, kind: status.to_string(), text: body.to_string() })
            }
        }
    }

    pub(crate) async fn post_bytes(&self, path: &str, body: Bytes) -> Result<Value, ClientError> {
        self.send(Method::POST, path, Some("application/octet-stream"), body).await
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<Value, ClientError> {
        self.send(Method::DELETE, path, None, Bytes::new()).await
    }

    pub(crate) async fn put(&self, path: &str, body: String) -> Result<Value, ClientError> {
        self.send(Method::PUT, path, None, body.into()).await
    }

    /// Sends a request for a path outside of `/api/v1`, whose response is empty or JSON without an envelope.
    pub(crate) async fn call_plain(&self, method: Method, path: &str) -> Result<Value, ClientError> {
        let url = self.plain_url(path);
        let (status, text) = self.exchange(method, &url, None, Bytes::new()).await?;
        match serde_json::from_str(if text.is_empty() { "null" } else { &text }) {
            Ok(response) if status.is_success() => Ok(response),
            _ => open_envelope(url, status, text),
        }
    }

    /// Returns the body of a successful response for a path outside of `/api/v1`.
    pub(crate) async fn get_plain_bytes(&self, path: &str) -> Result<Bytes, ClientError> {
        let url = self.plain_url(path);
        let exchange = async {
            let response = self.http.send(Method::GET, &url, self.headers(None), Bytes::new()).await?;
            match response.status() {
                StatusCode::OK => Ok(Ok(response.bytes().await?)),
                status => Ok(Err((status, transport::text_of(response).await?))),
            }
        };

        match self.within_timeout(exchange).await {
            Ok(Ok(body)) => Ok(body),
            Ok(Err((StatusCode::UNAUTHORIZED, _))) => Err(ClientError::Unauthorized { url }),
            Ok(Err((status, text))) => {
                Err(ClientError::Refused { status, kind: status.to_string(), text: text.trim().to_owned() })
            }
            Err(source) => Err(ClientError::Unreachable { url, source }),
        }
    }

    fn plain_url(&self, path: &str) -> String {
        format!("{}/{path}", self.base.trim_end_matches("/api/v1"))
    }

    async fn within_timeout<T>(&self, exchange: impl Future<Output = Result<T, NoResponse>>) -> Result<T, NoResponse> {
        match self.timeout {
            Some(limit) => tokio::time::timeout(limit, exchange).await.unwrap_or(Err(NoResponse::Late(limit))),
            None => exchange.await,
        }
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        content_type: Option<&'static str>,
        body: Bytes,
    ) -> Result<Value, ClientError> {
        let url = format!("{}/{path}", self.base);
        let (status, text) = self.exchange(method, &url, content_type, body).await?;
        open_envelope(url, status, text)
    }

    fn headers(&self, content_type: Option<&'static str>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.extend(content_type.map(|value| (header::CONTENT_TYPE, HeaderValue::from_static(value))));
        headers.extend(self.tenant.clone().map(|tenant| (HeaderName::from_static(TENANT_HEADER), tenant)));
        headers
    }

    async fn exchange(
        &self,
        method: Method,
        url: &str,
        content_type: Option<&'static str>,
        body: Bytes,
    ) -> Result<(StatusCode, String), ClientError> {
        let response = self.within_timeout(self.http.exchange(method, url, self.headers(content_type), body)).await;
        let (status, text) = response.map_err(|source| ClientError::Unreachable { url: url.to_owned(), source })?;
        if status == StatusCode::UNAUTHORIZED {
            return Err(ClientError::Unauthorized { url: url.to_owned() });
        }
        Ok((status, text))
    }
}

/// Returns a response of the API, or the error that it reports.
fn open_envelope(url: String, status: StatusCode, text: String) -> Result<Value, ClientError> {
    let Ok(response) = serde_json::from_str::<Value>(&text) else {
        return Err(ClientError::NotJson { url, status, text });
    };
    if response["status"] != "success" {
        let word = |name: &str, default: &str| response[name].as_str().unwrap_or(default).to_owned();
        return Err(ClientError::Refused { status, kind: word("errorType", "error"), text: word("error", &text) });
    }
    Ok(response)
}

/// Returns the base URL of a server without a trailing slash. A bare address such as `localhost:9090` gets the scheme
/// `http`.
pub(crate) fn base(url: &str) -> String {
    let scheme = if url.contains("://") { "" } else { "http://" };
    format!("{scheme}{}", url.trim_end_matches('/'))
}
