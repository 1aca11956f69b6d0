//! Accepts the JSON Web Tokens of an OpenID Connect provider.
//!
//! Invariant: a token only selects among the configured issuers and their published keys. No address or key in a token
//! is ever used.

mod claim_grants;
mod claim_values;
mod claims;
mod fetch;
mod jwt;
mod key_cache;
mod key_set;
mod matcher_union;
#[cfg(test)]
mod tests;
mod verified;

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_config::OneOrMany;
use pharos_model::TimestampMs;
use serde::Deserialize;
use serde_json::{Map, Value};

use self::claim_grants::{ClaimGrants, RuleEntry};
use self::claims::ClaimRules;
pub(super) use self::fetch::KeyFetcher;
use self::fetch::{Connection, KeySource};
use self::jwt::Jwt;
pub use self::jwt::is_jwt;
use self::key_cache::KeyCache;
use self::key_set::Algorithm;
use super::grant_entry::present;
use super::granted_tenants::GrantedTenants;
use super::identity::{Identity, Refusal, Role};

/// An entry of `oidc` in `auth.yml`. It has no place for a secret, because the document is backed up unencrypted.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ProviderEntry {
    issuer: String,
    audience: Option<OneOrMany>,
    algorithms: Vec<Algorithm>,
    jwks_url: Option<String>,
    ca_file: String,
    #[serde(deserialize_with = "present")]
    bearer_token_file: Option<String>,
    proxy_from_environment: bool,
    #[serde(deserialize_with = "present")]
    claim_grants: Option<Vec<RuleEntry>>,
    tenants_claim: String,
    roles_claim: String,
    role_mapping: BTreeMap<String, Vec<Role>>,
}

/// The providers of a policy.
#[derive(Debug, Default)]
pub(super) struct Providers {
    by_issuer: BTreeMap<String, Provider>,
}

#[derive(Debug)]
struct Provider {
    algorithms: Vec<Algorithm>,
    rules: ClaimRules,
    keys: Arc<KeyCache>,
}

/// Returns the claims of a JWT without verifying it.
pub(super) fn claims_of(token: &str) -> Option<Map<String, Value>> {
    Jwt::parse(token).ok()?.claims.as_object().cloned()
}

impl Providers {
    /// Returns what claims that were verified earlier grant now, or `None` if their issuer is no longer trusted.
    pub(super) fn identity_of(&self, claims: &Value) -> Option<Identity> {
        Some(self.by_issuer.get(claims["iss"].as_str()?)?.rules.identity(claims))
    }

    pub(super) fn add(&mut self, entry: ProviderEntry) -> Result<(), String> {
        let issuer = entry.issuer.clone();
        let provider =
            Provider::new(entry).map_err(|reason| format!("oidc entry {}: {reason}", self.by_issuer.len() + 1))?;
        match self.by_issuer.insert(issuer.clone(), provider) {
            Some(_) => Err(format!("oidc: the issuer {issuer:?} is listed twice")),
            None => Ok(()),
        }
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let warning =
            |(issuer, provider): (&String, &Provider)| Some(format!("oidc {issuer:?}: {}", provider.rules.warning()?));
        self.by_issuer.iter().filter_map(warning).collect()
    }

    /// Returns the grants that a token can get in tenants that the document names.
    pub(super) fn grants(&self) -> impl Iterator<Item = (Role, &GrantedTenants)> {
        self.by_issuer.values().flat_map(|provider| provider.rules.claim_grants.fixed_grants())
    }

    /// Keeps the cached keys of the previous policy, so that a push during a provider's outage locks nobody out.
    pub(super) fn inherit_keys(&mut self, previous: &Self) {
        for (issuer, provider) in &mut self.by_issuer {
            if let Some(same) = previous.by_issuer.get(issuer).filter(|it| it.keys.source == provider.keys.source) {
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
        let provider = jwt.claims["iss"].as_str().and_then(|issuer| self.by_issuer.get(issuer));
        let provider = provider.ok_or(invalid("its issuer is not in auth.yml"))?;
        if !provider.algorithms.contains(&jwt.algorithm) {
            return Err(invalid("auth.yml does not allow its algorithm"));
        }

        // The claims come first, so that a token that could never be valid causes no request for keys.
        let ends_ms = provider.rules.check(&jwt.claims, now_ms)?;

        let keys = provider.keys.containing(&jwt.key_id, fetcher).await?;
        let verify = || keys.verifies(&jwt.key_id, jwt.algorithm, jwt.signed.as_bytes(), &jwt.signature);
        if !keys.verified.check(token, verify) {
            return Err(invalid("its signature is wrong"));
        }

        // The expiry comes last, because its refusal names the identity, which only the signature proves.
        let identity = provider.rules.identity(&jwt.claims);
        if ends_ms <= now_ms { Err(Refusal::Expired(Arc::new(identity))) } else { Ok(identity) }
    }
}

impl Provider {
    fn new(entry: ProviderEntry) -> Result<Self, String> {
        let ProviderEntry {
            issuer,
            algorithms,
            ca_file,
            proxy_from_environment,
            tenants_claim,
            roles_claim,
            role_mapping,
            ..
        } = entry;

        let bearer_token_file = entry.bearer_token_file.unwrap_or_default();
        let connection = Connection { ca_file, bearer_token_file, proxy_from_environment };
        let source = KeySource::new(issuer, entry.jwks_url.as_deref(), connection)?;

        let audiences = entry.audience.map(OneOrMany::into_vec).unwrap_or_default();
        let claim_grants = ClaimGrants::new(entry.claim_grants.unwrap_or_default())?;
        let rules = ClaimRules { audiences, claim_grants, tenants_claim, roles_claim, role_mapping };
        rules.validate()?;

        let algorithms = if algorithms.is_empty() { vec![Algorithm::Rs256] } else { algorithms };
        Ok(Self { algorithms, rules, keys: Arc::new(KeyCache::new(source)) })
    }
}
