//! Tracks the permanently rejected samples of a request: their number by reason, and the error text for the sender.

use std::collections::BTreeMap;

use pharos_append::RejectReason;
use pharos_model::Sample;

use super::labels::{self, SeriesError};
use crate::wire::WireError;

/// The permanently rejected samples of a request.
#[derive(Debug, Default)]
pub struct Rejections {
    /// The reason for the first rejection, which goes into the response.
    pub first: Option<String>,
    /// Whether series with invalid labels are skipped without failing the request, as in remote write 1.0.
    pub tolerates_invalid_labels: bool,
    /// The error of the first series that was skipped for invalid labels.
    pub left_out: Option<String>,
    pub samples: usize,
    /// The number of rejected samples that are histograms, excluding those that were rejected as invalid histograms.
    pub histograms: usize,
    /// The number of rejected samples by the `reason` label used in metrics.
    pub by_reason: BTreeMap<&'static str, usize>,
}

/// Reasons in addition to those of [`RejectReason::reason`].
pub(crate) const INVALID_LABELS: &str = "invalid_labels";
pub(crate) const LABEL_LIMIT: &str = "label_limit";
pub(crate) const HA_CLUSTER: &str = "ha_cluster";
pub(crate) const HISTOGRAM: &str = "histogram";
/// The reason for a series without samples. Its count is always 0.
pub(crate) const NO_SAMPLES: &str = "no_samples";

impl Rejections {
    pub(crate) fn add(&mut self, reason: &'static str, samples: usize, text: impl FnOnce() -> String) {
        self.samples += samples;
        *self.by_reason.entry(reason).or_default() += samples;
        self.first.get_or_insert_with(text);
    }

    /// Adds the samples of a series whose labels are rejected.
    pub(crate) fn add_series(&mut self, error: &SeriesError, samples: usize) {
        if self.tolerates_invalid_labels && !matches!(error, SeriesError::Limit(_)) {
            self.samples += samples;
            *self.by_reason.entry(INVALID_LABELS).or_default() += samples;
            self.left_out.get_or_insert_with(|| error.to_string());
        } else {
            self.add(INVALID_LABELS, samples, || error.to_string());
        }
    }

    /// Adds one rejected sample. `label_fields` is called only for the first rejection, because it rereads the series,
    /// which may be as large as the whole request.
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

    /// Like [`Self::add_one`], for a sample that a wider out-of-order window might have admitted.
    pub(crate) fn add_from_store(
        &mut self,
        rejection: RejectReason,
        sample: Sample,
        tenant_window_ms: Option<i64>,
        label_fields: impl FnOnce() -> Result<Vec<u8>, WireError>,
    ) -> Result<(), WireError> {
        let names_window =
            self.first.is_none() && matches!(rejection, RejectReason::TooOld | RejectReason::OutOfBounds);
        self.add_one(rejection, sample, label_fields)?;
        if let Some(text) = self.first.as_mut().filter(|_| names_window) {
            match tenant_window_ms.map(pharos_model::duration::format_ms) {
                Some(window) => {
                    *text += &format!(", outside out_of_order_time_window of limits.yml, which is {window}")
                }
                None => text.push_str(", outside storage.tsdb.out_of_order_time_window"),
            }
        }
        Ok(())
    }

    /// Returns the number of samples rejected for `reason`.
    pub(crate) fn count(&self, reason: &str) -> usize {
        self.by_reason.get(reason).copied().unwrap_or_default()
    }
}

fn describe(rejection: RejectReason, fields: &[u8], sample: Sample) -> String {
    format!("{rejection}: series {}, timestamp {}", labels::series_name(fields), sample.ts)
}
