//! Serialization of a head as part of a checkpoint. Layout: `docs/format/head-snapshot.md`.
//!
//! Series are written in reference order and label pairs in order of first use, so that decoding fills every table
//! sequentially. Encoding and decoding a head is also how it reclaims the memory of removed series.

mod capture;
mod delta_ids;
mod histograms;
mod releases;
mod start_timestamps;

use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};
use pharos_model::{Exemplar, LabelSet, TenantId, TimeRange, TimestampMs};

use super::ended::Activity;
use super::{Head, HeadOptions, Series};
use crate::chunk::arena::ChunkArena;
use crate::chunk::chunk_file::ChunkPtr;
use crate::chunk::codec::{OpenChunk, OpenChunkState};
use crate::head::out_of_order::OUT_OF_ORDER_SAMPLES_MAX;
use crate::head::refs::SeriesRefTable;
use crate::index::{LABELS_MAX, Slot};
use crate::record::SeriesRef;

pub(crate) use capture::HeadCapture;

impl Head {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.capture().encode(self, usize::MAX, out);
    }

    /// Writes the fields that precede the label pairs.
    fn encode_start(&self, out: &mut Vec<u8>) {
        put_prefixed(out, self.tenant.as_str().as_bytes());
        put_signed(out, self.sealed_until_ms);
        put_signed(out, self.dropped_until_ms);
        put_time(out, self.min_ts);
        put_time(out, self.max_ts);
        put_varint(out, self.occupied.len() as u64);
        self.occupied.iter().for_each(|&cell| put_signed(out, cell));
    }

    /// Writes the fields that follow the series.
    fn encode_end(&self, out: &mut Vec<u8>) {
        self.encode_out_of_order(out);
        self.encode_tombstones(out);
        self.encode_exemplars(out);
        self.encode_histograms(out);
        self.encode_start_timestamps(out);
        self.encode_delta_ids(out);
        self.encode_releases(out);
    }

    /// Returns whether the start timestamps are written, which they also are if a later section is.
    fn encodes_start_timestamps(&self) -> bool {
        self.start_timestamps.any || self.encodes_delta_ids()
    }

    fn encodes_delta_ids(&self) -> bool {
        !self.delta_ids.is_empty() || self.releases.generation > 0
    }

    fn by_reference<'a, V>(&self, of: impl Iterator<Item = (&'a Slot, &'a V)>) -> Vec<(SeriesRef, (&'a Slot, &'a V))> {
        let mut sorted: Vec<_> = of.map(|(slot, value)| (self.series_at(*slot), (slot, value))).collect();
        sorted.sort_unstable_by_key(|(series, _)| *series);
        sorted
    }

    fn encode_out_of_order(&self, out: &mut Vec<u8>) {
        let mut out_of_order: Vec<_> =
            self.out_of_order.iter().map(|(&slot, buffer)| (self.series_at(slot), buffer)).collect();
        out_of_order.sort_unstable_by_key(|&(series, _)| series);
        put_varint(out, out_of_order.len() as u64);
        for (series, buffer) in out_of_order {
            put_varint(out, u64::from(series.0));
            put_varint(out, buffer.len() as u64);
            for (ts, value_bits) in buffer {
                put_signed(out, *ts);
                out.extend_from_slice(&value_bits.to_le_bytes());
            }
        }
    }

    fn encode_tombstones(&self, out: &mut Vec<u8>) {
        let mut tombstones: Vec<_> = self.tombstones.iter().collect();
        tombstones.sort_unstable_by_key(|&(series, _)| series);
        put_varint(out, tombstones.len() as u64);
        for (series, ranges) in tombstones {
            put_varint(out, u64::from(series.0));
            put_varint(out, ranges.len() as u64);
            for range in ranges.iter() {
                put_signed(out, range.start_ms);
                put_signed(out, range.end_ms);
            }
        }
    }

    fn encode_exemplars(&self, out: &mut Vec<u8>) {
        put_varint(out, self.exemplars.len() as u64);
        for (series, exemplar) in self.exemplars.iter() {
            put_varint(out, u64::from(series.0));
            put_signed(out, exemplar.ts);
            out.extend_from_slice(&exemplar.value.to_bits().to_le_bytes());
            put_prefixed(out, exemplar.labels.as_bytes());
        }
    }

    /// Decodes a head and registers its series in `refs`.
    pub(crate) fn decode(
        reader: &mut Reader<'_>,
        head_number: u32,
        options: HeadOptions,
        refs: &mut SeriesRefTable,
    ) -> Result<Self, Malformed> {
        let tenant = TenantId::new(reader.prefixed_str("tenant id")?).map_err(|_| Malformed("tenant id"))?;
        let mut head = Self::new(tenant, head_number, options);
        head.sealed_until_ms = reader.signed("seal floor")?;
        head.dropped_until_ms = reader.signed("drop floor")?;
        head.min_ts = take_time(reader)?;
        head.max_ts = take_time(reader)?;
        let cells = bounded(reader, "occupied cell")?;
        head.occupied = (0..cells).map(|_| reader.signed("occupied cell")).collect::<Result<_, _>>()?;

        let mut scratch = Scratch { known_pairs: head.decode_pairs(reader)?, ..Scratch::default() };
        let count = reader.varint32("count of series")?;
        let mut last_ref = 0_u32;
        for _ in 0..count {
            let step = reader.varint32("series reference")?;
            last_ref = last_ref.checked_add(step).ok_or(Malformed("series reference"))?;
            head.decode_series(SeriesRef(last_ref), reader, &mut scratch, refs)?;
        }

        head.decode_out_of_order(reader, refs)?;
        head.decode_tombstones(reader, refs)?;
        head.decode_exemplars(reader, refs)?;
        head.decode_histograms(reader, refs)?;
        head.decode_start_timestamps(reader, refs)?;
        head.decode_delta_ids(reader, refs)?;
        head.decode_releases(reader, refs)?;

        for slot in (0..count).map(Slot) {
            head.note_newest(slot, head.newest_bits(slot));
        }
        head.index.optimize();
        Ok(head)
    }

    fn decode_pairs(&mut self, reader: &mut Reader<'_>) -> Result<Vec<u32>, Malformed> {
        const FIELD: &str = "label pair";
        let count = bounded(reader, FIELD)?;
        let mut pairs = Vec::with_capacity(count);
        for _ in 0..count {
            let piece = reader.prefixed(FIELD)?;
            let is_one_label = LabelSet::from_canonical(piece).is_ok_and(|label| label.len() == 1);
            if !is_one_label {
                return Err(Malformed(FIELD));
            }
            pairs.push(self.index.intern(piece));
        }
        Ok(pairs)
    }

    fn decode_series(
        &mut self,
        series: SeriesRef,
        reader: &mut Reader<'_>,
        scratch: &mut Scratch,
        refs: &mut SeriesRefTable,
    ) -> Result<(), Malformed> {
        let labels = reader.varint32("count of labels")? as usize;
        if labels > LABELS_MAX {
            return Err(Malformed("count of labels"));
        }

        scratch.pairs.clear();
        for _ in 0..labels {
            let number = reader.varint32("number of a label pair")? as usize;
            scratch.pairs.push(*scratch.known_pairs.get(number).ok_or(Malformed("number of a label pair"))?);
        }

        let last_chunk = ChunkPtr::from_bits(reader.varint("location of a chunk")?);
        let chunk = decode_open_chunk(reader, &mut self.pool)?;
        self.open_chunks += usize::from(chunk.count() > 0);

        let slot = self.index.insert_pairs(&scratch.pairs, &mut scratch.labels);
        self.register_series(slot, Series { chunk, last_chunk, series, activity: Activity::Unknown });
        if refs.set_slot(self.head_number, series, slot) { Ok(()) } else { Err(Malformed("series reference")) }
    }

    fn decode_out_of_order(&mut self, reader: &mut Reader<'_>, refs: &SeriesRefTable) -> Result<(), Malformed> {
        const FIELD: &str = "late samples";
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let count = bounded(reader, FIELD)?;
            if count >= OUT_OF_ORDER_SAMPLES_MAX {
                return Err(Malformed(FIELD));
            }
            let buffer =
                (0..count).map(|_| Ok((reader.signed(FIELD)?, reader.u64(FIELD)?))).collect::<Result<_, _>>()?;
            self.out_of_order.insert(slot, buffer);
        }
        Ok(())
    }

    fn decode_tombstones(&mut self, reader: &mut Reader<'_>, refs: &SeriesRefTable) -> Result<(), Malformed> {
        const FIELD: &str = "deleted ranges";
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let count = bounded(reader, FIELD)?;
            let range = |_| Ok(TimeRange::new(reader.signed(FIELD)?, reader.signed(FIELD)?));
            let ranges = (0..count).map(range).collect::<Result<_, _>>()?;
            self.tombstones.insert(self.series_at(slot), ranges);
        }
        Ok(())
    }

    fn decode_exemplars(&mut self, reader: &mut Reader<'_>, refs: &SeriesRefTable) -> Result<(), Malformed> {
        const FIELD: &str = "exemplar";
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let ts = reader.signed(FIELD)?;
            let value = f64::from_bits(reader.u64(FIELD)?);
            let labels = LabelSet::from_canonical(reader.prefixed(FIELD)?).map_err(|_| Malformed(FIELD))?;
            self.exemplars.restore(self.series_at(slot), Exemplar { labels, value, ts });
        }
        Ok(())
    }

    /// Reads a series reference and returns the slot of that series.
    fn decode_live(
        &self,
        reader: &mut Reader<'_>,
        refs: &SeriesRefTable,
        field: &'static str,
    ) -> Result<Slot, Malformed> {
        let series = SeriesRef(reader.varint32(field)?);
        refs.resolve(self.head_number, series).ok_or(Malformed(field))
    }
}

/// Buffers that are reused while decoding series.
#[derive(Default)]
struct Scratch {
    /// Maps the number of a pair in the checkpoint to its number in the index.
    known_pairs: Vec<u32>,
    pairs: Vec<u32>,
    labels: Vec<u8>,
}

fn decode_open_chunk(reader: &mut Reader<'_>, pool: &mut ChunkArena) -> Result<OpenChunk, Malformed> {
    const FIELD: &str = "open chunk";
    let newest_ts = reader.i64(FIELD)?;
    let newest_bits = reader.u64(FIELD)?;
    let bits = u16::try_from(reader.varint(FIELD)?).map_err(|_| Malformed(FIELD))?;
    let mut state = OpenChunkState { newest_ts, newest_bits, step: 0, bits, count: 0, leading: 0, significant: 0 };
    if bits == 0 {
        return OpenChunk::restore(pool, state, &[]);
    }
    state.step = reader.varint32(FIELD)?;
    state.count = reader.u8(FIELD)?;
    state.leading = reader.u8(FIELD)?;
    state.significant = reader.u8(FIELD)?;
    OpenChunk::restore(pool, state, reader.bytes(usize::from(bits).div_ceil(8), FIELD)?)
}

/// Reads a count of items that take at least one byte each, and rejects it if it exceeds the remaining input.
fn bounded(reader: &mut Reader<'_>, field: &'static str) -> Result<usize, Malformed> {
    let count = reader.varint32(field)? as usize;
    if count > reader.rest().len() { Err(Malformed(field)) } else { Ok(count) }
}

fn put_time(out: &mut Vec<u8>, ts: Option<TimestampMs>) {
    out.push(u8::from(ts.is_some()));
    if let Some(ts) = ts {
        put_signed(out, ts);
    }
}

fn take_time(reader: &mut Reader<'_>) -> Result<Option<TimestampMs>, Malformed> {
    match reader.u8("presence of a time")? {
        0 => Ok(None),
        1 => reader.signed("time").map(Some),
        _ => Err(Malformed("presence of a time")),
    }
}
