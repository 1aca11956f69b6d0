//! Counts the pushed samples whose `tenant_label` selects no tenant.

use pharos_model::metrics;
use prometheus::{IntCounterVec, Registry};

/// `auth.yml` bounds the identities, because only those that it lists can have a `tenant_label`.
#[derive(Clone, Debug)]
pub(crate) struct FallbackSamples(IntCounterVec);

impl FallbackSamples {
    pub(crate) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let name = "pharos_remote_write_fallback_samples_total";
        let help = "Pushed samples that went to the fallback tenant because their tenant_label selects no other.";
        metrics::counters(registry, name, help, &["identity", "reason"]).map(Self)
    }

    pub(crate) fn add(&self, identity: &str, reason: &str, samples: usize) {
        self.0.with_label_values(&[identity, reason]).inc_by(samples as u64);
    }
}
