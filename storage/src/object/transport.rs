//! The HTTP layer below `object_store`. The library retries requests, and this layer tells it which ones.
//!
//! It makes cut responses retryable, checks where a resumed download starts, ends the retries when [`Availability`]
//! says so, masks the credentials that an error repeats, and supports a private certificate authority.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::header::{CONTENT_RANGE, CONTENT_TYPE, RANGE};
use http::{Method, StatusCode};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{ClientConfigKey, ClientOptions};
use pharos_fs::{ConfigFiles, Disk};
use pharos_http_client::SentSecrets;
use pharos_http_client::cloud::aws::is_true;
use pharos_model::causes::with_causes;
use tokio::time::Instant;

use super::availability::Availability;

/// The maximum number of characters of a response that an error quotes.
const QUOTED_CHARS_MAX: usize = 300;
/// The errors for which S3 asks for a retry of a deletion, although it responds with 200.
const TRANSIENT_CODES: [&str; 2] = ["<Code>SlowDown</Code>", "<Code>InternalError</Code>"];

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// Creates the HTTP clients of one store.
#[derive(Clone, Debug, Default)]
pub(super) struct Connector {
    pub availability: Arc<Availability>,
    /// The length of an outage after which requests are no longer retried.
    pub retry_max: Duration,
    /// A file with the certificates to trust, instead of those of the system.
    pub ca_file: Option<String>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let is_verifying = !is_on(options, ClientConfigKey::AllowInvalidCertificates);
        let client = match self.ca_file.as_deref().filter(|_| is_verifying) {
            Some(ca_file) => client_trusting(ca_file, options)
                .map_err(|source| object_store::Error::Generic { store: "HTTP client", source })?,
            None => ReqwestConnector::default().connect(options)?,
        };
        Ok(HttpClient::new(Transport { client, availability: self.availability.clone(), retry_max: self.retry_max }))
    }
}

fn is_on(options: &ClientOptions, key: ClientConfigKey) -> bool {
    options.get_config_value(&key).is_some_and(|value| is_true(&value))
}

/// Builds a client that verifies certificates as Go does. The client of `object_store` rejects a self-signed
/// certificate from `openssl req -x509`, which is common for stores on premises.
fn client_trusting(ca_file: &str, options: &ClientOptions) -> Result<HttpClient, AnyError> {
    let option = |key| options.get_config_value(&key);
    let duration = |key| option(key).map(|text| humantime::parse_duration(&text)).transpose();

    let files: Arc<dyn ConfigFiles> = Arc::new(Disk);
    let mut builder = reqwest::Client::builder()
        .use_preconfigured_tls(pharos_http_client::tls_client_trusting(ca_file, &files)?)
        .user_agent(option(ClientConfigKey::UserAgent).unwrap_or_else(|| "Pharos".to_owned()))
        .https_only(!is_on(options, ClientConfigKey::AllowHttp))
        .http1_only();

    if let Some(timeout) = duration(ClientConfigKey::Timeout)? {
        builder = builder.timeout(timeout);
    }
    if let Some(timeout) = duration(ClientConfigKey::ConnectTimeout)? {
        builder = builder.connect_timeout(timeout);
    }
    if let Some(timeout) = duration(ClientConfigKey::PoolIdleTimeout)? {
        builder = builder.pool_idle_timeout(timeout);
    }

    if let Some(url) = option(ClientConfigKey::ProxyUrl) {
        let exceptions = option(ClientConfigKey::ProxyExcludes).and_then(|list| reqwest::NoProxy::from_string(&list));
        builder = builder.proxy(reqwest::Proxy::all(url)?.no_proxy(exceptions));
    }

    Ok(HttpClient::new(builder.build()?))
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    availability: Arc<Availability>,
    retry_max: Duration,
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let offset = requested_offset(&request);
        let outcome = self.exchange(request).await;
        if outcome.as_ref().is_ok_and(|response| !is_transient(response.status())) {
            self.availability.record_success();
            return outcome.and_then(|response| check_offset(response, offset));
        }

        // A store without a feature, such as conditional writes, works, and a retry would not change its response.
        let is_unsupported = outcome.as_ref().is_ok_and(|response| response.status() == StatusCode::NOT_IMPLEMENTED);
        let is_retried = !is_unsupported && self.availability.record_failure(Instant::now(), self.retry_max);
        let problem = match outcome {
            Err(error) if with_causes(&error).contains("invalid peer certificate") => with_causes(&error),
            outcome if is_retried => return outcome,
            Err(error) => with_causes(&error),
            Ok(response) => {
                let status = response.status();
                let body = response.into_body().bytes().await.unwrap_or_default();
                let text: String = String::from_utf8_lossy(&body).chars().take(QUOTED_CHARS_MAX).collect();
                format!("the service responded with {status} {text}").trim_end().to_owned()
            }
        };

        // The library does not retry errors of this kind.
        Err(HttpError::new(HttpErrorKind::Unknown, std::io::Error::other(problem)))
    }
}

impl Transport {
    /// Sends a request. The library resumes a cut download, but fails on any other cut response. Those are therefore
    /// read here, where a failure can be reported as retryable. All requests that they belong to are safe to repeat.
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let has_parameter = |name| request.uri().query().unwrap_or_default().split('&').any(|pair| pair == name);
        let is_listing = has_parameter("list-type=2") || has_parameter("comp=list");
        let returns_document = is_listing || request.method() == Method::POST;
        let is_deletion = has_parameter("delete");
        let secrets = sent_secrets(&request);

        let response = self.client.execute(request).await?;
        if response.status().is_success() && !returns_document {
            return Ok(response);
        }

        let (mut head, body) = response.into_parts();
        let mut body = body.bytes().await.map_err(|error| HttpError::new(HttpErrorKind::Request, error))?;
        if is_deletion && TRANSIENT_CODES.iter().any(|code| String::from_utf8_lossy(&body).contains(code)) {
            head.status = StatusCode::SERVICE_UNAVAILABLE;
        }

        // S3 repeats the session token if it has expired, or if the signature does not match.
        if !head.status.is_success() {
            body = secrets.quote(&body, usize::MAX).into();
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn sent_secrets(request: &HttpRequest) -> SentSecrets {
    let mut secrets = SentSecrets::default();
    secrets.add_headers(request.headers());
    if let Ok(url) = request.uri().to_string().parse() {
        secrets.add_url(&url);
    }
    // The library fetches its tokens through this transport too.
    if request.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/x-www-form-urlencoded")
        && let Some(form) = request.body().as_bytes()
    {
        secrets.add_fields(form);
    }
    secrets
}

/// Returns the offset of the first byte that a request asks for, if it names one.
fn requested_offset(request: &HttpRequest) -> Option<u64> {
    let range = request.headers().get(RANGE)?.to_str().ok()?;
    range.strip_prefix("bytes=")?.split_once('-')?.0.parse().ok()
}

/// Rejects a successful response that does not start at `offset`. When the library resumes a download, it appends the
/// body without this check, although HTTP allows a server or a proxy to ignore the range.
fn check_offset(response: HttpResponse, offset: Option<u64>) -> Result<HttpResponse, HttpError> {
    let Some(offset) = offset.filter(|_| response.status().is_success()) else { return Ok(response) };
    let range = response.headers().get(CONTENT_RANGE).and_then(|value| value.to_str().ok());
    if range.is_some_and(|range| range.trim().starts_with(&format!("bytes {offset}-"))) {
        return Ok(response);
    }
    let problem = format!("the service did not respond with the requested range, which starts at byte {offset}");
    Err(HttpError::new(HttpErrorKind::Unknown, std::io::Error::other(problem)))
}

/// Returns whether the library retries a request after this status.
fn is_transient(status: StatusCode) -> bool {
    status.is_server_error() || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT)
}
