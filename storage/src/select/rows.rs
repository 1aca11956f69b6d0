//! Chooses the file that each row of a selection is read from.
//!
//! A row comes from a [downsampled](crate::downsample) file if that can serve the request, and otherwise from its raw
//! file. Both files have the same series in the same rows.

use pharos_model::TimestampMs;

use super::files::{OpenedFiles, SelectedFile};
use crate::read::{Aggregate, CancelCheck, Downsampling, ReadError, SelectRequest};

/// Returns the matching rows of each file, or `None` if raw files are needed but not open. `head_min_ts` is the oldest
/// timestamp of the head, if the head has matching series.
pub(super) fn rows_of(
    opened: &OpenedFiles,
    head_min_ts: Option<TimestampMs>,
    request: &SelectRequest,
    caller: &CancelCheck,
) -> Result<Option<Vec<Vec<u32>>>, ReadError> {
    let Downsampling { aggregate, for_estimates, .. } = request.downsampling.unwrap_or_default();
    // Samples that are also in the head must be deduplicated, which is impossible for aggregated samples.
    let serves = |copy: &SelectedFile, row: u32| {
        head_min_ts.is_none_or(|min_ts| copy.file.index().max_ts < min_ts) && has(copy, row, aggregate)
    };

    let mut all = Vec::with_capacity(opened.files.len());
    for (at, selected) in opened.files.iter().enumerate() {
        let mut rows = selected.file.index().select_for(&request.matchers, request.range, caller)?;
        let matching = rows.len();
        if let Some(copy) = opened.copy_of(at) {
            rows.retain(|row| !serves(copy, *row));
        } else if selected.has_original {
            rows.retain(|row| serves(selected, *row));
            if rows.len() < matching && !opened.with_originals {
                return Ok(None);
            }
        } else if selected.is_copy() && aggregate == Aggregate::Sum && !for_estimates {
            // Skip rows without sums. For the other aggregates, the last sample is better than nothing.
            rows.retain(|row| has(selected, *row, aggregate));
        }
        all.push(rows);
    }

    Ok(Some(all))
}

fn has(copy: &SelectedFile, row: u32, aggregate: Aggregate) -> bool {
    let layout = copy.file.index().row_layout(row);
    match aggregate {
        Aggregate::Last | Aggregate::Min | Aggregate::Max => true,
        // Downsampled files have no sums of histograms.
        Aggregate::Sum => !layout.histograms,
        Aggregate::Ends { tail_secs } => layout.tail_secs >= Some(tail_secs),
    }
}
