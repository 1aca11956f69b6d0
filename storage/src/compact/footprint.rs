//! Measures the memory that a merge needs.
//!
//! Samples are streamed, so the indexes take most of the memory. Those of the inputs are measured, after the tables that
//! they have in common are shared. Those of the outputs follow from the distinct series and label values.

use hashbrown::HashSet;
use pharos_model::labels::iter_encoded;
use twox_hash::XxHash3_64;

use super::MergeLimits;
use crate::datafile::{DataFile, Index, SharedTables};

/// What the writers of a raw file and its downsampled files hold for each series, for each of its labels, and for each
/// distinct label value beside its text.
const SERIES_BYTES: usize = 128;
const LABEL_BYTES: usize = 5;
const VALUE_BYTES: usize = 80;
/// The decompressed pages of one input take this much for each sample, up to the maximum.
const PAGE_BYTES_PER_SAMPLE: u64 = 16;
const PAGE_BYTES_MAX: u64 = 2 << 20;
/// Queries load an index in full. Beyond this many series, a merge therefore ends once its output would have more than
/// twice as many as its largest input.
const CHURNED_SERIES_MAX: usize = 256 << 10;

/// The memory that a merge of the files so far needs.
#[derive(Debug)]
pub(super) struct Footprint {
    limits: MergeLimits,
    may_shard: bool,
    input_bytes: usize,
    tables: SharedTables,
    output: OutputFootprint,
    /// The hashes of the distinct series.
    series: HashSet<u64>,
    rows_max: usize,
    /// The hashes of the series that have histograms in a downsampled input.
    histogram_series: HashSet<u64>,
    /// Whether one of those has only floats in another input. A row with histograms cannot hold aggregates of floats.
    mixes_types: bool,
}

impl Footprint {
    pub(super) fn new(limits: MergeLimits, may_shard: bool) -> Self {
        Self {
            limits,
            may_shard,
            input_bytes: 0,
            tables: SharedTables::default(),
            output: OutputFootprint::default(),
            series: HashSet::new(),
            rows_max: 0,
            histogram_series: HashSet::new(),
            mixes_types: false,
        }
    }

    /// Adds an input, and returns it with shared tables. CPU time is proportional to the number of rows.
    pub(super) fn add(&mut self, mut file: DataFile) -> DataFile {
        let (own_bytes, table_bytes) = file.share_tables(&mut self.tables);
        let index = file.index();
        let page_bytes = index.file.samples.saturating_mul(PAGE_BYTES_PER_SAMPLE).min(PAGE_BYTES_MAX) as usize;
        self.input_bytes += own_bytes + table_bytes + page_bytes;
        self.rows_max = self.rows_max.max(index.len());
        // The size of a shard is fixed, and further hashes would only take memory.
        if self.shard_bytes().is_none() {
            self.add_to_output(index);
        }
        file
    }

    fn add_to_output(&mut self, index: &Index) {
        let mut labels = Vec::new();
        for row in 0..index.len() as u32 {
            index.label_bytes(row, &mut labels);
            let hash = XxHash3_64::oneshot(&labels);
            let has_histograms = index.is_downsampled() && index.row_layout(row).histograms;
            if self.series.insert(hash) {
                self.output.add_series(&labels);
                self.histogram_series.extend(has_histograms.then_some(hash));
            } else {
                self.mixes_types |= has_histograms != self.histogram_series.contains(&hash);
            }
        }
    }

    /// Returns the size of each shard, or `None` if the output is one file.
    pub(super) fn shard_bytes(&self) -> Option<usize> {
        let room_bytes = self.limits.memory_bytes_max.saturating_sub(self.input_bytes);
        let fits = self.output.bytes <= room_bytes.min(self.limits.output_bytes_max);
        (self.may_shard && !fits).then(|| self.limits.shard_bytes())
    }

    pub(super) fn bytes(&self) -> usize {
        self.input_bytes + self.shard_bytes().unwrap_or(self.output.bytes)
    }

    /// Returns whether a job should leave the last input to the next job, if it can.
    pub(super) fn exceeds_target(&self) -> bool {
        self.shard_bytes().is_some()
            || self.mixes_types
            || self.bytes() > self.limits.memory_bytes_target
            || self.series.len() > CHURNED_SERIES_MAX.max(2 * self.rows_max)
    }
}

/// The memory that the writers of a raw file and of its downsampled files need.
#[derive(Debug, Default)]
pub(super) struct OutputFootprint {
    pub bytes: usize,
    /// The hashes of the distinct labels.
    labels: HashSet<u64>,
}

impl OutputFootprint {
    /// Adds a new series, given its canonical labels.
    pub(super) fn add_series(&mut self, labels: &[u8]) {
        self.bytes += SERIES_BYTES;
        for label in iter_encoded(labels) {
            self.bytes += LABEL_BYTES;
            if self.labels.insert(XxHash3_64::oneshot(label.encoded)) {
                // The text exists twice while the index is sorted and encoded.
                self.bytes += VALUE_BYTES + 2 * label.value.len();
            }
        }
    }
}
