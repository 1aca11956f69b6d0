//! Tracks the permanently rejected samples of a request: their number and an example for each reason, and the error text
//! for the sender.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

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
    pub samples: usize,
    /// The number of rejected samples that are histograms, excluding those that were rejected as invalid histograms.
    pub histograms: usize,
    /// The rejected samples by the `reason` label used in metrics.
    pub by_reason: BTreeMap<&'static str, RefusedSamples>,
}

/// The samples of a request that were rejected for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedSamples {
    pub count: usize,
    /// The error of the first of them.
    pub message: String,
    /// Its series. It is empty if the labels cannot be read.
    pub series: String,
}

/// Learns of the rejected samples of a request, with their `reason`. The default ignores them.
#[derive(Clone, Default)]
pub struct RefusalObserver(Option<Arc<Observe>>);

type Observe = dyn Fn(&'static str, RefusedSamples) + Send + Sync;

impl RefusalObserver {
    pub fn new(observe: impl Fn(&'static str, RefusedSamples) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(observe)))
    }

    pub(super) fn notify(&self, reason: &'static str, refused: RefusedSamples) {
        if let Some(observe) = &self.0 {
            observe(reason, refused);
        }
    }
}

impl fmt::Debug for RefusalObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RefusalObserver").finish_non_exhaustive()
    }
}

/// Reasons in addition to those of [`RejectReason::reason`].
pub(crate) const INVALID_LABELS: &str = "invalid_labels";
pub(crate) const LABEL_LIMIT: &str = "label_limit";
pub(crate) const HA_CLUSTER: &str = "ha_cluster";
pub(crate) const HISTOGRAM: &str = "histogram";
/// The reasons for a whole share of a split request.
pub(crate) const RATE_LIMIT: &str = "rate_limit";
pub(crate) const TENANT_LIMIT: &str = "tenant_limit";
pub(crate) const TOO_LARGE: &str = "too_large";
/// The reason for a series without samples. Its count is always 0.
pub(crate) const NO_SAMPLES: &str = "no_samples";

impl Rejections {
    /// Adds samples that fail the request. `text` and `series` are called only for the first rejection of a reason.
    pub(crate) fn add(
        &mut self,
        reason: &'static str,
        samples: usize,
        text: impl Fn() -> String,
        series: impl FnOnce() -> String,
    ) {
        self.first.get_or_insert_with(&text);
        self.add_tolerated(reason, samples, text, series);
    }

    fn add_tolerated(
        &mut self,
        reason: &'static str,
        samples: usize,
        text: impl FnOnce() -> String,
        series: impl FnOnce() -> String,
    ) {
        let example = || RefusedSamples { count: 0, message: text(), series: series() };
        self.by_reason.entry(reason).or_insert_with(example).count += samples;
        self.samples += samples;
    }

    /// Adds the samples of a series whose labels are rejected.
    pub(crate) fn add_series(&mut self, error: &SeriesError, samples: usize, series: impl FnOnce() -> String) {
        if self.tolerates_invalid_labels && !matches!(error, SeriesError::Limit(_)) {
            self.add_tolerated(INVALID_LABELS, samples, || error.to_string(), series);
        } else {
            self.add(INVALID_LABELS, samples, || error.to_string(), series);
        }
    }

    /// Adds one rejected sample. `label_fields` is called only for the first rejection of a reason, because it rereads
    /// the series, which may be as large as the whole request.
    pub(crate) fn add_one(
        &mut self,
        rejection: RejectReason,
        sample: Sample,
        label_fields: impl FnOnce() -> Result<Vec<u8>, WireError>,
    ) -> Result<(), WireError> {
        self.add_with_hint(rejection, sample, String::new, label_fields)
    }

    /// Like [`Self::add_one`], for a sample that a wider out-of-order window might have admitted.
    pub(crate) fn add_from_store(
        &mut self,
        rejection: RejectReason,
        sample: Sample,
        tenant_window_ms: Option<i64>,
        label_fields: impl FnOnce() -> Result<Vec<u8>, WireError>,
    ) -> Result<(), WireError> {
        let names_window = matches!(rejection, RejectReason::TooOld | RejectReason::OutOfBounds);
        let hint = || match tenant_window_ms.map(pharos_model::duration::format_ms) {
            _ if !names_window => String::new(),
            Some(window) => format!(", outside out_of_order_time_window of limits.yml, which is {window}"),
            None => ", outside storage.tsdb.out_of_order_time_window".to_owned(),
        };
        self.add_with_hint(rejection, sample, hint, label_fields)
    }

    fn add_with_hint(
        &mut self,
        rejection: RejectReason,
        sample: Sample,
        hint: impl Fn() -> String,
        label_fields: impl FnOnce() -> Result<Vec<u8>, WireError>,
    ) -> Result<(), WireError> {
        let is_example = !self.by_reason.contains_key(rejection.reason());
        let series = if is_example { labels::series_name(&label_fields()?) } else { String::new() };
        let text = || format!("{rejection}: series {series}, timestamp {}{}", sample.ts, hint());
        self.add(rejection.reason(), 1, text, || series.clone());
        Ok(())
    }

    /// Replaces the error for the sender, and that of the example for `rejection`, with one that names the cause.
    pub(crate) fn explain(&mut self, rejection: RejectReason, text: String) {
        if let Some(refused) = self.by_reason.get_mut(rejection.reason()) {
            refused.message.clone_from(&text);
        }
        self.first = Some(text);
    }

    /// Returns the number of samples rejected for `reason`.
    pub(crate) fn count(&self, reason: &str) -> usize {
        self.by_reason.get(reason).map_or(0, |refused| refused.count)
    }
}
