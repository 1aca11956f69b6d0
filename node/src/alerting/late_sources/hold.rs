//! Tells rules which sources they lack.

use pharos_ingest::ha::Sources;
use pharos_model::{TenantId, TimestampMs};
use pharos_rules::late_sources::LateSources;

use crate::Node;

/// The alerts of a sender that is dead must end, however late its samples may still arrive.
const HOLD_MAX_MS: i64 = 3_600_000;

impl Node {
    /// Returns the sources that a query at `read_ms` may lack, or `None` if the tenant has no `source_label`.
    pub(crate) async fn late_sources(&self, tenant: &TenantId, read_ms: TimestampMs) -> Option<LateSources> {
        let settings = self.limits().source_settings(tenant)?;
        let sources = self.sources().recent(tenant, &settings).await;

        let now_ms = self.clock().now_ms();
        let missing_from = |sources: &Sources| {
            sources.lacking(now_ms, read_ms).map(|(name, from_ms)| (name.to_owned(), from_ms)).collect()
        };
        Some(LateSources {
            label: settings.label,
            missing_from: sources.as_deref().map(missing_from),
            holds_from_ms: now_ms.saturating_sub(self.router().window_ms_of(tenant).min(HOLD_MAX_MS)),
            progress_ms: sources.and_then(|sources| sources.by_name.values().map(|source| source.progress_ms).max()),
        })
    }
}
