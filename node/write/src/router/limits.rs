//! The limits of tenants that the router applies.

use std::collections::HashMap;

use pharos_model::{TenantId, TenantPattern};

use crate::series_limit::GlobalLimits;

/// The series limits. `None` means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeriesLimits {
    /// The per-partition limit for tenants that have none of their own.
    pub default: Option<u32>,
    pub tenants: HashMap<TenantId, Option<u32>>,
    pub default_write_limits: WriteLimits,
    pub write_limits: HashMap<TenantId, WriteLimits>,
    /// A tenant that is not named has the limits of the first pattern that matches.
    pub patterns: Vec<PatternLimits>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternLimits {
    pub pattern: TenantPattern,
    pub series: Option<u32>,
    pub write_limits: WriteLimits,
}

/// The limits of a tenant other than the per-partition limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteLimits {
    pub global: GlobalLimits,
    /// The number of partitions that the tenant gets when it is registered. 0 means all.
    pub shard_size: u16,
    /// `None` means the window of `prometheus.yml`.
    pub out_of_order_window_ms: Option<i64>,
}

impl SeriesLimits {
    pub(super) fn write_limits(&self, tenant: &TenantId) -> WriteLimits {
        let unnamed = || self.by_pattern(tenant).map_or(self.default_write_limits, |it| it.write_limits);
        self.write_limits.get(tenant).copied().unwrap_or_else(unnamed)
    }

    /// Returns a tenant's limit in the form used by append records, where `u32::MAX` means no limit.
    pub(super) fn of(&self, tenant: &TenantId) -> u32 {
        let unnamed = || self.by_pattern(tenant).map_or(self.default, |it| it.series);
        self.tenants.get(tenant).copied().unwrap_or_else(unnamed).unwrap_or(u32::MAX)
    }

    fn by_pattern(&self, tenant: &TenantId) -> Option<&PatternLimits> {
        self.patterns.iter().find(|it| it.pattern.matches(tenant.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configured_tenant_has_its_own_limit() {
        let tenant = |id: &str| TenantId::new(id).unwrap();
        let tenants = HashMap::from([(tenant("few"), Some(5)), (tenant("free"), None)]);
        let limits = SeriesLimits { default: Some(10), tenants, ..SeriesLimits::default() };
        assert_eq!(["few", "free", "other"].map(|id| limits.of(&tenant(id))), [5, u32::MAX, 10]);
        assert_eq!(SeriesLimits::default().of(&tenant("other")), u32::MAX);
    }
}
