//! Copies the state that a selection needs from a head, under the partition's lock.

use pharos_model::TimestampMs;
use roaring::RoaringBitmap;

use super::super::lookup::first_ts;
use super::super::start_timestamps::OutOfOrderStartTimestamps;
use super::super::{AddedSamples, Head, Series};
use super::decoding::SelectedStartTimestamps;
use super::{HeadSelection, SelectedSeries};
use crate::chunk::chunk_file::{ChunkKind, ChunkPtr};
use crate::chunk::codec::OpenChunk;
use crate::chunk::files::ChunkFiles;
use crate::index::{RegexMatches, Slot, Undecided};
use crate::read::{Projection, SelectRequest};

/// The buffers start with room for up to this many series of these usual sizes. Growing them from nothing would be
/// half of the cost of a small selection.
const RESERVED_SERIES_MAX: usize = 256;
const LABEL_BYTES: usize = 160;
const STREAM_BYTES: usize = 96;

impl Head {
    /// Returns whether the head has dropped all of the requested range, so that only data files have it.
    pub(crate) fn has_dropped(&self, request: &SelectRequest) -> bool {
        request.range.end_ms < self.dropped_until_ms
    }

    /// Returns `false` if a quick look shows that a selection would have no samples.
    pub(crate) fn may_match(&self, request: &SelectRequest) -> bool {
        !self.has_dropped(request) && self.index.may_match(&request.matchers)
    }

    /// Selects the series that satisfy the matchers, except those whose newest sample is before the range. The `hidden`
    /// samples are treated as deleted.
    pub(crate) fn select(
        &self,
        request: &SelectRequest,
        projection: Projection,
        files: &ChunkFiles,
        regex_matches: &RegexMatches,
        hidden: &[AddedSamples],
    ) -> Result<HeadSelection, Undecided> {
        let slots = match self.has_dropped(request) {
            true => RoaringBitmap::new(),
            false => self.index.select_by(&request.matchers, regex_matches)?,
        };
        Ok(self.select_slots(request, projection, files, &slots, hidden))
    }

    /// Selects like [`Self::select`], with `slots` in place of the matchers.
    pub(crate) fn select_slots(
        &self,
        request: &SelectRequest,
        projection: Projection,
        files: &ChunkFiles,
        slots: &RoaringBitmap,
        hidden: &[AddedSamples],
    ) -> HeadSelection {
        let mut selection = HeadSelection {
            segments: files.list().clone(),
            projection,
            totals_only: request.totals_only,
            complete_from_ms: self.dropped_until_ms,
            min_ts: self.min_ts,
            tombstones: self.hidden_ranges(slots, request.range, hidden),
            has_start_timestamps: request.start_timestamps && self.start_timestamps.any,
            ..HeadSelection::empty(request.range)
        };

        let expected = RESERVED_SERIES_MAX.min(slots.len() as usize);
        selection.series.reserve(expected);
        selection.labels.reserve(expected * LABEL_BYTES);
        match request.newest_only {
            true => selection.out_of_order.reserve(expected),
            false => selection.streams.reserve(expected * STREAM_BYTES),
        }

        let is_in_order = files.is_in_order_from(request.range.start_ms);
        self.index.visit_preloaded(slots, |some| self.copy_some(request, is_in_order, some, &mut selection));
        selection
    }

    /// Copies a few series. `is_in_order` says that no out-of-order chunk reaches into the range.
    fn copy_some(&self, request: &SelectRequest, is_in_order: bool, slots: &[Slot], selection: &mut HeadSelection) {
        let range = request.range;
        let all = slots.iter().map(|slot| (*slot, &self.series[slot.0 as usize]));
        // A series without samples has the minimum timestamp.
        let from_ms = range.start_ms.max(TimestampMs::MIN + 1);
        let in_range = all.filter(|(_, series)| series.chunk.newest_ts() >= from_ms);
        // This holds for most series that remote write sends.
        let has_one_sample = |slot: &Slot, chunk: &OpenChunk| {
            is_in_order
                && chunk.previous_ts().is_some_and(|ts| ts < range.start_ms)
                && !self.out_of_order.contains_key(slot)
                && !self.out_of_order_histograms.contains_key(slot)
        };
        let needs_stream = |(slot, Series { chunk, .. }): &(Slot, &Series)| {
            chunk.newest_ts() > range.end_ms || !(request.newest_only || has_one_sample(slot, chunk))
        };

        OpenChunk::preload_streams(&self.pool, in_range.clone().filter(needs_stream).map(|(_, series)| &series.chunk));
        for (slot, series) in in_range {
            let has_hidden = selection.tombstones.contains_key(&series.series);
            if needs_stream(&(slot, series)) || has_hidden || self.tombstones.contains_key(&series.series) {
                self.copy_series(slot, series, is_in_order, selection);
            } else {
                self.copy_newest(slot, series, selection);
            }
        }
    }

    /// Copies only the newest sample of a series. It goes into the out-of-order buffer of the selection, so that
    /// nothing needs decoding.
    fn copy_newest(&self, slot: Slot, series: &Series, selection: &mut HeadSelection) {
        let labels_at = selection.labels.len();
        self.index.copy_projected(slot, &selection.projection, &mut selection.labels);

        let out_of_order_at = selection.out_of_order.len();
        if selection.has_start_timestamps {
            let newest = self.start_timestamps.newest(slot, self.open_count(slot));
            let out_of_order = OutOfOrderStartTimestamps::from([(series.chunk.newest_ts(), newest)]);
            selection
                .start_timestamps
                .insert(series.series, SelectedStartTimestamps { open: Vec::new(), out_of_order });
        }
        match self.histograms.get(&slot) {
            Some(open) => {
                let newest = vec![(open.newest_ts(), open.newest().clone())];
                selection.out_of_order_histograms.insert(series.series, newest);
            }
            None => selection.out_of_order.push((series.chunk.newest_ts(), series.chunk.newest_bits())),
        }

        selection.series.push(SelectedSeries {
            series: series.series,
            last_chunk: ChunkPtr::NONE,
            labels_at,
            stream_at: 0,
            out_of_order_at,
            labels_len: (selection.labels.len() - labels_at) as u32,
            out_of_order_len: (selection.out_of_order.len() - out_of_order_at) as u16,
            stream_len: 0,
            open_count: 0,
            open_kind: ChunkKind::Float,
        });
    }

    fn copy_series(&self, slot: Slot, series: &Series, is_in_order: bool, selection: &mut HeadSelection) {
        let labels_at = selection.labels.len();
        self.index.copy_projected(slot, &selection.projection, &mut selection.labels);

        let stream_at = selection.streams.len();
        let open = self.histograms.get(&slot);
        match open {
            Some(chunk) => selection.streams.extend_from_slice(chunk.stream()),
            None => series.chunk.copy_to(&self.pool, &mut selection.streams),
        }
        let starts_earlier = first_ts(&selection.streams[stream_at..]).is_some_and(|ts| ts <= selection.range.start_ms);
        let needs_full_chunks = !(is_in_order && open.is_none() && starts_earlier);

        let out_of_order_at = selection.out_of_order.len();
        if let Some(buffer) = self.out_of_order.get(&slot) {
            selection.out_of_order.extend_from_slice(buffer);
        }
        if let Some(out_of_order) = self.out_of_order_histograms.get(&slot) {
            selection.out_of_order_histograms.insert(series.series, out_of_order.clone());
        }

        if selection.has_start_timestamps {
            selection
                .start_timestamps
                .extend(self.copy_start_timestamps(slot).map(|start_timestamps| (series.series, start_timestamps)));
        }
        if let Some(deleted) = self.tombstones.get(&series.series) {
            selection.tombstones.entry(series.series).or_default().insert_all(deleted.iter().copied());
        }

        selection.series.push(SelectedSeries {
            series: series.series,
            last_chunk: if needs_full_chunks { series.last_chunk } else { ChunkPtr::NONE },
            labels_at,
            stream_at,
            out_of_order_at,
            labels_len: (selection.labels.len() - labels_at) as u32,
            out_of_order_len: (selection.out_of_order.len() - out_of_order_at) as u16,
            stream_len: (selection.streams.len() - stream_at) as u16,
            open_count: open.map_or(series.chunk.count(), |chunk| chunk.count()),
            open_kind: if open.is_some() { ChunkKind::Histogram } else { ChunkKind::Float },
        });
    }

    fn copy_start_timestamps(&self, slot: Slot) -> Option<SelectedStartTimestamps> {
        let open = self.start_timestamps.open.get(&slot);
        let out_of_order = self.start_timestamps.out_of_order.get(&slot);
        (open.is_some() || out_of_order.is_some()).then(|| SelectedStartTimestamps {
            open: open.map_or_else(Vec::new, |column| column.clone().into_bytes(self.open_count(slot).into())),
            out_of_order: out_of_order.cloned().unwrap_or_default(),
        })
    }
}
