//! Stores the metric metadata from senders, for the metadata API. It is not persisted, because senders resend it every
//! minute.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use pharos_model::{Metadata, TenantId};

/// Maximum length of a metric name, help text or unit, in bytes. Metadata with a longer one is dropped.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// Maximum total size of one tenant's metadata, in bytes.
const BYTES_PER_TENANT_MAX: usize = 16 << 20;
/// Maximum number of tenants whose metadata is stored.
const TENANTS_MAX: usize = 1_000;

/// The metadata of one tenant, by metric name.
#[derive(Debug, Default)]
struct Metrics {
    by_name: BTreeMap<Arc<str>, Arc<Metadata>>,
    /// The total size of the names, help texts and units.
    bytes: usize,
}

/// The latest metadata of each metric. Both the size per tenant and the number of tenants are bounded.
#[derive(Debug)]
pub struct MetadataStore {
    metrics_per_tenant_max: usize,
    tenants: RwLock<BTreeMap<TenantId, Metrics>>,
}

impl Metrics {
    /// Stores a metric's metadata, unless that would exceed a limit.
    fn put(&mut self, name: String, metadata: Metadata, metrics_max: usize) {
        let longest = name.len().max(metadata.help.len()).max(metadata.unit.len());
        let old_bytes = self.by_name.get(name.as_str()).map(|old| bytes_of(&name, old));
        let has_room = old_bytes.is_some() || self.by_name.len() < metrics_max;
        let bytes = self.bytes - old_bytes.unwrap_or_default() + bytes_of(&name, &metadata);
        if longest <= TEXT_BYTES_MAX && has_room && bytes <= BYTES_PER_TENANT_MAX {
            self.bytes = bytes;
            self.by_name.insert(Arc::from(name), Arc::new(metadata));
        }
    }
}

fn bytes_of(name: &str, metadata: &Metadata) -> usize {
    name.len() + metadata.help.len() + metadata.unit.len()
}

impl MetadataStore {
    /// Creates an empty store. A tenant's metrics beyond `metrics_per_tenant_max` are dropped.
    pub fn new(metrics_per_tenant_max: usize) -> Self {
        Self { metrics_per_tenant_max, tenants: RwLock::default() }
    }

    /// Stores metadata, replacing earlier metadata of the same metrics.
    pub fn put(&self, tenant: &TenantId, metadata: impl IntoIterator<Item = (String, Metadata)>) {
        let mut metadata = metadata.into_iter().peekable();
        if metadata.peek().is_none() {
            return;
        }
        let mut tenants = self.tenants.write();
        if tenants.len() >= TENANTS_MAX && !tenants.contains_key(tenant) {
            return;
        }
        let metrics = tenants.entry(tenant.clone()).or_default();
        for (name, metadata) in metadata {
            metrics.put(name, metadata, self.metrics_per_tenant_max);
        }
    }

    pub fn get(&self, tenant: &TenantId, metric: &str) -> Option<Arc<Metadata>> {
        self.tenants.read().get(tenant)?.by_name.get(metric).cloned()
    }

    /// Returns the metadata of all metrics of a tenant, sorted by name.
    pub fn list(&self, tenant: &TenantId) -> Vec<(Arc<str>, Arc<Metadata>)> {
        let tenants = self.tenants.read();
        let Some(metrics) = tenants.get(tenant) else { return Vec::new() };
        metrics.by_name.iter().map(|(name, metadata)| (name.clone(), metadata.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn helped(help: &str) -> Metadata {
        Metadata { help: help.into(), ..Metadata::default() }
    }

    #[test]
    fn the_newest_metadata_of_a_bounded_number_of_metrics_is_kept() {
        let (store, tenant) = (MetadataStore::new(2), TenantId::anonymous());
        store.put(&tenant, [("b".into(), helped("old")), ("a".into(), helped("a")), ("c".into(), helped("no room"))]);
        store.put(&tenant, [("b".into(), helped("new")), ("a".into(), helped(&"x".repeat(TEXT_BYTES_MAX + 1)))]);
        let list: Vec<_> = store.list(&tenant).iter().map(|(name, m)| format!("{name} {}", m.help)).collect();
        assert_eq!(list, ["a a", "b new"]);
        assert_eq!(store.get(&tenant, "b").unwrap().help, "new");
        assert_eq!(store.list(&TenantId::new("other").unwrap()), []);
    }

    #[test]
    fn the_texts_of_a_tenant_and_the_tenants_are_bounded() {
        let store = MetadataStore::new(usize::MAX);
        let tenant = |i: usize| TenantId::new(&format!("t{i}")).unwrap();
        let long = "x".repeat(TEXT_BYTES_MAX);
        store.put(&tenant(0), (0..2_000).map(|i| (i.to_string(), helped(&long))));
        let kept = store.list(&tenant(0)).len();
        assert_eq!(kept, (BYTES_PER_TENANT_MAX - 4_000) / TEXT_BYTES_MAX);
        // Shrinking an entry frees up space.
        store.put(&tenant(0), [("0".into(), helped("short")), ("new".into(), helped("fits"))]);
        assert_eq!(store.list(&tenant(0)).len(), kept + 1);
        (1..=TENANTS_MAX).for_each(|i| store.put(&tenant(i), [("a".into(), helped("a"))]));
        assert_eq!(store.list(&tenant(TENANTS_MAX - 1)).len(), 1);
        assert_eq!(store.list(&tenant(TENANTS_MAX)), []);
    }
}
