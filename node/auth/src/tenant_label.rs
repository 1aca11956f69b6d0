//! The keys of an identity by which a label of each pushed series selects its tenant.

use pharos_cluster::tenant_ids;
use pharos_model::TenantId;
use pharos_model::labels::METRIC_NAME;

const TENANTS_MAX_DEFAULT: usize = 100;
/// One request may have a share for each of these tenants.
const TENANTS_MAX: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantLabel {
    pub name: String,
    /// The tenant of a push without a header. It gets the series whose label selects no other one.
    pub fallback: TenantId,
    /// The label creates no tenant once this many exist that the identity may write to without naming them.
    pub tenants_max: usize,
}

impl TenantLabel {
    /// Reads the keys `tenant_label`, `fallback_tenant` and `max_tenants`.
    pub(super) fn read(
        name: Option<&str>,
        fallback: Option<&str>,
        tenants_max: Option<usize>,
    ) -> Result<Option<Self>, String> {
        let Some(name) = name else {
            let is_stray = fallback.is_some() || tenants_max.is_some();
            return if is_stray { Err("fallback_tenant and max_tenants need a tenant_label".into()) } else { Ok(None) };
        };
        if name.is_empty() || name == METRIC_NAME {
            return Err(format!("tenant_label must name a label other than {METRIC_NAME}"));
        }

        let fallback = fallback.ok_or("tenant_label needs a fallback_tenant for the series without a usable value")?;
        let fallback = tenant_ids::in_document(fallback).map_err(|error| format!("fallback_tenant: {error}"))?;
        let tenants_max = tenants_max.unwrap_or(TENANTS_MAX_DEFAULT);
        if !(1..=TENANTS_MAX).contains(&tenants_max) {
            return Err(format!("max_tenants must be between 1 and {TENANTS_MAX}"));
        }
        Ok(Some(Self { name: name.to_owned(), fallback, tenants_max }))
    }
}
