//! Reads the rows of a downsampled file with all their aggregates, as they were written.

use std::sync::Arc;

use super::super::aggregates::{AGGREGATES, Aggregates};
use super::super::schema::SampleColumn;
use super::aggregates::AggregatePages;
use super::mixed::ListCursor;
use super::{DataFile, RowReader, WantedSamples};
use crate::read::histograms::{HistogramDetail, HistogramRequest};
use crate::read::{Aggregate, ReadError, SampleColumns};

/// The open pages for each entry of [`AGGREGATES`].
pub(super) type AllAggregatePages = Box<[AggregatePages; AGGREGATES.len()]>;

impl RowReader {
    pub(crate) fn with_all_aggregates(file: Arc<DataFile>) -> Self {
        Self { reads_whole_copy: true, ..Self::new(file, true, Aggregate::Last) }
    }

    /// Returns the aggregate columns of a row if this reader reads all aggregates, and no columns otherwise.
    pub(super) fn whole_copy_columns(&self, row: u32) -> impl Iterator<Item = SampleColumn> {
        let all = || {
            let durations = self.file.index().row_layout(row).tail_secs.map(|_| SampleColumn::Durations);
            std::iter::once(SampleColumn::Counts).chain(AGGREGATES.into_iter().flatten()).chain(durations)
        };
        self.reads_whole_copy.then(all).into_iter().flatten()
    }

    /// Reads all samples and aggregates of a row. The pages of the row must have been fetched. This is CPU-bound.
    pub(crate) fn read_whole(&mut self, row: u32) -> Result<(SampleColumns, Aggregates), ReadError> {
        let mut samples = SampleColumns::default();
        let range = self.file.index().row_range(row);
        self.read(row, HistogramRequest { range, form: HistogramDetail::Whole }, &mut samples)?;
        samples.complete_start_timestamps();
        let aggregates = self.all_aggregates_of(row, &samples).map_err(|reason| self.file.error(reason))?;
        Ok((samples, aggregates))
    }

    fn all_aggregates_of(&mut self, row: u32, samples: &SampleColumns) -> Result<Aggregates, String> {
        let (counts, histogram_counts) = self.counts_of(row, samples)?;
        let all = WantedSamples { len: samples.len(), kept: 0..samples.len() };
        let (durations_ms, tail_secs) = match self.file.index().row_layout(row).tail_secs {
            Some(tail_secs) => (self.durations_of(row, &all)?.to_vec(), tail_secs),
            None => (Vec::new(), 0),
        };

        let mut of = |aggregate| {
            // A row with histograms retains all of its floats, so each float is its own aggregate.
            if !samples.histogram_ts.is_empty() {
                return Ok(samples.values.clone());
            }
            self.read_apart(row, aggregate, &all, &samples.values).map(|floats| floats.values)
        };

        let sums = of(Aggregate::Sum)?;
        let mins = of(Aggregate::Min)?;
        let maxs = of(Aggregate::Max)?;
        Ok(Aggregates { counts, sums, mins, maxs, histogram_counts, durations_ms, tail_secs })
    }

    /// Returns the counts of the floats and of the histograms of a row. The file stores them in one list, in time
    /// order.
    fn counts_of(&mut self, row: u32, samples: &SampleColumns) -> Result<(Vec<i64>, Vec<i64>), String> {
        let open = self.aggregates.counts.take();
        let page = self.page_with(SampleColumn::Counts, row, open)?;
        let mut counts = ListCursor::new(self.aggregates.counts.insert(page).row(row)?);
        let mut of_floats = Vec::new();
        let mut of_histograms = Vec::new();
        for position in 0..samples.len() {
            let count = *counts.at(position).ok_or_else(|| format!("row {row} lacks the count of a sample"))?;
            let float = samples.ts.get(of_floats.len());
            let histogram = samples.histogram_ts.get(of_histograms.len());
            let is_float = float.is_some_and(|float| histogram.is_none_or(|histogram| float < histogram));
            if is_float { &mut of_floats } else { &mut of_histograms }.push(count);
        }
        Ok((of_floats, of_histograms))
    }
}
