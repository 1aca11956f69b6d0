//! Makes the stored samples of a slice equal its results, or counts what that would change.
//!
//! Invariant: no sample is removed in order to be written again, so the work can stop at any point.

use std::collections::BTreeMap;
use std::mem::take;

use pharos_cluster::meta::{BackfillMode, BackfillProgress};
use pharos_maintenance::replacement::ReplaceFailure;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, TimestampMs};
use pharos_rules::replay::{ChangeCounts, ChangedSeries, Corrector, KeptReason, PlannedRule, ReplayError, Slice};
use pharos_storage::record::{NewValue, ReplacedSeries};

use super::pass::{Pass, StoredSlice};
use super::{changes, write};
use crate::alerting::replay::StoredGaps;

/// Changes are collected up to this size, because each replacement costs a data file in each partition.
const BATCH_BYTES_MAX: usize = 8 << 20;

pub(super) async fn store_slice(
    pass: &Pass<'_>,
    slice: &Slice,
    gaps: &mut StoredGaps,
    progress: &mut BackfillProgress,
) -> Result<StoredSlice, ReplayError> {
    let skipped_slots = pass.skipped_slots(gaps).await?;
    let mut batch = Batch::default();
    let mut samples = 0;
    let mut warning = None;
    let mut has_changed_input = false;

    for output in &slice.outputs {
        let mut corrector = Corrector::new(pass.plan, output, &slice.outputs, &skipped_slots);
        let planned = corrector.rule();
        while let Some(correction) = skip_in_repair(pass, planned, progress, corrector.next_part(pass.history).await)? {
            if let Some(kept) = &correction.kept {
                let text = changes::describe_kept(kept);
                if pass.job.is_repair() && matches!(kept.reason, KeptReason::Contested | KeptReason::Unconfirmed) {
                    changes::note_unrepaired(&mut progress.unrepaired, planned, &text);
                }
                warning.get_or_insert(text);
            }
            changes::count(&mut progress.changes, planned, &correction);
            if pass.job.mode == BackfillMode::Preview {
                changes::name_removed(&mut progress.removed_series, &correction);
                continue;
            }

            has_changed_input |= planned.is_read() && correction.counts != ChangeCounts::default();
            let added = correction.added.iter().flat_map(|series| series.labelled_samples());
            let stored = write::store(pass.app.node.router(), pass.tenant, added).await;
            samples += skip_in_repair(pass, planned, progress, stored)?;
            for series in correction.changed {
                batch.add(series);
                if batch.bytes >= BATCH_BYTES_MAX {
                    samples += take(&mut batch).apply(pass).await?;
                }
            }
        }
    }

    samples += batch.apply(pass).await?;
    Ok(StoredSlice { samples, skipped_slots, warning, remark: None, has_changed_input })
}

/// Lets a repair go on after a lasting failure of one rule, as if that step had found nothing to do.
fn skip_in_repair<T: Default>(
    pass: &Pass<'_>,
    planned: &PlannedRule,
    progress: &mut BackfillProgress,
    result: Result<T, ReplayError>,
) -> Result<T, ReplayError> {
    match result {
        Err(ReplayError::Failed(reason)) if pass.job.is_repair() => {
            changes::note_unrepaired(&mut progress.unrepaired, planned, &reason);
            Ok(T::default())
        }
        result => result,
    }
}

/// Changes of stored samples that have not been applied yet.
#[derive(Default)]
struct Batch {
    series: BTreeMap<LabelSet, BTreeMap<TimestampMs, NewValue>>,
    bytes: usize,
}

impl Batch {
    fn add(&mut self, ChangedSeries { labels, samples }: ChangedSeries) {
        self.bytes += labels.as_bytes().len();
        let values = self.series.entry(labels).or_default();
        // A live rule also skips a histogram that cannot be stored, such as one with negative buckets.
        for (ts, value) in samples.into_iter().filter_map(|(ts, point)| Some((ts, new_value(point)?))) {
            self.bytes += size_of::<(TimestampMs, NewValue)>() + value.encoded_bytes_max();
            values.insert(ts, value);
        }
    }

    /// Returns the number of samples that have a new value.
    async fn apply(self, pass: &Pass<'_>) -> Result<u64, ReplayError> {
        if self.series.is_empty() {
            return Ok(0);
        }

        let written = self.series.values().flat_map(BTreeMap::values).filter(|it| **it != NewValue::Removed).count();
        let series = self.series.into_iter();
        let series = series.map(|(labels, values)| ReplacedSeries { labels, samples: values.into_iter().collect() });
        match pass.app.node.admin().replace_samples(pass.tenant, series.collect()).await {
            Ok(()) => Ok(written as u64),
            Err(ReplaceFailure::Unavailable(reason)) => Err(ReplayError::Unavailable(reason)),
            Err(ReplaceFailure::Refused(reason)) => Err(ReplayError::Failed(reason)),
        }
    }
}

fn new_value(point: Option<Point>) -> Option<NewValue> {
    match point {
        None => Some(NewValue::Removed),
        Some(Point::Float(value)) => Some(NewValue::Float(value.to_bits())),
        Some(Point::Histogram(histogram)) => PackedHistogram::try_from(&*histogram).ok().map(NewValue::Histogram),
    }
}
