//! Counts requests and bytes of the object store, in total and by tenant, to attribute the cost of requests and
//! traffic.

use pharos_model::metrics;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};

use crate::keys::{ROOT, SUMMARY_ROOT};
use crate::tenant_labels::TenantLabels;

/// The tenant label of objects that belong to no tenant.
const NO_TENANT: &str = "";

/// Counters of the object store.
#[derive(Clone, Debug)]
pub struct ObjectMetrics {
    operations: IntCounterVec,
    bytes: IntCounterVec,
    tenant_operations: IntCounterVec,
    tenant_bytes: IntCounterVec,
    tenants: TenantLabels,
    /// Number of failed background operations that await a retry.
    pub(crate) retries: IntGauge,
    pub(super) refused_writes: IntCounter,
}

impl ObjectMetrics {
    /// Registers the counters. Fails only if they are already registered.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let counters = |name: &str, help: &str, labels: &[&str]| metrics::counters(registry, name, help, labels);
        let retries = metrics::gauge(
            registry,
            "pharos_object_store_pending_retries",
            "Objects that could not be deleted, listed or copied and await a retry. They block no other work.",
        )?;

        Ok(Self {
            retries,
            refused_writes: metrics::counter(
                registry,
                "pharos_object_store_refused_writes_total",
                "Writes and deletions that were not sent, because the store is not known to match this node's metadata.",
            )?,
            tenants: TenantLabels::default(),
            operations: counters(
                "pharos_object_store_operations_total",
                "Operations on the object store by kind and outcome.",
                &["operation", "outcome"],
            )?,
            bytes: counters(
                "pharos_object_store_bytes_total",
                "Bytes read from and written to the object store.",
                &["direction"],
            )?,
            tenant_operations: counters(
                "pharos_object_store_tenant_operations_total",
                "Operations on the object store by the tenant whose objects they concern.",
                &["tenant", "operation"],
            )?,
            tenant_bytes: counters(
                "pharos_object_store_tenant_bytes_total",
                "Bytes read and written by each operation on the object store, by tenant.",
                &["tenant", "operation"],
            )?,
        })
    }

    pub(super) fn count(&self, operation: &str, key: &str, outcome: &str) {
        self.operations.with_label_values(&[operation, outcome]).inc();
        self.tenant_operations.with_label_values(&[self.tenant_of(key), operation]).inc();
    }

    pub(super) fn read(&self, operation: &str, key: &str, bytes: usize) {
        self.transfer("read", operation, key, bytes);
    }

    pub(super) fn written(&self, operation: &str, key: &str, bytes: usize) {
        self.transfer("written", operation, key, bytes);
    }

    fn transfer(&self, direction: &str, operation: &str, key: &str, bytes: usize) {
        self.bytes.with_label_values(&[direction]).inc_by(bytes as u64);
        self.tenant_bytes.with_label_values(&[self.tenant_of(key), operation]).inc_by(bytes as u64);
    }

    fn tenant_of<'a>(&self, key: &'a str) -> &'a str {
        let mut parts = key.split('/');
        let tenant = match (parts.next(), parts.next(), parts.next()) {
            (Some(ROOT | SUMMARY_ROOT), Some(tenant), Some(_)) => tenant,
            _ => NO_TENANT,
        };
        self.tenants.of(tenant)
    }

    #[cfg(test)]
    pub(super) fn operations(&self, operation: &str, outcome: &str) -> u64 {
        self.operations.with_label_values(&[operation, outcome]).get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant_labels::{OTHERS, TENANTS_MAX};

    #[test]
    fn each_tenant_is_counted_up_to_a_limit() {
        let metrics = ObjectMetrics::register(&Registry::new()).unwrap();
        metrics.read("get", "v1/a/00001/data/x.idx", 5);
        metrics.count("get", "v1/a/00001/data/x.idx", "ok");
        metrics.count("get", "v1/cluster.json", "ok");
        let operations = |tenant| metrics.tenant_operations.with_label_values(&[tenant, "get"]).get();
        assert_eq!((operations("a"), operations(NO_TENANT)), (1, 1));
        assert_eq!(metrics.tenant_bytes.with_label_values(&["a", "get"]).get(), 5);
        (0..TENANTS_MAX).for_each(|at| metrics.count("get", &format!("v1/t{at}/00001/x"), "ok"));
        assert_eq!((operations("t7"), operations(OTHERS)), (1, 2));
    }
}
