//! Writes one block of a head as a data file and an index object.
//!
//! Series are encoded one at a time, so that memory does not grow with the size of the block.

use std::io::Write;

use pharos_model::TimeRange;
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
    pub series: HeadSelection,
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
        let mut census = LabelFrequency::default();
        (0..self.series.len()).for_each(|i| census.count(&self.series.labels(i)));
        let columns = FileColumns {
            labels_with_column: census.labels_with_column(),
            start_timestamps: self.series.has_start_timestamps(),
            aggregates: None,
        };
        let mut writer = Writer::new(sink, columns)?;

        let mut samples = SampleColumns::default();
        let mut cut = Cut::default();
        for i in 0..self.series.len() {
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
