//! Series that one query sees in place of stored ones.

use std::fmt;

use super::remote_stores::{RemoteMemory, RemoteSelector};
use crate::error::QueryError;
use crate::value::Series;

/// Series that are not stored, such as the results of a recording rule in a backtest. As with remote stores, all input
/// of the query is gathered on the node that runs it.
pub trait SeriesOverlay: fmt::Debug + Send + Sync {
    /// Returns the matching samples, including staleness markers. A series may be returned in several parts.
    fn select(&self, selector: &RemoteSelector, memory: &RemoteMemory) -> Result<Vec<Series>, QueryError>;

    /// Changes a stored series before the two are merged, for example to hide it. The overlay wins at equal timestamps.
    fn adjust(&self, stored: &mut Series);

    /// Returns `false` if it is certain that the overlay neither adds nor changes a series of the selector.
    fn may_affect(&self, _selector: &RemoteSelector) -> bool {
        true
    }
}
