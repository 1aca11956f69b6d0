//! The tenants in which a grant applies.

use std::fmt;

use pharos_model::{TenantId, TenantPattern};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GrantedTenants {
    One(TenantId),
    Pattern(TenantPattern),
    All,
}

impl GrantedTenants {
    pub(super) fn id(&self) -> Option<&TenantId> {
        if let Self::One(tenant) = self { Some(tenant) } else { None }
    }

    pub(super) fn include(&self, tenant: &TenantId) -> bool {
        match self {
            Self::One(own) => own == tenant,
            Self::Pattern(pattern) => pattern.matches(tenant.as_str()),
            Self::All => true,
        }
    }

    /// Returns whether every tenant of `other` is certainly among these.
    pub(super) fn cover(&self, other: &Self) -> bool {
        match (self, other) {
            (_, Self::One(tenant)) => self.include(tenant),
            // No literal part of a pattern has a `*`, so only the wildcard can match that of the other.
            (Self::Pattern(own), Self::Pattern(other)) => own.matches(&other.to_string()),
            _ => *self == Self::All,
        }
    }

    pub(super) fn overlap(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Pattern(own), Self::Pattern(other)) => own.overlaps(other),
            _ => self.cover(other) || other.cover(self),
        }
    }
}

impl fmt::Display for GrantedTenants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(tenant) => write!(f, "{tenant}"),
            Self::Pattern(pattern) => write!(f, "{pattern}"),
            Self::All => f.write_str("*"),
        }
    }
}
