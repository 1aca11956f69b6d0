//! Finds the newest sample of each tenant across partitions, from which retention and the sealing of quiet heads
//! measure age.

use std::collections::HashMap;

use parking_lot::Mutex;
use pharos_model::{Clock, TenantId, TimestampMs};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::manifest::Catalog;
use pharos_storage::retention::tenant_newest_ms;

/// The newest samples that one pass over the partitions has looked up. A value that is out of date only delays
/// retention and sealing.
#[derive(Debug, Default)]
pub(super) struct NewestSamples(Mutex<HashMap<TenantId, Option<TimestampMs>>>);

impl NewestSamples {
    /// Returns the timestamp of the tenant's newest sample in the heads on this node and in the data files of all
    /// partitions.
    pub(super) async fn of(
        &self,
        tenant: &TenantId,
        local: &LocalPartitions,
        clock: &dyn Clock,
    ) -> Option<TimestampMs> {
        let known = self.0.lock().get(tenant).copied();
        if let Some(known) = known {
            return known;
        }
        let catalogs = local.all_catalogs();
        // An unreadable manifest is reported where its partition is sealed. Until it is repaired, only the heads count.
        let manifests = Catalog::current_of(&catalogs, tenant).await.unwrap_or_default();
        let in_heads = local.stores.all().into_iter().filter_map(|(_, store)| store.extent(tenant)?.max_ts);
        let newest_ms = tenant_newest_ms(in_heads, &manifests, clock.settled_ms());
        self.0.lock().insert(tenant.clone(), newest_ms);
        newest_ms
    }
}
