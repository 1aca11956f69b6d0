//! Assembles each series of a batch from its sources: first the data files in time order, then the head.

use pharos_model::TimeRange;

use super::batch::DecodedSeries;
use super::file_samples::{FileSamples, merge_visible, rows_by_series};
use super::files::SelectedFile;
use super::overlap::{Layer, merge_layers};
use super::resolution::DownsampledSpan;
use super::series_sources::{HEAD, Source, are_consecutive, fill_label_bytes};
use crate::datafile::RowReader;
use crate::head::HeadSelection;
use crate::read::histograms::{HistogramDetail, HistogramRequest};
use crate::read::{Aggregate, Downsampling, Projection, ReadError, SampleColumns};

/// The series of one batch and their sources.
pub(super) struct Assembly<'a> {
    pub head: Option<&'a HeadSelection>,
    pub files: &'a [SelectedFile],
    pub sources: &'a [Vec<Source>],
    pub range: TimeRange,
    /// What the request reads from downsampled files.
    pub downsampling: Downsampling,
    pub projection: Projection,
}

impl Assembly<'_> {
    /// Assembles the batch from rows that were already decoded file by file.
    pub(super) fn of_parts(&self, parts: &[FileSamples]) -> Result<DecodedSeries, ReadError> {
        let of_series = rows_by_series(parts, self.sources.len());
        self.assemble(DecodedSeries::default(), |member, at, labels, batch| {
            let (part, piece) = of_series[member][at];
            merge_visible(batch, part.samples(piece), &self.files[part.file].deleted_ranges(labels));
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

        let mut batch = DecodedSeries::default();
        let mut scratch = SampleColumns::default();
        let all = (0..self.sources.len()).flat_map(in_files);
        let floats: usize =
            all.map(|source| readers[source.origin as usize].floats_within(source.row, self.range)).sum();
        // Add some slack, because the count is only an estimate for rows that extend beyond the range.
        batch.reserve(floats + floats / 16);

        self.assemble(batch, |member, at, labels, batch| {
            let source = &self.sources[member][at];
            let file = source.origin as usize;
            let row = source.row;
            let reader = &mut readers[file];
            let wanted = HistogramRequest { range: self.range, form: forms[member] };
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
            Ok(())
        })
    }

    /// Builds every series. `from_file` merges one source into a series. It receives the position of the series in the
    /// batch and that of the source in the series.
    pub(super) fn assemble(
        &self,
        mut batch: DecodedSeries,
        mut from_file: impl FnMut(usize, usize, &[u8], &mut DecodedSeries) -> Result<(), ReadError>,
    ) -> Result<DecodedSeries, ReadError> {
        let Self { head, files, sources, range, downsampling, projection } = *self;
        // A tombstone may match any label.
        let projection = if files.iter().all(|file| file.hidden.is_empty()) { projection } else { Projection::ALL };

        let mut scratch = SampleColumns::default();
        let mut labels = Vec::new();
        for (member, sources) in sources.iter().enumerate() {
            fill_label_bytes(head, files, sources[0], &projection, &mut labels);
            let mut read = |at: usize, series: &mut DecodedSeries| -> Result<(), ReadError> {
                let Some(head) = head.filter(|_| sources[at].origin == HEAD) else {
                    return from_file(member, at, &labels, series);
                };
                head.read(sources[at].row as usize, range, &mut scratch)?;
                series.merge(scratch.slices());
                Ok(())
            };

            if self.has_overlapping_aggregates(sources) {
                merge_layers(&self.layers(sources, read)?, downsampling.aggregate, range, &mut batch);
            } else {
                (0..sources.len()).try_for_each(|at| read(at, &mut batch))?;
            }
            batch.end_series(&labels, sources.iter().filter_map(|source| self.downsampled_span(source)));
        }
        Ok(batch)
    }

    /// Returns whether a downsampled row may represent samples that another source of the series also has.
    fn has_overlapping_aggregates(&self, sources: &[Source]) -> bool {
        let times = |source: &Source| source.times(self.head, self.files);
        let overlaps_another = |source: &Source| {
            let own = times(source);
            sources.iter().any(|other| other.origin != source.origin && times(other).overlaps(own))
        };
        // The last sample of a window is deduplicated by its timestamp, unless that is only an estimate.
        let needs_layer =
            |copy: &SelectedFile| self.downsampling.aggregate != Aggregate::Last || copy.has_imported_windows;
        !are_consecutive(sources, self.head, self.files)
            && sources.iter().any(|source| self.past_raw(source).is_some_and(needs_layer) && overlaps_another(source))
    }

    /// Reads each downsampled file whose raw file has expired into a layer of its own, and all other sources into the
    /// first layer.
    fn layers(
        &self,
        sources: &[Source],
        mut read: impl FnMut(usize, &mut DecodedSeries) -> Result<(), ReadError>,
    ) -> Result<Vec<Layer>, ReadError> {
        let mut layers = vec![Layer::default()];
        for (at, source) in sources.iter().enumerate() {
            match self.past_raw(source) {
                Some(copy) => {
                    let mut series = DecodedSeries::default();
                    read(at, &mut series)?;
                    let first_ts = copy.row_times(source.row).start_ms;
                    let imported_from_ms = copy.has_imported_windows.then_some(first_ts);
                    layers.push(Layer { series, resolution_ms: copy.resolution_ms, imported_from_ms });
                }
                None => read(at, &mut layers[0].series)?,
            }
        }

        // The finer of two layers with the same samples must win.
        layers.sort_by_key(|layer| layer.resolution_ms);
        Ok(layers)
    }

    fn downsampled_span(&self, source: &Source) -> Option<DownsampledSpan> {
        let is_listed = |file: &&SelectedFile| file.is_past_raw() || file.is_copy() && self.downsampling.for_estimates;
        let copy = self.files.get(source.origin as usize).filter(is_listed)?;
        Some(DownsampledSpan {
            times: copy.row_times(source.row),
            resolution_ms: copy.resolution_ms,
            tail_secs: copy.file.index().row_layout(source.row).tail_secs,
            is_imported: copy.has_imported_windows,
            is_past_raw: copy.is_past_raw(),
        })
    }

    fn past_raw(&self, source: &Source) -> Option<&SelectedFile> {
        self.files.get(source.origin as usize).filter(|selected| selected.is_past_raw())
    }
}
