//! The result types of a query.

use std::sync::Arc;

use pharos_model::{FloatHistogram, LabelSet, Sample, TimestampMs};

use crate::memory::ResultMemory;
pub use crate::point::Point;
use crate::warning::Warning;

/// The result of an expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Scalar(Sample),
    String {
        ts: TimestampMs,
        text: String,
    },
    /// One sample per series, in the order that the API returns.
    Vector(Vec<VectorElement>),
    /// Series sorted by labels.
    Matrix(Vec<Series>),
}

/// An element of an instant vector.
#[derive(Clone, Debug, PartialEq)]
pub struct VectorElement {
    pub labels: LabelSet,
    /// The evaluation time.
    pub ts: TimestampMs,
    pub point: Point,
}

/// A series of a range vector or of a range query's result. Floats and histograms are each in ascending time order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Series {
    pub labels: LabelSet,
    pub samples: Vec<Sample>,
    pub histograms: Vec<HistogramSample>,
    /// The timestamp and the start timestamp of each sample that has one, in ascending time order. Only the raw samples
    /// of remote read have them.
    pub start_timestamps: Vec<(TimestampMs, TimestampMs)>,
}

impl Series {
    /// Returns the start timestamp of the sample at `ts`, or 0 if it has none.
    pub(crate) fn start_of(&self, ts: TimestampMs) -> TimestampMs {
        let known = &self.start_timestamps;
        known.binary_search_by_key(&ts, |known| known.0).map_or(0, |at| known[at].1)
    }
}

/// A native histogram with its timestamp.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramSample {
    pub ts: TimestampMs,
    pub histogram: Arc<FloatHistogram>,
}

/// The outcome of a successful query: its value, annotations and statistics. The annotations are formatted for the API,
/// including their positions.
#[derive(Clone, Debug)]
pub struct QueryOutcome {
    pub value: Value,
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
    pub stats: QueryStats,
    /// The memory reservation for `value`. Hold it for as long as the value.
    pub memory: ResultMemory,
}

/// The samples that an earlier window has already had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReusedSamples {
    pub total: u64,
    /// Empty unless per-step statistics were requested. The steps after the last entry have none.
    pub per_step: Vec<u64>,
}

/// The statistics for the API's `stats` parameter.
#[derive(Clone, Debug, Default)]
pub struct QueryStats {
    /// The samples read by selectors, summed over all steps of a range query.
    pub total_queryable_samples: u64,
    /// The selected series, summed over the selectors.
    pub series_touched: u64,
    /// The maximum number of samples held at one time.
    pub peak_samples: u64,
    /// The samples read at each step, if requested.
    pub samples_per_step: Option<Vec<(TimestampMs, u64)>>,
    /// The part of those samples that was not read from storage anew.
    pub reused: ReusedSamples,
    /// The resolution of the coarsest data file read, or 0 if only raw samples were read.
    pub resolution_ms: i64,
    /// Wall-clock seconds. This field and the next four cover the whole evaluation, preparation (parsing and lowering),
    /// inner evaluation, sorting and queueing.
    pub eval_total_secs: f64,
    pub query_preparation_secs: f64,
    pub inner_eval_secs: f64,
    pub result_sort_secs: f64,
    pub exec_queue_secs: f64,
    /// The total of queue time and evaluation time, in seconds.
    pub exec_total_secs: f64,
}
