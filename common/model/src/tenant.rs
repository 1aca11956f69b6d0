//! Tenants: isolated sets of series.

use std::fmt;
use std::sync::Arc;

/// The maximum length of a tenant ID, in bytes.
pub const TENANT_ID_BYTES_MAX: usize = 150;
/// Names with another meaning: in paths, beside the tenants in the object store, in `auth.yml`, and in metrics.
const RESERVED: [&str; 5] = [".", "..", "cluster.json", "*", "(others)"];
/// The tenant of a request that does not specify one.
pub const ANONYMOUS: &str = "anonymous";

/// The error for a string that is not a valid tenant ID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TenantIdError {
    #[error("tenant id `{0}` does not match [a-zA-Z0-9!_.*'()-]{{1,150}}")]
    Malformed(String),
    #[error("tenant id `{0}` is reserved")]
    Reserved(String),
}

/// A validated tenant ID. It is cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TenantId(Arc<str>);

impl TenantId {
    pub fn new(id: &str) -> Result<Self, TenantIdError> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || b"!-_.*'()".contains(&b);
        if id.is_empty() || id.len() > TENANT_ID_BYTES_MAX || !id.bytes().all(allowed) {
            return Err(TenantIdError::Malformed(id.chars().take(TENANT_ID_BYTES_MAX).collect()));
        }
        if RESERVED.contains(&id) {
            return Err(TenantIdError::Reserved(id.to_owned()));
        }
        Ok(Self(Arc::from(id)))
    }

    pub fn anonymous() -> Self {
        Self(Arc::from(ANONYMOUS))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for TenantId {
    fn default() -> Self {
        Self::anonymous()
    }
}

impl fmt::Display for TenantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TenantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_checked() {
        for good in ["team-a_1", "team.a", "!-_.*'()", "...", &"x".repeat(150)] {
            assert!(TenantId::new(good).is_ok(), "{good}");
        }
        for bad in ["", "a/b", "a b", "a|b", "a%2A", "ä", ".", "..", "*", "cluster.json", &"x".repeat(151)] {
            assert!(TenantId::new(bad).is_err(), "{bad}");
        }
    }
}
