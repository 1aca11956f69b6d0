//! Merges the selections of a tenant's late heads into that of its head, so that readers see a single head.

use std::collections::{BTreeMap, HashMap};

use pharos_model::{TimeRange, TimestampMs};

use super::{HeadSelection, SelectedSeries, retain_samples, sort_columns};
use crate::chunk::chunk_file::{ChunkKind, ChunkPtr};
use crate::read::{ReadError, SampleColumns, histograms};
use crate::record::SeriesRef;

/// The late samples of a selection.
#[derive(Debug, Default)]
pub(super) struct LateSelections {
    /// The selections that have series, oldest head first.
    pub(super) heads: Vec<HeadSelection>,
    rows: HashMap<SeriesRef, Vec<LateRow>>,
}

/// A series in one of [`LateSelections::heads`].
#[derive(Clone, Copy, Debug)]
struct LateRow {
    head: usize,
    row: usize,
}

impl HeadSelection {
    /// Adds the selections of late heads, oldest head first. A series that only they have gets a row of its own.
    pub(crate) fn with_late(mut self, mut heads: Vec<Self>) -> Self {
        heads.retain(|head| !head.is_empty());
        if heads.is_empty() {
            return self;
        }

        let mut by_labels: BTreeMap<&[u8], Vec<LateRow>> = BTreeMap::new();
        for (head, selection) in heads.iter().enumerate() {
            for row in 0..selection.len() {
                by_labels.entry(selection.label_bytes(row)).or_default().push(LateRow { head, row });
            }
        }

        let mut rows = HashMap::new();
        for (at, series) in self.series.iter().enumerate() {
            rows.extend(by_labels.remove(self.label_bytes(at)).map(|late| (series.series, late)));
        }

        for (labels, late) in by_labels {
            // References are unique across the heads of a partition.
            let series = heads[late[0].head].series[late[0].row].series;
            self.push_without_samples(series, labels);
            rows.insert(series, late);
        }

        for head in &mut heads {
            // Merging changes the predecessors of histograms, so resets can only be detected from their buckets.
            head.totals_only = false;
            self.has_start_timestamps |= head.has_start_timestamps;
            self.min_ts = self.min_ts.into_iter().chain(head.min_ts).min();
        }

        Self { totals_only: false, late: LateSelections { heads, rows }, ..self }
    }

    pub(super) fn push_without_samples(&mut self, series: SeriesRef, labels: &[u8]) {
        self.series.push(SelectedSeries {
            series,
            last_chunk: ChunkPtr::NONE,
            labels_at: self.labels.len(),
            stream_at: 0,
            out_of_order_at: 0,
            labels_len: labels.len() as u32,
            out_of_order_len: 0,
            stream_len: 0,
            open_count: 0,
            open_kind: ChunkKind::Float,
        });
        self.labels.extend_from_slice(labels);
    }
}

impl LateSelections {
    /// Merges the late samples of a series into `out`. The sample that was stored first keeps its timestamp.
    pub(super) fn read(&self, series: SeriesRef, range: TimeRange, out: &mut SampleColumns) -> Result<(), ReadError> {
        let mut late = SampleColumns::default();
        for &LateRow { head, row } in self.rows.get(&series).into_iter().flatten() {
            self.heads[head].read(row, range, &mut late)?;
            merge_into(out, &mut late);
        }
        Ok(())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let rows = self.rows.len() * (size_of::<(SeriesRef, Vec<LateRow>)>() + size_of::<LateRow>());
        rows + self.heads.iter().map(HeadSelection::memory_bytes).sum::<usize>()
    }
}

/// Moves the samples of `more` into `out`, except for those whose timestamps `out` already has.
pub(super) fn merge_into(out: &mut SampleColumns, more: &mut SampleColumns) {
    let is_new = |ts| out.ts.binary_search(&ts).is_err() && out.histogram_ts.binary_search(&ts).is_err();
    retain_samples(more, is_new);
    append_start_timestamps(&mut out.start_ts, out.ts.len(), &more.start_ts);
    append_start_timestamps(&mut out.histogram_start_ts, out.histogram_ts.len(), &more.histogram_start_ts);
    out.ts.append(&mut more.ts);
    out.values.append(&mut more.values);
    out.histogram_ts.append(&mut more.histogram_ts);
    out.histograms.append(&mut more.histograms);
    out.complete_start_timestamps();
    sort_columns(out);
    histograms::sort(out);
}

/// Appends to the optional column of start timestamps of `samples` samples.
fn append_start_timestamps(column: &mut Vec<TimestampMs>, samples: usize, more: &[TimestampMs]) {
    if !more.is_empty() {
        column.resize(samples, 0);
        column.extend_from_slice(more);
    }
}
