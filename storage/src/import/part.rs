//! A part of a block, and its encoding as data files.

use std::io::Write as _;
use std::num::NonZeroUsize;

use pharos_model::{BlockSpan, LabelSet};

use super::ImportError;
use crate::datafile::{Aggregates, FileColumns, FileSummary, LabelFrequency, UploadWriter, Writer};
use crate::downsample::{Downsampled, RESOLUTIONS_MS};
use crate::manifest::ImportPosition;
use crate::read::{CancelCheck, SampleColumns};

type ReadSamples = dyn Fn(usize, &mut SampleColumns) -> Result<(), String> + Send;
type ReadWindows = dyn Fn(usize) -> Result<(SampleColumns, Aggregates), String> + Send;

/// A part of a block: some of its series over some of its time range.
pub struct ImportPart {
    /// The block's name: letters, digits and underscores.
    pub block: String,
    /// The import position of the block before this part. `to` is the position after it.
    pub from: Option<ImportPosition>,
    pub to: ImportPosition,
    /// A time span that contains all samples of the part.
    pub window: BlockSpan,
    /// The label sets of the series, in ascending order.
    pub labels: Vec<LabelSet>,
    /// Whether a sample may have a start timestamp.
    pub has_start_timestamps: bool,
    pub read: ReadSeries,
}

impl std::fmt::Debug for ImportPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImportPart").field("block", &self.block).field("to", &self.to).finish_non_exhaustive()
    }
}

/// Reads one series, identified by its position in the part's labels.
#[expect(missing_debug_implementations, reason = "it holds closures")]
pub enum ReadSeries {
    /// Fills empty columns.
    Raw(Box<ReadSamples>),
    /// Returns floats or histograms with their aggregates, which are stored at this resolution and all coarser ones.
    Downsampled { resolution_ms: i64, read: Box<ReadWindows> },
}

impl ImportPart {
    /// Returns the resolution of each file that the part becomes, in ascending order.
    pub(super) fn resolutions_ms(&self) -> Vec<i64> {
        match self.read {
            ReadSeries::Raw(_) => vec![0],
            ReadSeries::Downsampled { resolution_ms, .. } => {
                RESOLUTIONS_MS.into_iter().filter(|of_file_ms| *of_file_ms >= resolution_ms).collect()
            }
        }
    }

    /// Reads and encodes all series, with one sink for each resolution. This is CPU-bound.
    pub(super) fn encode(
        &self,
        sinks: Vec<UploadWriter>,
        caller: &CancelCheck,
    ) -> Result<Vec<FileSummary>, ImportError> {
        let resolutions_ms = self.resolutions_ms();
        let open = |(sink, resolution_ms): (UploadWriter, &i64)| Writer::new(sink, self.columns(*resolution_ms));
        let mut writers = sinks.into_iter().zip(&resolutions_ms).map(open).collect::<Result<Vec<_>, _>>()?;

        let mut samples = SampleColumns::default();
        let mut row = Downsampled::default();
        for (at, labels) in self.labels.iter().enumerate() {
            caller.check()?;
            let unreadable = |reason| ImportError::Samples { labels: labels.clone(), reason };
            match &self.read {
                ReadSeries::Raw(read) => {
                    samples.clear();
                    read(at, &mut samples).map_err(unreadable)?;
                    samples.complete_start_timestamps();
                    if !samples.is_empty() {
                        writers[0].append(labels, &samples)?;
                    }
                }
                ReadSeries::Downsampled { read, .. } => {
                    let (kept, aggregates) = read(at).map_err(unreadable)?;
                    if kept.is_empty() {
                        continue;
                    }

                    let given = Downsampled::from_imported(kept, aggregates);
                    for (writer, resolution_ms) in writers.iter_mut().zip(&resolutions_ms) {
                        row.take_from(&given, *resolution_ms);
                        writer.append_downsampled(labels, &row.samples, &row.aggregates)?;
                    }
                }
            }
        }

        writers.into_iter().map(finish).collect()
    }

    fn columns(&self, resolution_ms: i64) -> FileColumns {
        let mut census = LabelFrequency::default();
        self.labels.iter().for_each(|labels| census.count(labels));
        let windows = self.window.end_ms.saturating_sub(self.window.start_ms).checked_div(resolution_ms);
        FileColumns {
            labels_with_column: census.labels_with_column(),
            start_timestamps: self.has_start_timestamps,
            aggregates: windows.map(|windows| NonZeroUsize::MIN.saturating_add(windows as usize)),
        }
    }
}

fn finish(writer: Writer<UploadWriter>) -> Result<FileSummary, ImportError> {
    let (summary, mut sink) = writer.finish()?;
    sink.flush()?;
    Ok(summary)
}
