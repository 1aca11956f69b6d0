//! Authenticates requests to AWS: `chain` finds the credentials, and `sign` computes the signatures.

mod cache;
mod chain;
mod instance;
mod profile;
mod sign;
#[cfg(test)]
mod tests;

use std::fmt;

use futures::future::BoxFuture;
use http::{HeaderMap, Method};
use pharos_config::http::ProxyUrl;
use pharos_config::remote_auth::SigV4Config;
use pharos_config::{HttpClientConfig, RedactedUrl, Secret};
use pharos_model::TimestampMs;
use reqwest::Url;
use tokio::sync::Mutex;

use super::super::{ClientContext, ClientError};
use super::{CloudError, Clouds, TokenClient};
use cache::CachedKeys;
pub use profile::Profile;
pub use sign::{Scope, sign};

/// The AWS credentials that requests are signed with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    pub id: String,
    pub secret: Secret,
    /// The session token, which only temporary credentials have.
    pub token: Secret,
    pub expires_at: Option<TimestampMs>,
}

/// Finds the AWS credentials for service discovery, remote write, SNS and the object store. It looks them up on first
/// use and again before they expire. Credentials from files and environment variables are read each time, so changes
/// take effect immediately.
pub struct CredentialChain {
    identity: SigV4Config,
    /// The session name of roles for which none is configured.
    session_name: String,
    /// See [`ChainSettings::shared_endpoint`].
    shared_endpoint: Option<String>,
    clouds: Clouds,
    context: ClientContext,
    /// The client for STS, which issues the credentials of roles.
    client: TokenClient,
    /// The client for the instance and container metadata services.
    near: TokenClient,
    keys: Mutex<Option<CachedKeys>>,
    region: Mutex<Option<String>>,
}

impl fmt::Debug for CredentialChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialChain").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// The settings of a chain that has no section in a configuration file.
#[derive(Clone, Copy, Debug)]
pub struct ChainSettings<'a> {
    pub region: &'a str,
    /// A file with the certificates to trust for STS, instead of those of the system.
    pub ca_file: Option<&'a str>,
    /// The proxy for STS, instead of that of the environment.
    pub proxy_url: Option<&'a str>,
    /// The endpoint of a store that is not Amazon's, and so has its own STS. `AWS_ENDPOINT_URL_STS` takes precedence.
    pub shared_endpoint: Option<&'a str>,
}

impl CredentialChain {
    /// Creates a chain. `http` configures the client for STS.
    pub fn new(
        identity: SigV4Config,
        http: HttpClientConfig,
        clouds: Clouds,
        context: ClientContext,
    ) -> Result<Self, ClientError> {
        let client = TokenClient::new(http, &context)?;
        let near = TokenClient::near(&context)?;
        let session_name = "pharos".to_owned();
        let keys = Mutex::default();
        let region = Mutex::default();
        Ok(Self { identity, session_name, shared_endpoint: None, clouds, context, client, near, keys, region })
    }

    /// Creates a chain that takes its identity from the environment alone.
    pub fn of_environment(
        settings: ChainSettings<'_>,
        clouds: Clouds,
        context: ClientContext,
    ) -> Result<Self, ClientError> {
        let mut http = HttpClientConfig::default();
        http.tls_config.ca_file = settings.ca_file.unwrap_or_default().to_owned();
        let proxy = settings.proxy_url.and_then(|url| RedactedUrl::parse(url).ok());
        http.proxy.proxy_from_environment = proxy.is_none();
        http.proxy.proxy_url = proxy.map(ProxyUrl::Url);
        let identity = SigV4Config { region: settings.region.to_owned(), ..SigV4Config::default() };
        let shared_endpoint = settings.shared_endpoint.map(str::to_owned);
        Ok(Self { shared_endpoint, ..Self::new(identity, http, clouds, context)? })
    }

    /// Sets the session name of roles for which none is configured. A role's trust policy may depend on it.
    pub fn with_session_name(self, session_name: &str) -> Self {
        Self { session_name: session_name.to_owned(), ..self }
    }

    /// Returns the region from the first source that has one: the configuration, the environment, the profile, or the
    /// instance metadata.
    pub fn region(&self) -> BoxFuture<'_, Result<String, CloudError>> {
        Box::pin(async move {
            let mut known = self.region.lock().await;
            if known.is_none() {
                *known = Some(self.find_region().await?);
            }
            Ok(known.clone().unwrap_or_default())
        })
    }

    /// Returns the credentials. If they cannot be refreshed, the old ones are used until they expire.
    pub fn keys(&self) -> BoxFuture<'_, Result<Keys, CloudError>> {
        Box::pin(async move {
            let mut cached = self.keys.lock().await;
            if let Some(keys) = cached.as_ref().and_then(|cached| cached.fresh(self.context.clock.now_ms())) {
                return Ok(keys.clone());
            }
            let found = Box::pin(self.find_keys()).await;
            let now = self.context.clock.now_ms();
            let keys = match (found, cached.as_ref().and_then(|cached| cached.unexpired(now))) {
                (Err(error), Some(old)) => {
                    tracing::warn!(%error, "cannot refresh the AWS credentials, using the old ones until they expire");
                    old.clone()
                }
                (found, _) => found?,
            };
            *cached = Some(CachedKeys::new(keys.clone(), now));
            Ok(keys)
        })
    }

    /// Discards the cached credentials after they were rejected, so that the next request looks them up again.
    pub async fn forget_keys(&self) {
        *self.keys.lock().await = None;
    }
}

/// Signs requests to an AWS service with the credentials of a [`CredentialChain`].
#[derive(Debug)]
pub struct Signer {
    chain: CredentialChain,
    service: String,
}

impl Signer {
    /// Creates a signer. `service` is the service name in signatures, unless `identity` overrides it. `http` configures
    /// the client for STS.
    pub fn new(
        identity: SigV4Config,
        service: &str,
        http: HttpClientConfig,
        clouds: Clouds,
        context: ClientContext,
    ) -> Result<Self, ClientError> {
        let service = if identity.service_name.is_empty() { service } else { &identity.service_name }.to_owned();
        Ok(Self { chain: CredentialChain::new(identity, http, clouds, context)?, service })
    }

    pub fn chain(&self) -> &CredentialChain {
        &self.chain
    }

    /// Adds a signature to the headers of a request. A signature is valid for only a few minutes, so each attempt must
    /// be signed again.
    pub async fn sign(
        &self,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<(), CloudError> {
        let region = self.chain.region().await?;
        let keys = self.chain.keys().await?;
        let scope = Scope { region: &region, service: &self.service, at: self.chain.context.clock.now_ms() };
        Ok(sign(method, url, body, headers, &keys, scope)?)
    }
}

/// Returns the public endpoint of a service in a region.
pub fn endpoint(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}/")
}

/// Returns whether the value of an environment variable turns a setting on.
pub fn is_true(value: &str) -> bool {
    ["1", "true", "on", "yes", "y"].iter().any(|word| value.eq_ignore_ascii_case(word))
}
