//! The series that are read from remote stores.

use std::sync::Arc;

use pharos_model::{FloatHistogram, LabelSet, Sample, TimestampMs};

/// A series from a remote store. Its samples are in the order in which they were received.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Series {
    pub labels: LabelSet,
    pub samples: Vec<Sample>,
    pub histograms: Vec<(TimestampMs, Arc<FloatHistogram>)>,
    /// The timestamp and the start timestamp of each sample that has one. Only chunks can carry them.
    pub start_timestamps: Vec<(TimestampMs, TimestampMs)>,
}

impl Series {
    pub(crate) fn memory_bytes(&self) -> usize {
        let buckets = |own: &FloatHistogram| own.positive_buckets.len() + own.negative_buckets.len();
        let histogram = |(_, own): &(_, Arc<FloatHistogram>)| size_of::<FloatHistogram>() + 8 * buckets(own);
        size_of::<Self>()
            + self.labels.as_bytes().len()
            + size_of_val(self.samples.as_slice())
            + size_of_val(self.start_timestamps.as_slice())
            + self.histograms.iter().map(histogram).sum::<usize>()
    }
}
