//! Series that one query sees in place of stored ones.

use std::fmt;

use pharos_model::{LabelSet, TimestampMs};

use super::remote_stores::{RemoteMemory, RemoteSelector};
use crate::error::QueryError;
use crate::value::Series;

/// Series that are not stored, such as the results of a recording rule in a backtest. As with remote stores, all input
/// of the query is gathered on the node that runs it.
pub trait SeriesOverlay: fmt::Debug + Send + Sync {
    /// Returns the matching samples, including staleness markers. A series may be returned in several parts.
    fn select(&self, selector: &RemoteSelector, memory: &RemoteMemory) -> Result<Vec<Series>, QueryError>;

    /// Returns the time from which the stored samples of a series are hidden.
    fn replaces_from(&self, labels: &LabelSet) -> Option<TimestampMs>;
}

/// Removes the samples that an overlay replaces.
pub(crate) fn hide_replaced(overlay: &dyn SeriesOverlay, stored: &mut Series) {
    if let Some(from_ms) = overlay.replaces_from(&stored.labels) {
        stored.samples.retain(|sample| sample.ts < from_ms);
        stored.histograms.retain(|sample| sample.ts < from_ms);
    }
}
