//! Assembles each series of a batch from its sources: first the data files in time order, then the head.

use pharos_model::{LabelSet, TimeRange};

use super::batch::DecodedSeries;
use super::file_samples::{FileSamples, RowSamples, merge_visible};
use super::files::SelectedFile;
use super::series_sources::{HEAD, Source, labels_of};
use crate::datafile::RowReader;
use crate::head::HeadSelection;
use crate::read::histograms::{HistogramDetail, HistogramRequest};
use crate::read::{ReadError, SampleColumns};

/// The series of one batch and their sources.
pub(super) struct Assembly<'a> {
    pub head: Option<&'a HeadSelection>,
    pub files: &'a [SelectedFile],
    pub sources: &'a [Vec<Source>],
    pub range: TimeRange,
}

impl Assembly<'_> {
    /// Assembles the batch from rows that were already decoded file by file.
    pub(super) fn of_parts(&self, parts: &[FileSamples]) -> Result<DecodedSeries, ReadError> {
        let mut of_series: Vec<Vec<(&FileSamples, &RowSamples)>> = vec![Vec::new(); self.sources.len()];
        for part in parts {
            part.rows.iter().for_each(|(member, piece)| of_series[*member].push((part, piece)));
        }
        self.assemble(DecodedSeries::default(), |member, labels, batch| {
            for (part, piece) in &of_series[member] {
                merge_visible(batch, part.samples(piece), &self.files[part.file].deleted_ranges(labels));
            }
            Ok(())
        })
    }

    /// Assembles the batch directly from `readers`. They must have all pages, and the rows of each file must ascend
    /// with the series. Plain floats are decoded straight into the output.
    pub(super) fn of_readers(
        &self,
        readers: &mut [RowReader],
        forms: &[HistogramDetail],
    ) -> Result<DecodedSeries, ReadError> {
        let in_files = |member: usize| self.sources[member].iter().filter(|source| source.origin != HEAD);
        let index = |source: &Source| self.files[source.origin as usize].file.index();
        let (mut batch, mut scratch) = (DecodedSeries::default(), SampleColumns::default());
        let all = (0..self.sources.len()).flat_map(in_files);
        let floats: usize =
            all.map(|source| readers[source.origin as usize].floats_within(source.row, self.range)).sum();
        // Add some slack, because the count is only an estimate for rows that extend beyond the range.
        batch.reserve(floats + floats / 16);
        self.assemble(batch, |member, labels, batch| {
            for source in in_files(member) {
                let (file, row) = (source.origin as usize, source.row);
                let (reader, wanted) =
                    (&mut readers[file], HistogramRequest { range: self.range, form: forms[member] });
                let hidden = self.files[file].deleted_ranges(labels);
                let is_plain = hidden.is_empty() && reader.reads_plain_floats(row);
                match batch.floats_from(index(source).row_range(row).start_ms).filter(|_| is_plain) {
                    Some(samples) => {
                        reader.read(row, wanted, samples)?;
                        samples.complete_start_timestamps();
                    }
                    None => {
                        scratch.clear();
                        reader.read(row, wanted, &mut scratch)?;
                        scratch.complete_start_timestamps();
                        merge_visible(batch, scratch.slices(), &hidden);
                    }
                }
            }
            Ok(())
        })
    }

    fn assemble(
        &self,
        mut batch: DecodedSeries,
        mut from_files: impl FnMut(usize, &LabelSet, &mut DecodedSeries) -> Result<(), ReadError>,
    ) -> Result<DecodedSeries, ReadError> {
        let Self { head, files, sources, range } = *self;
        let mut scratch = SampleColumns::default();
        for (member, sources) in sources.iter().enumerate() {
            let labels = labels_of(head, files, sources[0], &mut Vec::new());
            from_files(member, &labels, &mut batch)?;
            let of_head = sources.last().filter(|source| source.origin == HEAD);
            if let Some((head, source)) = head.zip(of_head) {
                head.read(source.row as usize, range, &mut scratch)?;
                batch.merge(scratch.slices());
            }
            batch.end_series(&labels);
        }
        Ok(batch)
    }
}
