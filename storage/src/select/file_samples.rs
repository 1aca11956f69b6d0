//! The rows decoded from data files for one batch, before they are merged.

use std::ops::Range;

use pharos_model::TimeRange;

use super::batch::DecodedSeries;
use crate::read::{ReadError, SampleColumns, SampleSlices, histograms};

/// The rows of one file for a batch.
#[derive(Debug)]
pub(super) struct FileSamples {
    pub file: usize,
    /// The position of each series in the batch, and the location of its samples.
    pub rows: Vec<(usize, RowSamples)>,
    samples: SampleColumns,
}

/// The location of the samples of one row.
#[derive(Clone, Debug)]
pub(super) struct RowSamples {
    floats: Range<usize>,
    histograms: Range<usize>,
}

impl FileSamples {
    pub(super) fn new(file: usize) -> Self {
        Self { file, rows: Vec::new(), samples: SampleColumns::default() }
    }

    /// Records the samples that `read` appends as those of the series `member`.
    pub(super) fn add(
        &mut self,
        member: usize,
        read: impl FnOnce(&mut SampleColumns) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        let floats = self.samples.ts.len();
        let histograms = self.samples.histogram_ts.len();
        read(&mut self.samples)?;
        self.samples.complete_start_timestamps();
        let floats = floats..self.samples.ts.len();
        let histograms = histograms..self.samples.histogram_ts.len();
        self.rows.push((member, RowSamples { floats, histograms }));
        Ok(())
    }

    pub(super) fn samples(&self, piece: &RowSamples) -> SampleSlices<'_> {
        self.samples.slice(piece.floats.clone(), piece.histograms.clone())
    }
}

/// Merges the samples that are not deleted into the series being built.
pub(super) fn merge_visible(batch: &mut DecodedSeries, samples: SampleSlices<'_>, hidden: &[TimeRange]) {
    if hidden.is_empty() {
        return batch.merge(samples);
    }

    let is_visible = |ts: i64| !hidden.iter().any(|range| range.contains(ts));
    let mut visible = samples.copy_histograms();
    histograms::retain(&mut visible, is_visible);

    let floats = samples.ts.iter().zip(samples.values).filter(|(ts, _)| is_visible(**ts));
    (visible.ts, visible.values) = floats.unzip();
    let start_timestamps = samples.ts.iter().zip(samples.start_ts).filter(|(ts, _)| is_visible(**ts));
    visible.start_ts = start_timestamps.map(|(_, start)| *start).collect();
    let left_out = samples.ts.iter().zip(samples.left_out).filter(|(ts, _)| is_visible(**ts));
    visible.left_out = left_out.map(|(_, left_out)| *left_out).collect();

    batch.merge(visible.slices());
}

/// Returns the decoded rows of each series of a batch. The parts are in file order, as are the sources of each series.
pub(super) fn rows_by_series(parts: &[FileSamples], series: usize) -> Vec<Vec<(&FileSamples, &RowSamples)>> {
    let mut rows = vec![Vec::new(); series];
    for part in parts {
        part.rows.iter().for_each(|(member, row)| rows[*member].push((part, row)));
    }
    rows
}
