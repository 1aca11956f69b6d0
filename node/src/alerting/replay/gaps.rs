//! Finds the times for which a tenant's raw samples may be missing, from its manifests and its retention.

use std::sync::Arc;

use pharos_memory::MemoryKind;
use pharos_model::causes::with_causes;
use pharos_model::{Matcher, TenantId, TimeRange, TimestampMs};
use pharos_rules::replay::{Gap, GapKind, Gaps, IncompleteSlots, Plan, ReplayError};
use pharos_storage::manifest::{FileEntry, Manifest};
use pharos_storage::retention::SeriesRetention;

use super::replay_error;
use crate::{App, IndexRequest};

/// If the tenant has a sample that is this recent, other nodes are not asked for a newer one.
const RECENT_MS: i64 = 5 * 60_000;

#[derive(Debug)]
pub(crate) struct StoredGaps {
    of_all_series: Vec<Gap>,
    retention: Arc<SeriesRetention>,
    /// No leader measures the age of samples from a later time. `None` if the tenant has no samples.
    newest_ms: Option<TimestampMs>,
}

impl StoredGaps {
    pub(crate) async fn read(app: &App, tenant: &TenantId) -> Result<Self, ReplayError> {
        let manifests = app.node.manifests(tenant).await;
        let manifests = manifests.map_err(|error| ReplayError::Unavailable(with_causes(&error)))?;
        let policy = app.node.retention().expected();
        let heads = heads_range(app, tenant).await?;

        let mut of_all_series: Vec<Gap> = manifests.iter().flat_map(|manifest| gaps_in(manifest)).collect();
        if policy.rule().bytes.is_some() {
            let range = complete_from(&manifests, heads).map(|from_ms| TimeRange::new(TimestampMs::MIN, from_ms - 1));
            of_all_series.extend(range.map(|range| Gap { kind: GapKind::BeyondSizeLimit, range }));
        }

        let in_files = manifests.iter().flat_map(|manifest| &manifest.files).map(|file| file.end_ms);
        let newest_ms = in_files.chain(heads.map(|heads| heads.end_ms)).max();
        let newest_ms = newest_ms.map(|newest_ms| newest_ms.min(app.clock.settled_ms()));
        Ok(Self { of_all_series, retention: policy.of_tenant(tenant), newest_ms })
    }

    /// Adds the gaps of an earlier reading, which an import may have filled since.
    pub(crate) fn including(mut self, earlier: &Self) -> Self {
        self.of_all_series.extend(&earlier.of_all_series);
        self.of_all_series.sort_by_key(|gap| (gap.kind, gap.range.start_ms, gap.range.end_ms));
        self.of_all_series.dedup();
        self
    }

    /// Returns the slots whose input is incomplete. `begun_ms` is the start of the whole replay.
    pub(crate) fn incomplete_slots(&self, plan: &Plan, begun_ms: TimestampMs) -> IncompleteSlots {
        // Expired samples stay until their file is deleted, but each partition does that at a time of its own.
        let expired_until =
            |matchers: &[Matcher]| Some(self.newest_ms?.saturating_sub(self.retention.shortest_for_ms(matchers)?));
        let gaps = Gaps { of_all_series: &self.of_all_series, expired_until: &expired_until };
        IncompleteSlots::from_inputs(plan, &gaps, begun_ms)
    }

    /// Returns the slots whose results a backfill must not store.
    pub(crate) fn skipped_slots(&self, plan: &Plan, begun_ms: TimestampMs) -> IncompleteSlots {
        self.incomplete_slots(plan, begun_ms).with_unreadable_outputs(plan, &self.of_all_series)
    }
}

fn gaps_in(manifest: &Manifest) -> Vec<Gap> {
    let lost = manifest.lost_in(TimeRange::ALL);
    let lost = lost.map(|lost| Gap { kind: GapKind::Lost, range: TimeRange::new(lost.min_ts, lost.max_ts) });

    let is_alone = |copy: &&FileEntry| !manifest.files.iter().any(|file| copy.is_copy_of(file));
    let downsampled = manifest.downsampled.iter().filter(is_alone).map(|copy| {
        // The first sample of an imported file stands for the window before it.
        let lead_ms = if copy.has_imported_windows() { copy.resolution_ms } else { 0 };
        Gap { kind: GapKind::Downsampled, range: TimeRange::new(copy.min_ts.saturating_sub(lead_ms), copy.max_ts) }
    });
    lost.chain(downsampled).collect()
}

/// Returns a time from which a size limit has deleted nothing, or `None` if no data file has ever been written. The
/// limit deletes the files that end first, in all partitions.
fn complete_from(manifests: &[Arc<Manifest>], heads: Option<TimeRange>) -> Option<TimestampMs> {
    let written = || manifests.iter().filter(|manifest| manifest.version > 0);
    let files = written().flat_map(|manifest| manifest.files.iter().chain(&manifest.downsampled));
    let Some(first_end_ms) = files.map(|file| file.end_ms).min() else {
        return written().next().and(heads).map(|heads| heads.start_ms);
    };

    let of_partition = |manifest: &Arc<Manifest>| {
        manifest.files.iter().chain(&manifest.downsampled).map(|file| file.start_ms).fold(first_end_ms, i64::min)
    };
    written().map(of_partition).max()
}

/// Returns the times of the tenant's samples in the heads. The range may end later than they do.
async fn heads_range(app: &App, tenant: &TenantId) -> Result<Option<TimeRange>, ReplayError> {
    let stores = app.node.local.stores.all();
    let extents = stores.iter().filter_map(|(_, store)| store.extent(tenant));
    let local = extents.filter_map(|extent| between(extent.min_ts, extent.max_ts)).reduce(TimeRange::union);
    if app.node.local.partitions().all(|partition| stores.iter().any(|(own, _)| *own == partition)) {
        return Ok(local);
    }

    // The statistics of large heads are expensive, and the present is close enough for a tenant that is active.
    let now_ms = app.clock.now_ms();
    if let Some(local) = local.filter(|local| local.end_ms >= now_ms - RECENT_MS) {
        return Ok(Some(TimeRange::new(local.start_ms, local.end_ms.max(now_ms))));
    }

    let request = IndexRequest {
        tenant: tenant.clone(),
        matcher_sets: Vec::new(),
        range: TimeRange::ALL,
        limit: 1,
        memory: Arc::new(app.memory.account(MemoryKind::Metadata)),
        outage: None,
    };
    let stats = app.node.head_stats(request).await.map_err(replay_error)?;
    Ok(between(stats.min_ts, stats.max_ts))
}

/// A head whose samples are all sealed still knows its newest timestamp.
fn between(min_ts: Option<TimestampMs>, max_ts: Option<TimestampMs>) -> Option<TimeRange> {
    max_ts.map(|max_ts| TimeRange::new(min_ts.unwrap_or(max_ts), max_ts))
}
