//! Checks the claims of a JWT, and derives grants from them.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{TenantId, TimestampMs};
use serde_json::Value;

use crate::identity::{Grant, Identity, Refusal, Role};

/// How far the clocks of a provider and of the cluster may differ.
const CLOCK_SKEW_SECS: f64 = 60.0;
/// The claims in which OAuth 2.0 separates values by spaces. In others, a space may be part of a group's name.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

#[derive(Debug)]
pub(super) struct ClaimRules {
    pub audience: String,
    pub tenants_claim: String,
    pub roles_claim: String,
    /// The roles for each value of the roles claim. It is required, because a provider's own `admin` is not ours.
    pub role_mapping: BTreeMap<String, Vec<Role>>,
}

impl ClaimRules {
    pub(super) fn validate(&self) -> Result<(), &'static str> {
        if self.audience.is_empty() {
            return Err("audience is required, or tokens for other applications would be accepted");
        }
        if self.roles_claim.is_empty() || self.role_mapping.is_empty() {
            return Err("roles_claim and role_mapping are required");
        }
        if self.tenants_claim.is_empty() && self.role_mapping.values().flatten().any(|role| *role != Role::Operator) {
            return Err("tenants_claim is required for the roles read, write and admin");
        }
        Ok(())
    }

    /// Checks that a token is meant for this cluster and for this time.
    pub(super) fn check(&self, claims: &Value, now_ms: TimestampMs) -> Result<(), Refusal> {
        if !values(claims, "aud").contains(&self.audience.as_str()) {
            return Err(Refusal::InvalidJwt("it is for another audience"));
        }
        let now = now_ms as f64 / 1000.0;
        let expires = claims["exp"].as_f64().ok_or(Refusal::InvalidJwt("it has no expiry time (exp)"))?;
        if expires + CLOCK_SKEW_SECS <= now {
            return Err(Refusal::Expired);
        }
        let has_begun = |begins: &Value| begins.as_f64().is_some_and(|begins| begins - CLOCK_SKEW_SECS <= now);
        if claims.get("nbf").is_none_or(has_begun) { Ok(()) } else { Err(Refusal::InvalidJwt("it is not valid yet")) }
    }

    /// Returns the identity for one request. Values that are neither mapped roles nor tenant IDs grant nothing.
    pub(super) fn identity(&self, claims: &Value) -> Identity {
        let mapped = values(claims, &self.roles_claim).into_iter().filter_map(|value| self.role_mapping.get(value));
        let mut roles: BTreeSet<Role> = mapped.flatten().copied().collect();
        let mut grants: BTreeSet<_> =
            roles.take(&Role::Operator).map(|role| Grant { role, tenant: None }).into_iter().collect();
        for tenant in values(claims, &self.tenants_claim).into_iter().filter_map(|name| TenantId::new(name).ok()) {
            grants.extend(roles.iter().map(|role| Grant { role: *role, tenant: Some(tenant.clone()) }));
        }
        Identity {
            name: format!("oidc:{}", claims["sub"].as_str().unwrap_or_default()),
            expires_ms: None,
            grants,
            restricted: Default::default(),
        }
    }
}

/// Returns the strings of a claim. A name that starts with a slash is a JSON pointer to a nested claim.
fn values<'a>(claims: &'a Value, name: &str) -> Vec<&'a str> {
    let claim = if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) };
    match claim {
        Some(Value::String(scopes)) if SCOPE_CLAIMS.contains(&name) => scopes.split(' ').collect(),
        Some(Value::String(value)) => vec![value.as_str()],
        Some(Value::Array(values)) => values.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}
