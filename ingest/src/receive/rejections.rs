//! The samples of a request that can never be stored: how many for which reason, and the text for the sender.

use std::collections::BTreeMap;

use pharos_append::RejectReason;
use pharos_model::Sample;

use super::labels::{self, SeriesError};
use crate::wire::WireError;

/// Samples that can never be stored.
#[derive(Debug, Default)]
pub struct Rejections {
    /// Why the first of them was refused, for the answer.
    pub first: Option<String>,
    /// Series with invalid labels are no reason to refuse a request: version 1.0 only leaves them out.
    pub tolerates_invalid_labels: bool,
    /// What is wrong with the first series that was left out for that.
    pub left_out: Option<String>,
    pub samples: usize,
    /// Those of them that are histograms, but for those that are none.
    pub histograms: usize,
    /// Samples by the reason that metrics give.
    pub by_reason: BTreeMap<&'static str, usize>,
}

/// Reasons beside those of [`RejectReason::reason`].
pub(crate) const INVALID_LABELS: &str = "invalid_labels";
pub(crate) const HISTOGRAM: &str = "histogram";
/// Of series that have none: counts no samples.
pub(crate) const NO_SAMPLES: &str = "no_samples";

impl Rejections {
    pub(crate) fn add(&mut self, reason: &'static str, samples: usize, text: impl FnOnce() -> String) {
        self.samples += samples;
        *self.by_reason.entry(reason).or_default() += samples;
        self.first.get_or_insert_with(text);
    }

    /// Adds the samples of a series whose labels are refused.
    pub(crate) fn add_series(&mut self, error: &SeriesError, samples: usize) {
        if self.tolerates_invalid_labels && !matches!(error, SeriesError::Limit(_)) {
            self.samples += samples;
            *self.by_reason.entry(INVALID_LABELS).or_default() += samples;
            self.left_out.get_or_insert_with(|| error.to_string());
        } else {
            self.add(INVALID_LABELS, samples, || error.to_string());
        }
    }

    /// Adds one sample. Its series is looked up for the first text alone: that reads the series, which may be the whole request.
    pub(crate) fn add_one(
        &mut self,
        rejection: RejectReason,
        sample: Sample,
        label_fields: impl FnOnce() -> Result<Vec<u8>, WireError>,
    ) -> Result<(), WireError> {
        let fields = if self.first.is_none() { label_fields()? } else { Vec::new() };
        self.add(rejection.reason(), 1, || describe(rejection, &fields, sample));
        Ok(())
    }

    /// Samples refused for this reason.
    pub(crate) fn count(&self, reason: &str) -> usize {
        self.by_reason.get(reason).copied().unwrap_or_default()
    }
}

fn describe(rejection: RejectReason, fields: &[u8], sample: Sample) -> String {
    format!("{rejection}: series {}, timestamp {}", labels::series_name(fields), sample.ts)
}
