//! Requests to AWS: whose they are ([`chain`]), and their signatures ([`sign`]).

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

/// Keys that end are renewed so long before.
const RENEWED_BEFORE_MS: i64 = 5 * 60 * 1000;

/// What requests are signed with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    pub id: String,
    pub secret: Secret,
    /// Only keys that end have one.
    pub token: Secret,
    pub expires_at: Option<TimestampMs>,
}

/// Signs the requests to a service. Looks for keys when it first needs them and again when they end; those in files and variables are
/// read each time, so that new ones are used at once.
pub struct Signer {
    identity: SigV4Config,
    service: String,
    clouds: Clouds,
    context: ClientContext,
    /// For the service that gives out keys of roles.
    client: TokenClient,
    /// For the machine's metadata.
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
    /// `service` is its name in signatures, unless the identity has another. `http` is how keys of roles are asked for.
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

    /// Where the service is asked: configured, in the environment, in the profile or where the machine is.
    pub async fn region(&self) -> Result<String, CloudError> {
        let mut known = self.region.lock().await;
        if known.is_none() {
            *known = Some(self.find_region().await?);
        }
        Ok(known.clone().unwrap_or_default())
    }

    /// Adds a signature to the headers of a request. It is good for some minutes: each try needs its own.
    pub async fn sign(
        &self,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<(), CloudError> {
        let (region, keys) = (self.region().await?, self.keys().await?);
        let scope = Scope { region: &region, service: &self.service, at: self.context.clock.now_ms() };
        Ok(sign((method, url, body), headers, &keys, scope)?)
    }

    /// For keys that were refused: the next request looks for others.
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

/// The known address of a service in a region.
pub fn endpoint(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}/")
}
