//! Writes one block of a head as a data file and an index object.
//!
//! Series by series, so that memory does not grow with what the block holds.

use std::io::Write;

use pharos_model::TimeRange;
use tracing::error;

use super::SealError;
use crate::datafile::{FileColumns, FileSummary, LabelFrequency, UploadWriter, Writer, write_objects};
use crate::head::{HeadSelection, Loss};
use crate::object::Bucket;
use crate::read::{ReadError, SampleColumns};

/// Damaged series of one block that are named in the log. The others are counted.
const CUT_SERIES_LOGGED_MAX: usize = 10;

/// The samples of one head in one block, to be written under a key.
#[derive(Debug)]
pub struct BlockFile {
    pub key: String,
    /// Sorted by labels.
    pub series: HeadSelection,
    pub range: TimeRange,
    pub damage: OnDamage,
}

/// What becomes of a block with chunks that cannot be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDamage {
    /// It is not written: the disk may read them yet, or another replica has them.
    #[default]
    Fail,
    /// It is written without them.
    LeaveOut,
}

impl BlockFile {
    /// Writes data file and index, durably. `None` when there was no sample; then no object exists.
    pub async fn write(self, bucket: &Bucket) -> Result<Option<FileSummary>, SealError> {
        let key = self.key.clone();
        write_objects(bucket, &key, move |sink, _| self.encode(sink)).await
    }

    /// CPU work: reads and encodes all series.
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
                "samples are lost: the disk cannot read them, the data file is written without. Check the disk"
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
        if let Some(Loss { damage, range }) = self.series.read_left(i, self.range, samples)? {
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

/// What is left out of a data file.
#[derive(Debug, Default)]
struct Cut {
    series: usize,
    range: Option<TimeRange>,
}
