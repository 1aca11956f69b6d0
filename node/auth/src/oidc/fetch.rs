//! Downloads the signing keys of a provider.

use std::net::IpAddr;
use std::time::Duration;

use http::HeaderMap;
use pharos_config::HttpClientConfig;
use pharos_config::http::Authorization;
use pharos_http_client::{ClientContext, HttpClient, body_problem};
use pharos_model::metrics;
use prometheus::{IntCounter, Registry};
use reqwest::Url;
use serde_json::Value;
use tracing::warn;

use super::key_set::KeySet;

/// The time for discovery and the download together.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Where a provider publishes its keys, and how to connect to it.
#[derive(Debug, PartialEq)]
pub(super) struct KeySource {
    issuer: String,
    location: Location,
    http: HttpClientConfig,
}

#[derive(Debug, PartialEq)]
enum Location {
    KeySet(Url),
    Discovery(Url),
}

/// The keys of a provider's entry that say how to connect to it.
#[derive(Debug)]
pub(super) struct Connection {
    pub ca_file: String,
    /// Kubernetes shows its keys only to service accounts. The file is read for each request, because they rotate.
    pub bearer_token_file: String,
    pub proxy_from_environment: bool,
}

impl KeySource {
    pub(super) fn new(issuer: String, jwks_url: Option<&str>, connection: Connection) -> Result<Self, String> {
        let Connection { ca_file, bearer_token_file, proxy_from_environment } = connection;
        if issuer.is_empty() {
            return Err("issuer is required".to_owned());
        }

        let discovery = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let location = match jwks_url {
            Some(url) => Location::KeySet(secure_url("jwks_url", url)?),
            None => Location::Discovery(secure_url("issuer", &discovery)?),
        };

        // A redirect could lead to a server without TLS.
        let mut http = HttpClientConfig { follow_redirects: false, ..HttpClientConfig::default() };
        http.tls_config.ca_file = ca_file;
        http.proxy.proxy_from_environment = proxy_from_environment;
        http.authorization = (!bearer_token_file.is_empty()).then(|| Authorization {
            auth_type: "Bearer".to_owned(),
            credentials_file: bearer_token_file,
            ..Authorization::default()
        });

        Ok(Self { issuer, location, http })
    }
}

/// Parses a URL that keys may come from. Whoever can change them on the way can sign any token.
fn secure_url(name: &str, text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("{name} is not a URL: {error}"))?;
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match url.scheme() {
        _ if !url.username().is_empty() || url.password().is_some() => Err(format!("{name} must not hold credentials")),
        "https" => Ok(url),
        "http" if is_loopback => Ok(url),
        _ => Err(format!("{name} must use https, unless its host is a loopback address")),
    }
}

#[derive(Clone, Debug)]
pub(crate) struct KeyFetcher {
    context: ClientContext,
    fetches: IntCounter,
    failures: IntCounter,
}

impl KeyFetcher {
    pub(crate) fn new(context: ClientContext, registry: &Registry) -> prometheus::Result<Self> {
        let counter = |name, help| metrics::counter(registry, name, help);
        Ok(Self {
            context,
            fetches: counter(
                "pharos_auth_key_fetches_total",
                "Attempts to fetch the signing keys of an OIDC provider.",
            )?,
            failures: counter(
                "pharos_auth_key_fetch_failures_total",
                "Attempts to fetch the signing keys of an OIDC provider that failed or timed out.",
            )?,
        })
    }

    pub(super) fn monotonic(&self) -> Duration {
        self.context.clock.monotonic()
    }

    /// Returns the provider's current keys. A failure is logged and counted.
    pub(super) async fn fetch(&self, source: &KeySource) -> Option<KeySet> {
        self.fetches.inc();
        let fetched = tokio::time::timeout(FETCH_TIMEOUT, self.download(source)).await;
        let fetched = fetched.unwrap_or_else(|_| Err(format!("no response within {FETCH_TIMEOUT:?}")));
        if let Err(err) = &fetched {
            self.failures.inc();
            warn!(issuer = source.issuer, err, "cannot fetch the signing keys of an OIDC provider");
        }
        fetched.ok()
    }

    async fn download(&self, source: &KeySource) -> Result<KeySet, String> {
        let client = HttpClient::new(source.http.clone(), self.context.clone()).map_err(|error| error.to_string())?;
        let url = match &source.location {
            Location::KeySet(url) => url.clone(),
            Location::Discovery(url) => {
                let metadata = get_json(&client, url).await?;
                if metadata["issuer"] != source.issuer {
                    return Err(format!("{url} describes another issuer: {}", metadata["issuer"]));
                }
                secure_url("the provider's jwks_uri", metadata["jwks_uri"].as_str().unwrap_or_default())?
            }
        };
        KeySet::read(&get_json(&client, &url).await?).ok_or_else(|| format!("{url} has no list of keys"))
    }
}

async fn get_json(client: &HttpClient, url: &Url) -> Result<Value, String> {
    let mut response = client.get(url, &HeaderMap::new()).await.map_err(|error| error.to_string())?;
    if !response.status().is_success() {
        return Err(format!("{url} responded with {}", response.status()));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| format!("{url}: {}", body_problem(&error)))? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(format!("{url} responded with more than {RESPONSE_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    serde_json::from_slice(&body).map_err(|error| format!("{url} did not respond with JSON: {error}"))
}
