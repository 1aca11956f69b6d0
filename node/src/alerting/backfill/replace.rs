//! Makes the stored samples of a slice equal its results, or counts what that would change.
//!
//! Invariant: no sample is removed in order to be written again, so the work can stop at any point.

use std::collections::BTreeMap;
use std::mem::take;

use pharos_cluster::meta::{BackfillMode, RuleChanges};
use pharos_maintenance::replacement::ReplaceFailure;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::time::rfc3339;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, TimestampMs};
use pharos_rules::replay::{
    ChangeCounts, ChangedSeries, Correction, Corrector, Difference, PlannedRule, ReplayError, Slice,
};
use pharos_storage::record::{NewValue, ReplacedSeries};

use super::pass::{Pass, StoredSlice};
use super::write;
use crate::alerting::replay::StoredGaps;

/// Maximum number of rules whose changes are listed by name. Those of the others are added up.
const NAMED_RULES_MAX: usize = 100;
/// Changes are collected up to this size, because each replacement costs a data file in each partition.
const BATCH_BYTES_MAX: usize = 8 << 20;
const NAME_CHARS_MAX: usize = 200;
const EXAMPLE_CHARS_MAX: usize = 300;

pub(super) async fn store_slice(
    pass: &Pass<'_>,
    slice: &Slice,
    gaps: &mut StoredGaps,
    changes: &mut Vec<RuleChanges>,
) -> Result<StoredSlice, ReplayError> {
    let skipped_slots = pass.skipped_slots(gaps).await?;
    let mut batch = Batch::default();
    let mut samples = 0;
    let mut warning = None;
    let mut has_changed_input = false;

    for output in &slice.outputs {
        let mut corrector = Corrector::new(pass.plan, output, &slice.outputs, &skipped_slots);
        while let Some(correction) = corrector.next_part(pass.history).await? {
            warning = warning.or_else(|| correction.kept.as_ref().map(kept_warning));
            count(changes, corrector.rule(), &correction);
            if pass.job.mode == BackfillMode::Preview {
                continue;
            }

            has_changed_input |= corrector.rule().is_read() && correction.counts != ChangeCounts::default();
            let added = correction.added.iter().flat_map(|series| series.labelled_samples());
            samples += write::store(pass.app.node.router(), pass.tenant, added).await?;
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

/// Adds a correction to the bounded list of a job's changes.
fn count(list: &mut Vec<RuleChanges>, planned: &PlannedRule, correction: &Correction) {
    if correction.counts == ChangeCounts::default() {
        return;
    }

    let mut rule = shortened(planned.rule().name(), NAME_CHARS_MAX);
    let mut file = shortened(&planned.group.file, NAME_CHARS_MAX);
    if list.len() >= NAMED_RULES_MAX && list.iter().all(|known| known.rule != rule || known.file != file) {
        rule.clear();
        file.clear();
    }
    let at = list.iter().position(|known| known.rule == rule && known.file == file).unwrap_or(list.len());
    if at == list.len() {
        list.push(RuleChanges { rule, file, ..RuleChanges::default() });
    }

    let changes = &mut list[at];
    changes.added += correction.counts.added;
    changes.replaced += correction.counts.replaced;
    changes.removed += correction.counts.removed;
    if let Some(difference) = correction.example.as_ref().filter(|_| changes.example.is_empty()) {
        changes.example = shortened(&describe(difference), EXAMPLE_CHARS_MAX);
    }
}

fn describe(Difference { labels, ts, stored, computed }: &Difference) -> String {
    let text = |point: &Point| match point {
        Point::Float(value) => format!("{value:?}"),
        Point::Histogram(histogram) => format!("a histogram with the count {:?}", histogram.count),
    };
    let computed = computed.as_ref().map_or_else(|| "nothing".to_owned(), text);
    format!("{} becomes {computed} at {} in {labels}", text(stored), rfc3339(*ts))
}

fn kept_warning((labels, ts): &(LabelSet, TimestampMs)) -> String {
    format!(
        "stored samples that the rules do not return were kept, because their series also have samples at other \
         timestamps. One is at {} in {labels}",
        rfc3339(*ts)
    )
}

fn shortened(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}
