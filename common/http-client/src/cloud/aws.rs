//! Authenticates requests to AWS: `chain` finds the credentials, and `sign` computes the signatures.

mod chain;
mod profile;
mod sign;
#[cfg(test)]
mod tests;

use std::fmt;

use http::{HeaderMap, Method};
use pharos_config::remote_auth::SigV4Config;
use pharos_config::{HttpClientConfig, Secret};
use pharos_model::TimestampMs;
use reqwest::Url;
use tokio::sync::Mutex;

use super::super::{ClientContext, ClientError};
use super::{CloudError, Clouds, TokenClient};
pub use sign::{Scope, sign};

/// How long before their expiry temporary credentials are refreshed, in milliseconds.
const RENEWED_BEFORE_MS: i64 = 5 * 60 * 1000;

/// The AWS credentials that requests are signed with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    pub id: String,
    pub secret: Secret,
    /// The session token, which only temporary credentials have.
    pub token: Secret,
    pub expires_at: Option<TimestampMs>,
}

/// Signs requests to an AWS service. It looks up credentials on first use and again when they expire. Credentials from
/// files and environment variables are read for each request, so changes take effect immediately.
pub struct Signer {
    identity: SigV4Config,
    service: String,
    clouds: Clouds,
    context: ClientContext,
    /// The client for STS, which issues the credentials of roles.
    client: TokenClient,
    /// The client for the instance and container metadata services.
    near: TokenClient,
    keys: Mutex<Option<Keys>>,
    region: Mutex<Option<String>>,
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signer")
            .field("identity", &self.identity)
            .field("service", &self.service)
            .finish_non_exhaustive()
    }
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
        let (client, near) = (TokenClient::new(http, &context)?, TokenClient::near(&context)?);
        Ok(Self { identity, service, clouds, context, client, near, keys: Mutex::default(), region: Mutex::default() })
    }

    /// Returns the region from the first source that has one: the configuration, the environment, the profile, or the
    /// instance metadata.
    pub async fn region(&self) -> Result<String, CloudError> {
        let mut known = self.region.lock().await;
        if known.is_none() {
            *known = Some(self.find_region().await?);
        }
        Ok(known.clone().unwrap_or_default())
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
        let (region, keys) = (self.region().await?, self.keys().await?);
        let scope = Scope { region: &region, service: &self.service, at: self.context.clock.now_ms() };
        Ok(sign(method, url, body, headers, &keys, scope)?)
    }

    /// Discards the cached credentials after they were rejected, so that the next request looks them up again.
    pub async fn forget_keys(&self) {
        *self.keys.lock().await = None;
    }

    async fn keys(&self) -> Result<Keys, CloudError> {
        let mut known = self.keys.lock().await;
        let now = self.context.clock.now_ms();
        let is_good = |keys: &&Keys| keys.expires_at.is_some_and(|end| now < end - RENEWED_BEFORE_MS);
        if let Some(keys) = known.as_ref().filter(is_good) {
            return Ok(keys.clone());
        }
        let keys = self.find_keys().await?;
        *known = Some(keys.clone());
        Ok(keys)
    }
}

/// Returns the public endpoint of a service in a region.
pub fn endpoint(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}/")
}
