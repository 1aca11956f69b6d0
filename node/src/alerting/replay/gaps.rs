//! Finds the times for which a tenant's raw samples may be missing, from its manifests, its retention and the outages.

use std::sync::Arc;

use pharos_memory::MemoryKind;
use pharos_model::causes::with_causes;
use pharos_model::selector::names_of;
use pharos_model::{Matcher, TenantId, TimeRange, TimestampMs};
use pharos_rules::replay::{
    Gap, GapKind, Gaps, History, IncompleteSlots, OutageHoles, Plan, ReplayError, selects_metric,
};
use pharos_storage::manifest::Manifest;
use pharos_storage::retention::{ExpiryWatermarks, PastDeletions, SeriesRetention};

use super::{outages, replay_error};
use crate::{App, IndexRequest};

/// If the tenant has a sample that is this recent, other nodes are not asked for a newer one.
const RECENT_MS: i64 = 5 * 60_000;

#[derive(Debug)]
pub(crate) struct StoredGaps {
    of_all_series: Vec<Gap>,
    /// The periods that earlier backfills have left empty, by metric.
    skipped: Vec<(String, TimeRange)>,
    expired: ExpiryWatermarks,
    deleted: PastDeletions,
    holes: OutageHoles,
    /// The time up to which an earlier release may have removed any sample.
    unrecorded_until_ms: Option<TimestampMs>,
    retention: Arc<SeriesRetention>,
    /// From the tenant's oldest sample to the latest time from which a leader may measure the age of samples. `None` if
    /// the tenant has no samples.
    stored: Option<TimeRange>,
}

impl StoredGaps {
    pub(crate) async fn read(app: &App, tenant: &TenantId) -> Result<Self, ReplayError> {
        let manifests = app.node.manifests(tenant).await;
        let manifests = manifests.map_err(|error| ReplayError::Unavailable(with_causes(&error)))?;
        let policy = app.node.retention().expected();
        let heads = heads_range(app, tenant).await?;

        let mut of_all_series: Vec<Gap> = manifests.iter().flat_map(|manifest| gaps_in(manifest)).collect();
        let now_ms = app.clock.now_ms();
        let unrecorded_until_ms = manifests.iter().filter_map(|manifest| manifest.unrecorded_until_ms(now_ms)).max();
        if unrecorded_until_ms.is_some() {
            let range = complete_from(&manifests, heads).map(|from_ms| TimeRange::new(TimestampMs::MIN, from_ms - 1));
            of_all_series.extend(range.map(|range| Gap { kind: GapKind::BeforeRecords, range }));
        }

        let files = manifests.iter().flat_map(|manifest| manifest.all_files());
        let stored = files.map(|file| TimeRange::new(file.min_ts, file.end_ms)).chain(heads).reduce(TimeRange::union);
        Ok(Self {
            of_all_series,
            skipped: Vec::new(),
            expired: ExpiryWatermarks::from_manifests(manifests.iter().map(|manifest| &**manifest)),
            deleted: PastDeletions::from_manifests(manifests.iter().map(|manifest| &**manifest)),
            holes: OutageHoles::default(),
            unrecorded_until_ms,
            retention: policy.of_tenant(tenant),
            stored: stored.map(|stored| TimeRange::new(stored.start_ms, stored.end_ms.min(app.clock.settled_ms()))),
        })
    }

    /// Adds the gaps of an earlier reading, which an import may have filled since.
    pub(crate) fn including(mut self, earlier: &Self) -> Self {
        self.of_all_series.extend(&earlier.of_all_series);
        self.of_all_series.sort_by_key(|gap| (gap.kind, gap.range.start_ms, gap.range.end_ms));
        self.of_all_series.dedup();
        self.skipped.extend_from_slice(&earlier.skipped);
        self.holes.clone_from(&earlier.holes);
        self
    }

    /// Assumes that an earlier release has removed all that it could have, and not only the oldest data files.
    pub(crate) fn suspect_unrecorded(&mut self) {
        let range = self.unrecorded_until_ms.map(|until_ms| TimeRange::new(TimestampMs::MIN, until_ms));
        self.of_all_series.extend(range.map(|range| Gap { kind: GapKind::BeforeRecords, range }));
    }

    pub(crate) fn ignore_unrecorded(&mut self) {
        self.of_all_series.retain(|gap| gap.kind != GapKind::BeforeRecords);
    }

    /// Assumes that what has expired earlier is stored again. The retention in effect still counts.
    pub(crate) fn ignore_past_expiry(&mut self) {
        self.ignore_unrecorded();
        self.expired = ExpiryWatermarks::default();
    }

    pub(crate) fn ignore_deletions(&mut self) {
        self.deleted = PastDeletions::default();
    }

    /// Adds the outages that have left holes in the input of a plan.
    pub(crate) async fn add_outages(
        &mut self,
        app: &App,
        plan: &Plan,
        history: &dyn History,
    ) -> Result<(), ReplayError> {
        self.holes = OutageHoles::find(plan, &outages::known(app), history).await?;
        Ok(())
    }

    pub(crate) fn add_skipped(&mut self, metric: &str, periods: &[TimeRange]) {
        self.skipped.extend(periods.iter().map(|period| (metric.to_owned(), *period)));
    }

    /// Returns the slots whose input is incomplete. `begun_ms` is the start of the whole replay.
    pub(crate) fn incomplete_slots(&self, plan: &Plan, begun_ms: TimestampMs) -> IncompleteSlots {
        let of_selector = |matchers: &[Matcher]| {
            let mut gaps = self.of_selector(matchers);
            gaps.extend(self.not_computed_again(matchers, plan, begun_ms));
            gaps
        };
        let gaps = Gaps { of_all_series: &self.of_all_series, of_selector: &of_selector };
        IncompleteSlots::from_inputs(plan, &gaps, begun_ms)
    }

    fn of_selector(&self, matchers: &[Matcher]) -> Vec<Gap> {
        let until_ms = self.expired.until_ms(matchers).max(self.past_retention_until(matchers));
        let expired = until_ms.map(|ms| Gap { kind: GapKind::Expired, range: TimeRange::new(TimestampMs::MIN, ms) });
        let skipped = self.skipped.iter().filter(|(metric, _)| selects_metric(matchers, metric));
        skipped.map(|(_, range)| Gap { kind: GapKind::Skipped, range: *range }).chain(expired).collect()
    }

    /// Returns the deletions and the holes of a selector, without the times for which the replay computes its metric.
    fn not_computed_again(&self, matchers: &[Matcher], plan: &Plan, begun_ms: TimestampMs) -> Vec<Gap> {
        let deleted = self.deleted.of_selector(matchers).into_iter().map(|range| Gap { kind: GapKind::Deleted, range });
        let mut gaps: Vec<Gap> = deleted.chain(self.holes.of_selector(matchers).iter().copied()).collect();

        if !gaps.is_empty()
            && let Some([name]) = names_of(matchers)
            && let Some(until_ms) = plan.reads_stored_until(name)
        {
            // A job that has resumed has already stored the results before its plan.
            let until_ms = until_ms - (plan.range.start_ms - begun_ms);
            gaps.iter_mut().for_each(|gap| gap.range.end_ms = gap.range.end_ms.min(until_ms));
            gaps.retain(|gap| !gap.range.is_empty());
        }
        gaps
    }

    /// Returns the time up to which a selector's samples may be deleted at any moment, if the tenant has any that old.
    /// That also covers what an earlier release has deleted by this retention, without recording it.
    fn past_retention_until(&self, matchers: &[Matcher]) -> Option<TimestampMs> {
        let stored = self.stored?;
        let until_ms = stored.end_ms.saturating_sub(self.retention.shortest_for_ms(matchers)?);
        (stored.start_ms <= until_ms).then_some(until_ms)
    }

    /// Returns the slots whose results a backfill must not store.
    pub(crate) fn skipped_slots(&self, plan: &Plan, begun_ms: TimestampMs) -> IncompleteSlots {
        self.incomplete_slots(plan, begun_ms).with_unreadable_outputs(plan, &self.of_all_series)
    }
}

fn gaps_in(manifest: &Manifest) -> Vec<Gap> {
    let lost = manifest.lost_in(TimeRange::ALL);
    let lost = lost.map(|lost| Gap { kind: GapKind::Lost, range: TimeRange::new(lost.min_ts, lost.max_ts) });

    let downsampled = manifest.without_raw_files().map(|copy| {
        // The first sample of an imported file stands for the window before it.
        let lead_ms = if copy.has_imported_windows() { copy.resolution_ms } else { 0 };
        Gap { kind: GapKind::Downsampled, range: TimeRange::new(copy.min_ts.saturating_sub(lead_ms), copy.max_ts) }
    });
    lost.chain(downsampled).collect()
}

/// Returns a time from which no whole file has expired, or `None` if no data file has ever been written. The
/// retention deletes the files that end first, in all partitions. Only manifests that lack records of expiry need this.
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
