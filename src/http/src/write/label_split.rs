//! Applies the `tenant_label` of a sender: finds the tenant for each value, and connects its share to its limits.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use pharos_auth::{Identity, Role, TenantLabel};
use pharos_ingest::receive::{Destination, TenantSplit};
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{TenantId, TimestampMs};

use super::sender::Sender;
use crate::fallback_samples::FallbackSamples;

/// The reasons for which series go to the fallback tenant.
const MISSING: &str = "missing";
const INVALID: &str = "invalid";
const NOT_ALLOWED: &str = "not_allowed";
const TOO_MANY_TENANTS: &str = "too_many_tenants";

pub(crate) struct LabelSplit {
    sender: Arc<Sender>,
    identity: Arc<Identity>,
    label: TenantLabel,
    fallback_samples: FallbackSamples,
}

impl LabelSplit {
    /// Returns `None` unless the caller has a `tenant_label`.
    pub(crate) fn of_sender(sender: &Arc<Sender>, fallback_samples: &FallbackSamples) -> Option<Arc<dyn TenantSplit>> {
        let identity = sender.identity.as_ref()?;
        let label = identity.tenant_label.clone()?;
        let fallback_samples = fallback_samples.clone();
        Some(Arc::new(Self { sender: Arc::clone(sender), identity: Arc::clone(identity), label, fallback_samples }))
    }

    fn permitted_tenant(&self, value: &str) -> Result<TenantId, &'static str> {
        let tenant = TenantId::new(value).map_err(|_| if value.is_empty() { MISSING } else { INVALID })?;
        if self.may_write(&tenant) { Ok(tenant) } else { Err(NOT_ALLOWED) }
    }

    /// Returns whether only a pattern or `*` lets the label select a tenant.
    fn is_unnamed(&self, tenant: &TenantId) -> bool {
        *tenant != self.sender.tenant && !self.identity.names(Role::Write, tenant)
    }
}

#[async_trait]
impl TenantSplit for LabelSplit {
    fn label(&self) -> &str {
        &self.label.name
    }

    async fn place(&self, values: &[String]) -> Vec<Result<TenantId, &'static str>> {
        let mut places: Vec<_> = values.iter().map(|value| self.permitted_tenant(value)).collect();
        let unnamed: Vec<TenantId> = places.iter().flatten().filter(|it| self.is_unnamed(it)).cloned().collect();
        let counts = |tenant: &TenantId| self.is_unnamed(tenant) && self.may_write(tenant);
        let refused = self.sender.app.node.reserve_tenants(unnamed, counts, self.label.tenants_max).await;

        for place in &mut places {
            if place.as_ref().is_ok_and(|tenant| refused.contains(tenant)) {
                *place = Err(TOO_MANY_TENANTS);
            }
        }
        places
    }

    /// Teams control the label, so it never selects `anonymous`, whose series the operator's rules read.
    fn may_write(&self, tenant: &TenantId) -> bool {
        let app = &self.sender.app;
        let is_open = |name: &str| {
            name != ANONYMOUS && !app.views.contains(name) && !app.node.meta().deletions().is_deleting(name)
        };
        *tenant == self.sender.tenant || (self.identity.may(Role::Write, tenant) && is_open(tenant.as_str()))
    }

    fn destination(&self, tenant: TenantId) -> Destination {
        let rules = self.sender.app.tenant_rules(&tenant);
        Destination { rules, refusals: self.sender.observer(tenant.clone()), tenant }
    }

    fn admit(&self, tenant: &TenantId, newest_ms: TimestampMs) -> Result<(), String> {
        self.sender.app.node.limits().admit_share(tenant, newest_ms).map_err(|error| error.to_string())
    }

    fn count_stored(&self, tenant: &TenantId, newest_ms: TimestampMs, samples: usize) {
        let node = &self.sender.app.node;
        node.usage().rates.count_share(tenant, samples, node.clock().monotonic());
        node.limits().count_share(tenant, newest_ms, samples);
    }

    fn count_unplaced(&self, reason: &'static str, samples: usize) {
        self.fallback_samples.add(&self.identity.name, reason, samples);
    }
}

impl fmt::Debug for LabelSplit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LabelSplit").field("label", &self.label).finish_non_exhaustive()
    }
}
