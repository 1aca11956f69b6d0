//! The author of a rule group that reads other tenants, whose grants must last for as long as the group runs.
//!
//! An author is stored as JSON: the name of an identity, or the claims of a JWT. The token itself has long expired, but its
//! claims show what the current policy would grant it.

use pharos_model::{TenantId, TimestampMs};
use serde_json::Value;

use crate::identity::{Identity, Requirement};
use crate::oidc::claims_of;
use crate::policy::Policy;

/// The claims that are kept although they grant nothing.
const KEPT_CLAIMS: [&str; 3] = ["iss", "sub", "email_verified"];

impl Policy {
    /// Returns the author to store for an `identity` that may read `sources`. `jwt` is its verified token, if it has one.
    pub fn author(&self, identity: &Identity, jwt: Option<&str>, sources: &[TenantId]) -> String {
        let Some(mut claims) = jwt.and_then(claims_of) else { return Value::from(&*identity.name).to_string() };

        // Claims may be personal data, so only those on which the access rests are stored.
        let names: Vec<String> = claims.keys().filter(|name| !KEPT_CLAIMS.contains(&name.as_str())).cloned().collect();
        for name in names {
            let mut fewer = claims.clone();
            fewer.remove(&name);
            if self.oidc.identity_of(&Value::Object(fewer.clone())).is_some_and(|it| may_read(&it, sources)) {
                claims = fewer;
            }
        }
        Value::Object(claims).to_string()
    }

    /// Checks that an author from [`Self::author`] may still read `sources`.
    pub fn check_author(&self, author: &str, sources: &[TenantId], now_ms: TimestampMs) -> Result<(), String> {
        let author: Value = serde_json::from_str(author).unwrap_or_default();
        let identity = match author.as_str() {
            Some(name) => self.identities().find(|it| it.name == name && !it.has_expired(now_ms)).cloned(),
            None => self.oidc.identity_of(&author),
        };
        if identity.is_some_and(|identity| may_read(&identity, sources)) {
            return Ok(());
        }

        let name = author.as_str().or(author["sub"].as_str()).unwrap_or_default();
        Err(format!("its author {name:?} may no longer read them: upload the group again with an identity that may"))
    }
}

fn may_read(identity: &Identity, sources: &[TenantId]) -> bool {
    identity.access(Requirement::Tenants, sources.to_vec()).is_ok()
}
