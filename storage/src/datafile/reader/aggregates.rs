//! Reads an aggregate of a downsampled row in place of its float values.

use super::super::aggregates::{AGGREGATES, Base};
use super::super::page::values::{ByteStreamSplit, DeltaBinaryPacked, Plain};
use super::super::schema::SampleColumn;
use super::decoded::{List, RowPage};
use super::mixed::ListCursor;
use super::states::STATE_COLUMNS;
use super::{RowReader, WantedSamples};
use crate::read::{Aggregate, SampleColumns};
use crate::start_timestamps;

/// The open pages of the columns that only downsampled files have.
#[derive(Debug, Default)]
pub(super) struct AggregatePages {
    pub(super) counts: Option<RowPage<DeltaBinaryPacked>>,
    distances: Option<RowPage<ByteStreamSplit>>,
    doubles: Option<RowPage<Plain>>,
}

impl AggregatePages {
    pub(super) fn memory_bytes(&self) -> usize {
        self.counts.as_ref().map_or(0, RowPage::memory_bytes)
            + self.distances.as_ref().map_or(0, RowPage::memory_bytes)
            + self.doubles.as_ref().map_or(0, RowPage::memory_bytes)
    }
}

/// Returns the position of an aggregate in [`AGGREGATES`].
fn position_of(aggregate: Aggregate) -> Option<usize> {
    match aggregate {
        Aggregate::Last | Aggregate::Ends { .. } => None,
        Aggregate::Sum => Some(0),
        Aggregate::Min => Some(1),
        Aggregate::Max => Some(2),
    }
}

impl RowReader {
    /// Returns a number for the keys of caches. Readers of a file that have the same one read the same floats.
    pub(crate) fn aggregate_key(&self) -> i64 {
        match self.aggregate {
            _ if !self.file.index().is_downsampled() => 0,
            Aggregate::Last => 0,
            Aggregate::Sum => 1,
            Aggregate::Min => 2,
            Aggregate::Max => 3,
            Aggregate::Ends { .. } if self.restores_states.is_some() => 6,
            Aggregate::Ends { .. } => 4 + i64::from(self.for_estimates),
        }
    }

    /// Returns the aggregate columns to read for a row.
    pub(super) fn aggregate_columns(&self, row: u32) -> &'static [SampleColumn] {
        let own = self.columns_of_aggregate(row);
        match self.windows_with_states(row) {
            None => own,
            Some(_) if own.contains(&SampleColumn::Durations) => &STATE_COLUMNS,
            Some(_) => &STATE_COLUMNS[..STATE_COLUMNS.len() - 1],
        }
    }

    /// A row with histograms needs at most the counts, because it retains all of its floats.
    pub(super) fn columns_of_aggregate(&self, row: u32) -> &'static [SampleColumn] {
        use SampleColumn as C;
        let index = self.file.index();
        let layout = index.row_layout(row);
        // The start timestamps of a row have no entries for the first samples of its windows.
        let has_ends = layout.tail_secs.is_some() && !(layout.start_timestamps && self.with_start_timestamps);
        match self.aggregate {
            _ if !index.is_downsampled() => &[],
            Aggregate::Sum | Aggregate::Ends { .. } if layout.histograms && self.for_estimates => &[C::Counts],
            _ if layout.histograms => &[],
            Aggregate::Sum => &[C::Counts, C::SumMantissas, C::Sums],
            Aggregate::Min => &[C::Counts, C::MinMantissas, C::Mins],
            Aggregate::Max => &[C::Counts, C::MaxMantissas, C::Maxs],
            Aggregate::Ends { .. } if has_ends => &[C::Counts, C::MinMantissas, C::Mins, C::Durations],
            Aggregate::Ends { .. } if self.for_estimates => &[C::Counts],
            Aggregate::Last | Aggregate::Ends { .. } => &[],
        }
    }

    /// Adds the number of omitted samples to each sample of a row. Its samples begin at offsets `floats` and
    /// `histograms` in `out`.
    pub(super) fn read_counts(
        &mut self,
        row: u32,
        kept: &WantedSamples,
        floats: usize,
        histograms: usize,
        out: &mut SampleColumns,
    ) -> Result<(), String> {
        let open = self.aggregates.counts.take();
        let page = self.page_with(SampleColumn::Counts, row, open)?;
        let counts = self.aggregates.counts.insert(page).row(row)?.values;
        kept.check(counts.len())?;
        let left_out: Vec<_> = counts[kept.kept.clone()].iter().map(|count| (*count).max(1) - 1).collect();

        let (of_floats, of_histograms) = self.by_type(row, kept, left_out)?;
        start_timestamps::append(&mut out.left_out, floats, &of_floats);
        start_timestamps::append(&mut out.histogram_left_out, histograms, &of_histograms);
        Ok(())
    }

    /// Returns an aggregate of the floats of a row, whichever the reader is for.
    pub(super) fn read_apart(
        &mut self,
        row: u32,
        aggregate: Aggregate,
        kept: &WantedSamples,
        values: &[f64],
    ) -> Result<SampleColumns, String> {
        let slot = position_of(aggregate).expect("there are columns to read");
        let swap =
            |reader: &mut Self| std::mem::swap(&mut reader.apart.get_or_insert_default()[slot], &mut reader.aggregates);

        let mut floats = SampleColumns { values: values.to_vec(), ..SampleColumns::default() };
        swap(self);
        let read = self.read_aggregates(row, aggregate, kept, 0, &mut floats);
        swap(self);
        read.map(|()| floats)
    }

    /// Replaces each float of a row with its aggregate. The floats of the row begin at offset `floats` in `out`.
    pub(super) fn read_aggregates(
        &mut self,
        row: u32,
        aggregate: Aggregate,
        kept: &WantedSamples,
        floats: usize,
        out: &mut SampleColumns,
    ) -> Result<(), String> {
        let slot = position_of(aggregate).expect("there are columns to read");
        let [distances_of, doubles_of] = AGGREGATES[slot];
        let scale = self.file.index().row_layout(row).scale;

        let AggregatePages { counts, distances, doubles } = std::mem::take(&mut self.aggregates);
        let counts = self.page_with(SampleColumn::Counts, row, counts)?;
        let distances = self.page_with(distances_of, row, distances)?;
        let doubles = self.page_with(doubles_of, row, doubles)?;
        if scale.is_some() {
            self.mantissa_page(row)?;
        }

        let AggregatePages { counts: open_counts, distances: open_distances, doubles: open_doubles } =
            &mut self.aggregates;
        let mut counts = ListCursor::new(open_counts.insert(counts).row(row)?);
        let mut distances = ListCursor::new(open_distances.insert(distances).row(row)?);
        let mut doubles = ListCursor::new(open_doubles.insert(doubles).row(row)?);
        let mantissas = match self.mantissas.as_mut().filter(|_| scale.is_some()) {
            Some(page) => page.row(row)?,
            None => List::none(),
        };
        let mut mantissas = ListCursor::new(mantissas);

        counts.check_len(kept)?;
        distances.check_len(kept)?;
        doubles.check_len(kept)?;

        let mut left_out = Vec::with_capacity(kept.kept.len());
        for position in 0..kept.kept.end {
            let mantissa = mantissas.at(position).copied();
            let count = counts.at(position).copied();
            let distance = distances.at(position).copied();
            let double = doubles.at(position).copied();
            if position < kept.kept.start {
                continue;
            }

            let count = count.ok_or_else(|| format!("row {row} lacks the count of a sample"))?;
            let value = &mut out.values[floats + left_out.len()];
            let joined =
                Base { value: *value, mantissa, count }.join(slot, distance, double, scale.unwrap_or_default());
            // A staleness marker has a count of 0 and no aggregate.
            if count > 0 {
                *value = joined.ok_or_else(|| format!("aggregates of row {row} do not match its samples"))?;
            }
            left_out.push((count - 1).max(0));
        }

        start_timestamps::append(&mut out.left_out, floats, &left_out);
        Ok(())
    }
}
