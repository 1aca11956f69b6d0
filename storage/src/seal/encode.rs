//! Writes one block of a head as a data file and an index object.
//!
//! Series are encoded one at a time, so that memory does not grow with the size of the block.

use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

use pharos_model::TimeRange;
use pharos_model::labels::{iter_canonical, iter_encoded};
use tracing::error;

use super::SealError;
use crate::datafile::{FileColumns, FileSummary, LabelFrequency, UploadWriter, Writer, write_objects};
use crate::head::{HeadSelection, Loss};
use crate::object::Bucket;
use crate::read::{ReadError, SampleColumns};

/// Maximum number of corrupt series that are logged individually per block. The rest are only counted.
const CUT_SERIES_LOGGED_MAX: usize = 10;

/// The samples of one head in one block, to be written under a key.
#[derive(Debug)]
pub struct BlockFile {
    pub key: String,
    /// The series, sorted by labels.
    pub series: Arc<HeadSelection>,
    /// The positions of the series that this file gets.
    pub rows: Range<usize>,
    pub range: TimeRange,
    pub damage: OnDamage,
}

/// How to handle a block that has unreadable chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDamage {
    /// Do not write the block, because the disk may recover or another replica may have the chunks.
    #[default]
    Fail,
    /// Write the block without the unreadable chunks.
    LeaveOut,
}

impl BlockFile {
    /// Durably writes the data file and its index. If there are no samples, creates no object and returns `None`.
    pub async fn write(self, bucket: &Bucket) -> Result<Option<FileSummary>, SealError> {
        let key = self.key.clone();
        write_objects(bucket, &key, move |sink, _| self.encode(sink)).await
    }

    /// Reads and encodes all series. This is CPU-bound.
    fn encode(&self, sink: UploadWriter) -> Result<FileSummary, SealError> {
        let columns = FileColumns {
            labels_with_column: self.label_frequency().labels_with_column(),
            start_timestamps: self.series.has_start_timestamps(),
            aggregates: None,
        };
        let mut writer = Writer::new(sink, columns)?;

        let mut samples = SampleColumns::default();
        let mut cut = Cut::default();
        for i in self.rows.clone() {
            self.read(i, &mut cut, &mut samples)?;
            if !samples.is_empty() {
                writer.append(&self.series.labels(i), &samples)?;
            }
        }

        if let Some(TimeRange { start_ms, end_ms }) = cut.range {
            let series = cut.series;
            error!(
                key = self.key,
                series,
                start_ms,
                end_ms,
                "samples are lost: the disk cannot read them, the data file is written without them. Check the disk"
            );
        }

        let (summary, mut sink) = writer.finish()?;
        sink.flush()?;
        Ok(summary)
    }

    /// Counts the series in runs that have the same label names, as those of one metric usually do.
    fn label_frequency(&self) -> LabelFrequency {
        let names = |i: usize| iter_encoded(self.series.label_bytes(i)).map(|label| label.name);
        let mut frequency = LabelFrequency::default();
        let mut first = self.rows.start;
        for end in self.rows.start + 1..=self.rows.end {
            if end == self.rows.end || !names(end).eq(names(first)) {
                let rows = (end - first) as u64;
                let labels = iter_canonical(self.series.label_bytes(first));
                frequency.count_rows(rows, labels.map(|label| (label.name, rows)));
                first = end;
            }
        }
        frequency
    }

    fn read(&self, i: usize, cut: &mut Cut, samples: &mut SampleColumns) -> Result<(), ReadError> {
        if self.damage == OnDamage::Fail {
            return self.series.read(i, self.range, samples);
        }
        if let Some(Loss { damage, range }) = self.series.read_salvaged(i, self.range, samples)? {
            cut.series += 1;
            cut.range = Some(cut.range.map_or(range, |all| all.union(range)));
            if cut.series <= CUT_SERIES_LOGGED_MAX {
                let TimeRange { start_ms, end_ms } = range;
                error!(key = self.key, %damage, start_ms, end_ms, "samples of a series cannot be read, writing the rest of it");
            }
        }
        Ok(())
    }
}

/// A summary of the samples that were omitted from a data file because they were unreadable.
#[derive(Debug, Default)]
struct Cut {
    series: usize,
    range: Option<TimeRange>,
}

#[cfg(test)]
mod tests {
    use pharos_model::BlockSpan;

    use super::*;
    use crate::test_node::{BLOCK_MS, TestNode, labels, tenant};

    #[tokio::test]
    async fn counting_labels_in_runs_equals_counting_each_series() {
        let node = TestNode::new();
        let mut expected = LabelFrequency::default();
        for (name, label, series) in [("a", "pod", 3), ("b", "pod", 2), ("c", "node", 1), ("d", "pod", 4)] {
            for number in 0..series {
                let series = labels(&[("__name__", name), (label, &number.to_string())]);
                node.append(&series, 0, 1.0);
                expected.count(&series);
            }
        }

        let series = Arc::new(node.partition.select_block(&tenant(), BlockSpan::new(0, BLOCK_MS)));
        let rows = 0..series.len();
        let block = BlockFile { key: String::new(), series, rows, range: TimeRange::ALL, damage: OnDamage::Fail };
        assert_eq!(block.label_frequency(), expected);
    }
}
