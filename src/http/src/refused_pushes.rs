//! Records the pushes of known identities that `auth.yml` refuses, among the refusals of a tenant and in a metric.

use std::collections::HashSet;

use http::request::Parts;
use parking_lot::Mutex;
use pharos_auth::{Identity, Refusal};
use pharos_model::{TenantId, metrics};
use pharos_node::App;
use pharos_write::refusals::{Example, Refusal as PushRefusal};
use prometheus::{IntCounterVec, Registry};

use crate::request_client;

/// Maximum number of pairs of an identity and a tenant that have their own series. OIDC has no fixed list of them.
const NAMED_MAX: usize = 500;
const OTHERS: &str = "(others)";

#[derive(Debug)]
pub(crate) struct RefusedPushes {
    total: IntCounterVec,
    named: Mutex<HashSet<(String, TenantId)>>,
}

impl RefusedPushes {
    pub(crate) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let name = "pharos_auth_refused_pushes_total";
        let help = "Pushes of known identities that were rejected because they have expired or lack the role.";
        let total = metrics::counters(registry, name, help, &["identity", "reason", "tenant"])?;
        Ok(Self { total, named: Mutex::default() })
    }

    pub(crate) fn record(
        &self,
        app: &App,
        request: &Parts,
        requested: TenantId,
        identity: &Identity,
        refusal: &Refusal,
    ) {
        let tenant = identity.tenant_of_refused_push(requested);
        let reason = if matches!(refusal, Refusal::Expired(_)) { "expired_identity" } else { "not_allowed" };
        self.count(&identity.name, reason, &tenant);

        let client = request_client::describe(request, &identity.name);
        let example = Example { samples: None, series: String::new(), message: refusal.to_string(), client };
        app.node.usage().record_refusal(&tenant, PushRefusal { reason, example });
    }

    fn count(&self, identity: &str, reason: &str, tenant: &TenantId) {
        let pair = (identity.to_owned(), tenant.clone());
        let mut named = self.named.lock();
        let is_named = named.contains(&pair) || (named.len() < NAMED_MAX && named.insert(pair));
        let labels = if is_named { [identity, reason, tenant.as_str()] } else { [OTHERS, reason, OTHERS] };
        self.total.with_label_values(&labels).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_beyond_the_bound_share_a_series() {
        let pushes = RefusedPushes::register(&Registry::new()).unwrap();
        for number in (0..NAMED_MAX + 3).chain([0]) {
            pushes.count(&number.to_string(), "not_allowed", &TenantId::anonymous());
        }
        assert_eq!(pushes.total.with_label_values(&["0", "not_allowed", "anonymous"]).get(), 2);
        assert_eq!(pushes.total.with_label_values(&[OTHERS, "not_allowed", OTHERS]).get(), 3);
    }
}
