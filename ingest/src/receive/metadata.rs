//! Stores the metric metadata from senders, for the metadata API. It is not persisted, because senders resend it every
//! minute.

mod claims;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use pharos_model::{Metadata, TenantId};

use self::claims::Claims;
pub(super) use self::claims::families_of;

/// Maximum length of a metric name, help text or unit, in bytes. Metadata with a longer one is dropped.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// Maximum total size of one tenant's metadata, in bytes.
const BYTES_PER_TENANT_MAX: usize = 16 << 20;
/// Maximum estimated memory of all tenants' metadata. Its last quarter is reserved for small tenants.
const MEMORY_BYTES_MAX: usize = 512 << 20;
const SMALL_TENANT_BYTES_MAX: usize = 64 << 10;
/// The estimated memory of a tenant and of a metric, without the texts.
const TENANT_BYTES: usize = 512;
const METRIC_BYTES: usize = 128;

/// The metadata of one tenant, by metric name.
#[derive(Debug, Default)]
struct Metrics {
    by_name: BTreeMap<Arc<str>, Arc<Metadata>>,
    /// The total size of the names, help texts and units.
    bytes: usize,
}

/// The latest metadata of each metric. Both the size per tenant and the total size are bounded.
#[derive(Debug)]
pub struct MetadataStore {
    metrics_per_tenant_max: usize,
    memory_bytes_max: usize,
    tenants: RwLock<Tenants>,
    claims: Claims,
}

#[derive(Debug, Default)]
struct Tenants {
    by_id: BTreeMap<TenantId, Metrics>,
    memory_bytes: usize,
}

impl Metrics {
    /// Stores a metric's metadata, unless that would exceed a limit. Returns whether it is stored.
    fn put(&mut self, name: String, metadata: Metadata, metrics_max: usize, memory_bytes_max: usize) -> bool {
        let longest = name.len().max(metadata.help.len()).max(metadata.unit.len());
        let old_bytes = self.by_name.get(name.as_str()).map(|old| bytes_of(&name, old));
        let count = self.by_name.len() + usize::from(old_bytes.is_none());
        let bytes = self.bytes - old_bytes.unwrap_or_default() + bytes_of(&name, &metadata);
        let fits = longest <= TEXT_BYTES_MAX
            && count <= metrics_max
            && bytes <= BYTES_PER_TENANT_MAX
            && estimated_bytes(count, bytes) <= memory_bytes_max;
        if fits {
            self.bytes = bytes;
            self.by_name.insert(Arc::from(name), Arc::new(metadata));
        }
        fits
    }

    fn memory_bytes(&self) -> usize {
        estimated_bytes(self.by_name.len(), self.bytes)
    }
}

impl Tenants {
    fn take(&mut self, tenant: &TenantId) -> Metrics {
        let metrics = self.by_id.remove(tenant).unwrap_or_default();
        self.memory_bytes -= metrics.memory_bytes();
        metrics
    }
}

fn estimated_bytes(metrics: usize, text_bytes: usize) -> usize {
    if metrics == 0 { 0 } else { TENANT_BYTES + metrics * METRIC_BYTES + text_bytes }
}

fn bytes_of(name: &str, metadata: &Metadata) -> usize {
    name.len() + metadata.help.len() + metadata.unit.len()
}

impl MetadataStore {
    /// Creates an empty store. A tenant's metrics beyond `metrics_per_tenant_max` are dropped.
    pub fn new(metrics_per_tenant_max: usize) -> Self {
        Self {
            metrics_per_tenant_max,
            memory_bytes_max: MEMORY_BYTES_MAX,
            tenants: RwLock::default(),
            claims: Claims::default(),
        }
    }

    pub(super) fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Stores metadata, replacing earlier metadata of the same metrics. Returns how many entries exceed a limit.
    pub fn put(&self, tenant: &TenantId, metadata: impl IntoIterator<Item = (String, Metadata)>) -> usize {
        let mut metadata = metadata.into_iter().peekable();
        if metadata.peek().is_none() {
            return 0;
        }
        let mut tenants = self.tenants.write();
        let mut metrics = tenants.take(tenant);
        let mut dropped = 0;
        let free = self.memory_bytes_max.saturating_sub(tenants.memory_bytes);
        let unreserved = free.saturating_sub(self.memory_bytes_max / 4);
        let room = unreserved.max(free.min(SMALL_TENANT_BYTES_MAX)).max(metrics.memory_bytes());
        for (name, metadata) in metadata {
            dropped += usize::from(!metrics.put(name, metadata, self.metrics_per_tenant_max, room));
        }
        if !metrics.by_name.is_empty() {
            tenants.memory_bytes += metrics.memory_bytes();
            tenants.by_id.insert(tenant.clone(), metrics);
        }
        dropped
    }

    /// Removes the metadata of a deleted tenant.
    pub fn remove(&self, tenant: &TenantId) {
        self.tenants.write().take(tenant);
        self.claims.remove(tenant);
    }

    pub fn get(&self, tenant: &TenantId, metric: &str) -> Option<Arc<Metadata>> {
        self.tenants.read().by_id.get(tenant)?.by_name.get(metric).cloned()
    }

    /// Returns the metadata of all metrics of a tenant, sorted by name.
    pub fn list(&self, tenant: &TenantId) -> Vec<(Arc<str>, Arc<Metadata>)> {
        let tenants = self.tenants.read();
        let Some(metrics) = tenants.by_id.get(tenant) else { return Vec::new() };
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
        let store = MetadataStore::new(2);
        let tenant = TenantId::anonymous();
        store.put(&tenant, [("b".into(), helped("old")), ("a".into(), helped("a")), ("c".into(), helped("no room"))]);
        store.put(&tenant, [("b".into(), helped("new")), ("a".into(), helped(&"x".repeat(TEXT_BYTES_MAX + 1)))]);
        let list: Vec<_> = store.list(&tenant).iter().map(|(name, m)| format!("{name} {}", m.help)).collect();
        assert_eq!(list, ["a a", "b new"]);
        assert_eq!(store.get(&tenant, "b").unwrap().help, "new");
        assert_eq!(store.list(&TenantId::new("other").unwrap()), []);
    }

    #[test]
    fn the_texts_of_a_tenant_are_bounded() {
        let store = MetadataStore::new(usize::MAX);
        let tenant = |i: usize| TenantId::new(&format!("t{i}")).unwrap();
        let long = "x".repeat(TEXT_BYTES_MAX);
        store.put(&tenant(0), (0..2_000).map(|i| (i.to_string(), helped(&long))));
        let kept = store.list(&tenant(0)).len();
        assert_eq!(kept, (BYTES_PER_TENANT_MAX - 4_000) / TEXT_BYTES_MAX);
        // Shrinking an entry frees up space.
        store.put(&tenant(0), [("0".into(), helped("short")), ("new".into(), helped("fits"))]);
        assert_eq!(store.list(&tenant(0)).len(), kept + 1);
    }

    #[test]
    fn a_large_tenant_leaves_room_for_thousands_of_small_ones() {
        let store = MetadataStore { memory_bytes_max: 8 << 20, ..MetadataStore::new(usize::MAX) };
        let large = TenantId::anonymous();
        let long = "x".repeat(TEXT_BYTES_MAX);
        let dropped = store.put(&large, (0..1_000).map(|i| (i.to_string(), helped(&long))));
        assert!(dropped > 0 && dropped + store.list(&large).len() == 1_000);
        let put_small = |i: usize| store.put(&TenantId::new(&format!("t{i}")).unwrap(), [("a".into(), helped("a"))]);
        let refused = (0..4_000).find(|i| put_small(*i) == 1).unwrap();
        assert!(refused > 3_000, "{refused}");
        store.remove(&large);
        assert_eq!(put_small(refused), 0);
    }
}
