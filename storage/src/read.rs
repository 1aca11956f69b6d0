//! The read requests for heads and data files, and the sample columns that they return.

mod blocking;
mod condensed;
pub(crate) mod histograms;
mod projection;

use std::ops::Range;
use std::sync::Arc;

use pharos_model::{FloatHistogram, Matcher, PartitionId, TenantId, TimeRange};

use crate::start_timestamps;

pub(crate) use blocking::{CancelCheck, run_blocking, run_blocking_cancellable, run_blocking_with_waits};
pub(crate) use condensed::CondensedRow;
pub use condensed::{Condensing, Preserved};
pub(crate) use projection::NameTag;
pub use projection::Projection;

/// The request of a query leaf to one partition.
#[derive(Clone, Debug)]
pub struct SelectRequest {
    pub tenant: TenantId,
    /// A series must satisfy all of these matchers.
    pub matchers: Vec<Matcher>,
    /// Samples outside this range are not returned.
    pub range: TimeRange,
    /// Whether only the newest sample of each series is needed, so that earlier samples may be omitted.
    pub newest_only: bool,
    /// Whether only the count, sum, schema and resets of native histograms are needed. Buckets may then be omitted if
    /// the hint determines whether there was a reset.
    pub totals_only: bool,
    /// Whether start timestamps are needed. Otherwise they may be omitted.
    pub start_timestamps: bool,
    /// How [downsampled](crate::downsample) files may be used, or `None` to read only raw samples.
    pub downsampling: Option<Downsampling>,
}

impl SelectRequest {
    /// Returns a request for the raw samples with everything that is stored of them.
    pub fn raw(tenant: TenantId, matchers: Vec<Matcher>, range: TimeRange) -> Self {
        Self {
            tenant,
            matchers,
            range,
            newest_only: false,
            totals_only: false,
            start_timestamps: true,
            downsampling: None,
        }
    }
}

/// The requirements of a reader that can use downsampled data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Downsampling {
    /// The aggregate to read in place of each downsampled float.
    pub aggregate: Aggregate,
    /// The coarsest resolution to read while raw samples also exist, or 0 to read the raw samples. Where raw samples
    /// have expired, the finest remaining resolution is read.
    pub resolution_ms: i64,
    /// Whether the reader estimates the omitted samples. It then also gets the counts of last values and of histograms,
    /// and the first sample of each window of a counter.
    pub for_estimates: bool,
}

/// The resolutions at which each raw file is downsampled, ascending. Each divides the next.
pub const RESOLUTIONS_MS: [i64; 2] = [300_000, 3_600_000];

/// The number of windows on each side of a time that an estimate of the samples at that time may depend on.
pub const ESTIMATE_REACH_WINDOWS: i64 = 2;

/// The value that represents the samples of a window. All variants except [`Self::Last`] also fill
/// [`SampleColumns::left_out`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Aggregate {
    /// The newest sample of each window and the samples around resets, treated as if they were raw data.
    #[default]
    Last,
    Sum,
    Min,
    Max,
    /// Also the first sample of each window of a counter. This is all that `rate` needs if its range ends with a window
    /// and starts at most `tail_secs` seconds before a window boundary.
    Ends {
        tail_secs: u8,
    },
}

/// The estimated cost of reading a selection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// Number of matching series. Some may turn out to have no samples in the range.
    pub series: u64,
    pub samples: u64,
    /// The stored size in bytes.
    pub bytes: u64,
}

/// Returns how many of `count` items that are evenly spread over `span` fall into `requested`, rounded up.
pub(crate) fn share_within(requested: TimeRange, span: TimeRange, count: u64) -> u64 {
    let width = |from: i64, to: i64| (i128::from(to) - i128::from(from) + 1).max(0) as u128;
    let inside = width(requested.start_ms.max(span.start_ms), requested.end_ms.min(span.end_ms));
    let whole = width(span.start_ms, span.end_ms).max(1);
    (u128::from(count) * inside).div_ceil(whole) as u64
}

/// The samples of one series in columns, with ascending and unique timestamps. Reused from series to series.
///
/// Floats and native histograms are stored separately, so that float series, which are nearly all series, have no
/// overhead. No timestamp appears in both. Start timestamps are stored only if some sample has one.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleColumns {
    /// The timestamps of the floats.
    pub ts: Vec<i64>,
    pub values: Vec<f64>,
    /// The start timestamp of each float, or 0 if it is unknown. Empty if all are unknown.
    pub start_ts: Vec<i64>,
    /// The number of omitted raw samples that each float represents. Empty if there are none.
    pub left_out: Vec<i64>,
    pub histogram_ts: Vec<i64>,
    /// A staleness marker is a histogram whose sum is the stale NaN.
    pub histograms: Vec<Arc<FloatHistogram>>,
    /// The equivalent of `start_ts` for the histograms.
    pub histogram_start_ts: Vec<i64>,
    /// The equivalent of `left_out` for the histograms.
    pub histogram_left_out: Vec<i64>,
}

impl SampleColumns {
    pub fn clear(&mut self) {
        self.ts.clear();
        self.values.clear();
        self.start_ts.clear();
        self.left_out.clear();
        self.histogram_ts.clear();
        self.histograms.clear();
        self.histogram_start_ts.clear();
        self.histogram_left_out.clear();
    }

    pub fn slices(&self) -> SampleSlices<'_> {
        let Self { ts, values, start_ts, left_out, histogram_ts, histograms, histogram_start_ts, histogram_left_out } =
            self;
        SampleSlices {
            ts,
            values,
            start_ts,
            left_out,
            histogram_ts,
            histograms,
            histogram_start_ts,
            histogram_left_out,
        }
    }

    /// Returns a range of the floats and a range of the histograms.
    pub(crate) fn slice(&self, floats: Range<usize>, of_histograms: Range<usize>) -> SampleSlices<'_> {
        SampleSlices {
            ts: &self.ts[floats.clone()],
            values: &self.values[floats.clone()],
            start_ts: start_timestamps::of(&self.start_ts, floats.clone()),
            left_out: start_timestamps::of(&self.left_out, floats),
            histogram_ts: &self.histogram_ts[of_histograms.clone()],
            histograms: &self.histograms[of_histograms.clone()],
            histogram_start_ts: start_timestamps::of(&self.histogram_start_ts, of_histograms.clone()),
            histogram_left_out: start_timestamps::of(&self.histogram_left_out, of_histograms),
        }
    }

    /// Pads the optional columns to the number of samples, unless they are empty.
    pub(crate) fn complete_start_timestamps(&mut self) {
        start_timestamps::complete(&mut self.left_out, self.ts.len());
        start_timestamps::complete(&mut self.start_ts, self.ts.len());
        start_timestamps::complete(&mut self.histogram_start_ts, self.histogram_ts.len());
        start_timestamps::complete(&mut self.histogram_left_out, self.histogram_ts.len());
    }

    /// Returns the total number of floats and histograms.
    pub fn len(&self) -> usize {
        self.ts.len() + self.histogram_ts.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A borrowed view of the samples of one series, with the same layout as [`SampleColumns`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SampleSlices<'a> {
    pub ts: &'a [i64],
    pub values: &'a [f64],
    pub start_ts: &'a [i64],
    pub left_out: &'a [i64],
    pub histogram_ts: &'a [i64],
    pub histograms: &'a [Arc<FloatHistogram>],
    pub histogram_start_ts: &'a [i64],
    pub histogram_left_out: &'a [i64],
}

impl SampleSlices<'_> {
    /// Returns a copy of the histograms, without the floats.
    pub(crate) fn copy_histograms(&self) -> SampleColumns {
        SampleColumns {
            histogram_ts: self.histogram_ts.to_vec(),
            histograms: self.histograms.to_vec(),
            histogram_start_ts: self.histogram_start_ts.to_vec(),
            histogram_left_out: self.histogram_left_out.to_vec(),
            ..SampleColumns::default()
        }
    }
}

/// The reason why a read failed. A read never returns incomplete results instead of an error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    #[error("chunk of series {series} at {file}:{offset} is damaged: {reason}")]
    DamagedChunk { series: String, file: String, offset: u64, reason: &'static str },
    #[error("data file {file}: {reason}")]
    DataFile { file: String, reason: String },
    #[error("object store: {0}")]
    ObjectStore(String),
    #[error("reading stopped: {0}")]
    Stopped(String),
    /// This node cannot serve the read, but another replica of the partition may.
    #[error("partition {partition} cannot be read on this node now: {reason}")]
    Elsewhere { partition: PartitionId, reason: String },
}
