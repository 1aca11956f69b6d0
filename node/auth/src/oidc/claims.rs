//! Checks the claims of a JWT, and derives grants from them.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{TenantId, TimestampMs};
use serde_json::Value;

use super::claim_grants::{ClaimGrants, Granted};
use super::claim_values::{claim, note_on_unused, values};
use crate::granted_tenants::GrantedTenants;
use crate::identity::{Grant, Identity, Refusal, Role};

/// How far the clocks of a provider and of the cluster may differ.
const CLOCK_SKEW_SECS: f64 = 60.0;

#[derive(Debug)]
pub(super) struct ClaimRules {
    pub audiences: Vec<String>,
    pub claim_grants: ClaimGrants,
    pub tenants_claim: String,
    pub roles_claim: String,
    /// The roles for each value of the roles claim. It is required, because a provider's own `admin` is not ours.
    pub role_mapping: BTreeMap<String, Vec<Role>>,
}

impl ClaimRules {
    pub(super) fn validate(&self) -> Result<(), &'static str> {
        if self.audiences.is_empty() || self.audiences.iter().any(String::is_empty) {
            return Err("audience is required, or tokens for other applications would be accepted");
        }
        if self.tenants_claim.is_empty() && self.roles_claim.is_empty() && self.role_mapping.is_empty() {
            return if self.claim_grants.is_empty() { Err("claim_grants is required") } else { Ok(()) };
        }
        if self.roles_claim.is_empty() || self.role_mapping.is_empty() {
            return Err("roles_claim and role_mapping are required, unless the entry has only claim_grants");
        }
        if self.tenants_claim.is_empty() && self.maps_roles_of_tenants() {
            return Err("tenants_claim is required for the roles read, write and admin");
        }
        Ok(())
    }

    pub(super) fn warning(&self) -> Option<&'static str> {
        (self.tenants_claim == self.roles_claim && self.maps_roles_of_tenants()).then_some(
            "tenants_claim and roles_claim are the same claim, so a role from one group applies in all groups of a \
             user: use claim_grants to give each group its own roles",
        )
    }

    fn maps_roles_of_tenants(&self) -> bool {
        self.role_mapping.values().flatten().any(|role| *role != Role::Operator)
    }

    /// Checks that a token is meant for this cluster, and that its time has begun. Returns when it ends.
    pub(super) fn check(&self, claims: &Value, now_ms: TimestampMs) -> Result<TimestampMs, Refusal> {
        if !values(claims, "aud").iter().any(|it| self.audiences.iter().any(|own| own == it)) {
            return Err(Refusal::InvalidJwt("it is for another audience"));
        }
        let now = now_ms as f64 / 1000.0;
        let expires = claims["exp"].as_f64().ok_or(Refusal::InvalidJwt("it has no expiry time (exp)"))?;
        let has_begun = |begins: &Value| begins.as_f64().is_some_and(|begins| begins - CLOCK_SKEW_SECS <= now);
        if !claims.get("nbf").is_none_or(has_begun) {
            return Err(Refusal::InvalidJwt("it is not valid yet"));
        }
        Ok(((expires + CLOCK_SKEW_SECS) * 1000.0) as TimestampMs)
    }

    /// Returns the identity for one request.
    pub(super) fn identity(&self, claims: &Value) -> Identity {
        let mut granted = self.claim_grants.grant(claims);
        if !self.role_mapping.is_empty() {
            self.map_roles(claims, &mut granted);
        }
        granted.into_identity(format!("oidc:{}", claims["sub"].as_str().unwrap_or_default()))
    }

    /// Grants each mapped role in each tenant of the token.
    fn map_roles(&self, claims: &Value, granted: &mut Granted<'_>) {
        let mapped = values(claims, &self.roles_claim).into_iter().filter_map(|value| self.role_mapping.get(value));
        let mut roles: BTreeSet<Role> = mapped.flatten().copied().collect();
        granted.whole.extend(roles.take(&Role::Operator).map(|role| Grant { role, tenants: GrantedTenants::All }));
        let is_mapped = |value: &str| self.role_mapping.contains_key(value);
        granted.notes.extend(note(claims, &self.roles_claim, "role", is_mapped));
        if self.tenants_claim.is_empty() {
            return;
        }
        for tenant in values(claims, &self.tenants_claim).into_iter().filter_map(|name| TenantId::new(name).ok()) {
            let tenants = GrantedTenants::One(tenant);
            granted.whole.extend(roles.iter().map(|role| Grant { role: *role, tenants: tenants.clone() }));
        }
        granted.notes.extend(note(claims, &self.tenants_claim, "tenant", |value| TenantId::new(value).is_ok()));
    }
}

/// Says why `roles_claim` or `tenants_claim` gave nothing for some of its values.
fn note(claims: &Value, name: &str, outcome: &str, is_used: impl Fn(&str) -> bool) -> Option<String> {
    if claim(claims, name).is_some_and(Value::is_object) {
        return Some(format!("the claim {name} gave no {outcome}, because only claim_grants can read an object"));
    }
    note_on_unused(claims, name, outcome, is_used)
}
