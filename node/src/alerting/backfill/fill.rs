//! Stores the results of a slice that are missing, and keeps every stored sample.

use pharos_model::time::rfc3339;
use pharos_model::{LabelSet, TimeRange, TimestampMs};
use pharos_rules::replay::{Comparison, ReplayError, Slice, Unrecorded};

use super::pass::{Pass, StoredSlice};
use super::write;
use crate::alerting::replay::StoredGaps;

pub(super) const RECORDED_WARNING: &str = "warning: periods that were already recorded at other timestamps were left as \
                                           they are; to replace them, delete their samples and repeat the backfill";
pub(super) const DISPLACED_WARNING: &str = "warning: where a live rule had written a staleness marker, the sample is \
                                            stored 1 ms later, so a query at exactly the time of the marker does not \
                                            return it";

/// `range` has the slots of the slice.
pub(super) async fn store_slice(
    pass: &Pass<'_>,
    slice: &Slice,
    range: TimeRange,
    gaps: &mut StoredGaps,
) -> Result<StoredSlice, ReplayError> {
    let Pass { app, tenant, plan, history, .. } = *pass;
    let mut warning = warning_of(&Comparison::of_surplus(plan, range, &slice.outputs, history).await?);

    let mut unrecorded = Vec::new();
    for output in slice.outputs.iter().filter(|output| !output.series.is_empty()) {
        unrecorded.push(Unrecorded::from_output(plan, output, history).await?);
    }
    let mut remark = unrecorded.iter().any(Unrecorded::has_left_out).then_some(RECORDED_WARNING);

    let skipped_slots = pass.skipped_slots(gaps).await?;
    unrecorded.iter_mut().for_each(|part| part.skip(plan, &skipped_slots));
    let results = unrecorded.iter().flat_map(|part| part.samples());
    let mut samples = write::store(app.node.router(), tenant, results).await?;

    for written in &unrecorded {
        let comparison = Comparison::new(plan, written, history).await?;
        let displaced = comparison.displaced.iter().flat_map(|series| series.labelled_samples());
        samples += write::store(app.node.router(), tenant, displaced).await?;
        remark = remark.or((!comparison.displaced.is_empty()).then_some(DISPLACED_WARNING));
        warning = warning.or_else(|| warning_of(&comparison));
    }
    Ok(StoredSlice { samples, skipped_slots, warning, remark, has_changed_input: false })
}

fn warning_of(comparison: &Comparison) -> Option<String> {
    let conflict = comparison.conflict.as_ref().map(|(labels, ts)| conflict_warning(labels, *ts));
    conflict.or_else(|| comparison.unreadable.as_ref().map(|(ts, error)| unreadable_warning(*ts, error)))
}

fn conflict_warning(labels: &LabelSet, ts: TimestampMs) -> String {
    format!(
        "stored samples that the rules do not return or that have other values were kept; to replace them, repeat the \
         backfill with --replace. One is at {} in {labels}",
        rfc3339(ts)
    )
}

fn unreadable_warning(ts: TimestampMs, error: &ReplayError) -> String {
    format!("samples that were already stored may differ or leave gaps, and cannot be read at {}: {error}", rfc3339(ts))
}
