//! Bounds the cardinality of the `tenant` label of metrics.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;

/// Maximum number of tenants with their own label value. Later tenants share one value.
pub(crate) const TENANTS_MAX: usize = 1_000;
pub(crate) const OTHERS: &str = "(others)";

/// The tenants that have their own label value. Clones share the set.
#[derive(Clone, Debug, Default)]
pub(crate) struct TenantLabels(Arc<Mutex<HashSet<String>>>);

impl TenantLabels {
    /// Returns the label value of a tenant. It never changes, so a gauge can subtract what it added earlier.
    pub(crate) fn of<'a>(&self, tenant: &'a str) -> &'a str {
        let mut tenants = self.0.lock();
        if !tenants.contains(tenant) {
            if tenants.len() >= TENANTS_MAX {
                return OTHERS;
            }
            tenants.insert(tenant.to_owned());
        }
        tenant
    }
}
