//! Accepts the JSON Web Tokens of an OpenID Connect provider.
//!
//! Invariant: a token only selects among the configured issuers and their published keys. No address or key in a token
//! is ever used.

mod claims;
mod fetch;
mod jwt;
mod key_cache;
mod key_set;
#[cfg(test)]
mod tests;
mod verified;

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::TimestampMs;
use serde::Deserialize;

use self::claims::ClaimRules;
pub(super) use self::fetch::KeyFetcher;
use self::fetch::KeySource;
use self::jwt::Jwt;
pub use self::jwt::is_jwt;
use self::key_cache::KeyCache;
use self::key_set::Algorithm;
use super::identity::{Identity, Refusal, Role};

/// An entry of `oidc` in `auth.yml`. It has no place for a secret, because the document is backed up unencrypted.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ProviderEntry {
    issuer: String,
    audience: String,
    algorithms: Vec<Algorithm>,
    jwks_url: Option<String>,
    ca_file: String,
    proxy_from_environment: bool,
    tenants_claim: String,
    roles_claim: String,
    role_mapping: BTreeMap<String, Vec<Role>>,
}

/// The providers of a policy, by issuer.
#[derive(Debug, Default)]
pub(super) struct Providers(BTreeMap<String, Provider>);

#[derive(Debug)]
struct Provider {
    algorithms: Vec<Algorithm>,
    rules: ClaimRules,
    keys: Arc<KeyCache>,
}

impl Providers {
    pub(super) fn add(&mut self, entry: ProviderEntry) -> Result<(), String> {
        let issuer = entry.issuer.clone();
        let provider = Provider::new(entry).map_err(|reason| format!("oidc entry {}: {reason}", self.0.len() + 1))?;
        match self.0.insert(issuer.clone(), provider) {
            Some(_) => Err(format!("oidc: the issuer {issuer:?} is listed twice")),
            None => Ok(()),
        }
    }

    /// Keeps the cached keys of the previous policy, so that a push during a provider's outage locks nobody out.
    pub(super) fn inherit_keys(&mut self, previous: &Self) {
        for (issuer, provider) in &mut self.0 {
            if let Some(same) = previous.0.get(issuer).filter(|it| it.keys.source == provider.keys.source) {
                provider.keys = Arc::clone(&same.keys);
            }
        }
    }

    pub(super) async fn identify(
        &self,
        token: &str,
        fetcher: &KeyFetcher,
        now_ms: TimestampMs,
    ) -> Result<Identity, Refusal> {
        let invalid = Refusal::InvalidJwt;
        let jwt = Jwt::parse(token).map_err(invalid)?;
        let provider = jwt.claims["iss"].as_str().and_then(|issuer| self.0.get(issuer));
        let provider = provider.ok_or(invalid("its issuer is not in auth.yml"))?;
        if !provider.algorithms.contains(&jwt.algorithm) {
            return Err(invalid("auth.yml does not allow its algorithm"));
        }
        // The claims come first, so that a token that could never be valid causes no request for keys.
        provider.rules.check(&jwt.claims, now_ms)?;
        let keys = provider.keys.containing(&jwt.key_id, fetcher).await?;
        let verify = || keys.verifies(&jwt.key_id, jwt.algorithm, jwt.signed.as_bytes(), &jwt.signature);
        if !keys.verified.check(token, verify) {
            return Err(invalid("its signature is wrong"));
        }
        Ok(provider.rules.identity(&jwt.claims))
    }
}

impl Provider {
    fn new(entry: ProviderEntry) -> Result<Self, String> {
        let ProviderEntry { issuer, audience, algorithms, tenants_claim, roles_claim, role_mapping, .. } = entry;
        let source = KeySource::new(issuer, entry.jwks_url.as_deref(), entry.ca_file, entry.proxy_from_environment)?;
        let rules = ClaimRules { audience, tenants_claim, roles_claim, role_mapping };
        rules.validate()?;
        let algorithms = if algorithms.is_empty() { vec![Algorithm::Rs256] } else { algorithms };
        Ok(Self { algorithms, rules, keys: Arc::new(KeyCache::new(source)) })
    }
}
