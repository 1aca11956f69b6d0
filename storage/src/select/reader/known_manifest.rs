//! Lets a query look up its manifests once, before it reads any head.
//!
//! In a cluster, each lookup is a linearizable read and costs a round trip. A manifest that was looked up before a head
//! is read may lack samples that the head has dropped meanwhile. It is therefore used only while the partition has
//! applied no command that removes samples.

use std::sync::Arc;

use pharos_model::TenantId;

use super::PartitionReader;
use crate::manifest::{Catalog, Freshness, Manifest};
use crate::read::ReadError;

/// The result of an earlier lookup.
#[derive(Debug)]
pub(super) struct KnownManifest {
    manifest: Arc<Manifest>,
    /// The value of [`crate::partition::Partition::removals`] before the lookup.
    removals: u64,
}

impl PartitionReader {
    /// Looks up the tenant's current manifests, and returns readers that reuse them. Those readers may miss changes to
    /// data files that are made after this call starts, so they should live only as long as a query.
    pub async fn with_current_manifests(readers: Vec<Self>, tenant: &TenantId) -> Result<Vec<Self>, ReadError> {
        let removals: Vec<u64> = readers.iter().map(|reader| reader.partition.removals()).collect();
        let manifests = Self::look_up_manifests(&readers, tenant).await?;
        let known =
            manifests.into_iter().zip(removals).map(|(manifest, removals)| KnownManifest { manifest, removals });
        Ok(readers
            .into_iter()
            .zip(known)
            .map(|(reader, known)| Self { known: Some(Arc::new(known)), ..reader })
            .collect())
    }

    /// Returns manifests that hold everything which the heads had dropped before this call.
    pub(super) async fn manifests(readers: &[Self], tenant: &TenantId) -> Result<Vec<Arc<Manifest>>, ReadError> {
        match readers.iter().map(|reader| reader.known_manifest(tenant).cloned()).collect() {
            Some(manifests) => Ok(manifests),
            None => Self::look_up_manifests(readers, tenant).await,
        }
    }

    /// Returns the manifest of the earlier lookup, if it may still be used.
    pub(super) fn known_manifest(&self, tenant: &TenantId) -> Option<&Arc<Manifest>> {
        let KnownManifest { manifest, removals } = self.known.as_deref()?;
        // Once the catalog has loaded another version, it has reported the changes to the results cache. Results of the
        // earlier version would then never be invalidated.
        let is_cached = self.catalog.known(tenant).map_or(0, |cached| cached.version) == manifest.version;
        (manifest.tenant == tenant.as_str() && *removals == self.partition.removals() && is_cached).then_some(manifest)
    }

    async fn look_up_manifests(readers: &[Self], tenant: &TenantId) -> Result<Vec<Arc<Manifest>>, ReadError> {
        let catalogs: Vec<_> = readers.iter().map(|reader| &reader.catalog).collect();
        let freshness = readers.first().map_or(Freshness::Current, |reader| reader.freshness);
        Ok(Catalog::manifests_of(&catalogs, tenant, freshness).await?)
    }
}
