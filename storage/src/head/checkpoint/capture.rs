//! Encodes a head as it was at one moment, in steps between which samples can be appended.
//!
//! Only the fixed-size state of each series is copied at that moment. Labels do not change, and open chunks only grow,
//! so both are read from the head later.
//!
//! Invariant: no series is removed from a head while a capture of it exists.

use pharos_model::binary::{put_prefixed, put_varint};

use crate::chunk::arena::ArenaPin;
use crate::chunk::chunk_file::ChunkPtr;
use crate::chunk::codec::OpenChunk;
use crate::head::{Head, Series};
use crate::index::Slot;
use crate::record::SeriesRef;

const UNUSED: u32 = u32::MAX;

/// The parts of a head that appends can change, and the progress of its encoding.
#[derive(Debug)]
pub(crate) struct HeadCapture {
    start: Vec<u8>,
    series: Vec<CapturedSeries>,
    end: Vec<u8>,
    pin: ArenaPin,
    is_sorted: bool,
    /// Number of series that have been encoded.
    encoded: usize,
    /// The position of the first series in the output, once encoding has begun.
    series_at: Option<usize>,
    pairs: PairTable,
}

#[derive(Clone, Copy, Debug)]
struct CapturedSeries {
    chunk: OpenChunk,
    last_chunk: ChunkPtr,
    series: SeriesRef,
    slot: Slot,
}

/// The label pairs that the encoded series use, in the order of their first use.
#[derive(Debug, Default)]
struct PairTable {
    /// Maps the number of a pair in the index to its number in the checkpoint.
    numbers: Vec<u32>,
    len: u32,
    bytes: Vec<u8>,
}

impl Head {
    pub(crate) fn capture(&self) -> HeadCapture {
        let mut start = Vec::new();
        let mut end = Vec::new();
        let mut series = Vec::with_capacity(self.index.len());
        self.encode_start(&mut start);
        self.encode_end(&mut end);
        series.extend(self.index.live_slots().iter().map(|slot| {
            let Series { chunk, last_chunk, series, .. } = self.series[slot as usize];
            CapturedSeries { chunk, last_chunk, series, slot: Slot(slot) }
        }));
        let pin = self.pool.pin();
        let pairs = PairTable::default();
        HeadCapture { start, series, end, pin, is_sorted: false, encoded: 0, series_at: None, pairs }
    }
}

impl HeadCapture {
    /// Does the part of the work that does not need the head, so that a caller can do it without holding a lock.
    pub(crate) fn sort(&mut self) {
        if !std::mem::replace(&mut self.is_sorted, true) {
            self.series.sort_unstable_by_key(|it| it.series);
        }
    }

    /// Returns the number of series that remain to be encoded.
    pub(crate) fn remaining(&self) -> usize {
        self.series.len() - self.encoded
    }

    /// Encodes up to `series_max` more series, and completes the output with the last. Every call must get the same
    /// `out`, to which nothing else is written in between.
    pub(crate) fn encode(&mut self, head: &Head, series_max: usize, out: &mut Vec<u8>) {
        assert!(head.pool.is_pinned_by(&self.pin), "a head was replaced during a checkpoint");
        self.sort();
        let series_at = *self.series_at.get_or_insert_with(|| {
            self.pairs.numbers = vec![UNUSED; head.index.pair_limit()];
            out.extend_from_slice(&self.start);
            out.len()
        });

        for _ in 0..series_max.min(self.remaining()) {
            let previous = self.encoded.checked_sub(1).map_or(0, |at| self.series[at].series.0);
            let series = &self.series[self.encoded];
            put_varint(out, u64::from(series.series.0 - previous));
            self.pairs.put_labels(head, series.slot, out);
            series.put_chunks(head, out);
            self.encoded += 1;
        }

        if self.remaining() == 0 {
            let mut table = Vec::with_capacity(self.pairs.bytes.len() + 10);
            put_varint(&mut table, u64::from(self.pairs.len));
            table.extend_from_slice(&self.pairs.bytes);
            put_varint(&mut table, self.series.len() as u64);
            out.splice(series_at..series_at, table);
            out.extend_from_slice(&self.end);
        }
    }
}

impl PairTable {
    fn put_labels(&mut self, head: &Head, slot: Slot, out: &mut Vec<u8>) {
        let pairs = head.index.pair_numbers(slot);
        put_varint(out, pairs.len() as u64);
        for &pair in pairs {
            let number = &mut self.numbers[pair as usize];
            if *number == UNUSED {
                *number = self.len;
                self.len += 1;
                put_prefixed(&mut self.bytes, head.index.piece(pair));
            }
            put_varint(out, u64::from(*number));
        }
    }
}

impl CapturedSeries {
    fn put_chunks(&self, head: &Head, out: &mut Vec<u8>) {
        put_varint(out, self.last_chunk.to_bits());
        let state = self.chunk.state();
        out.extend_from_slice(&state.newest_ts.to_le_bytes());
        out.extend_from_slice(&state.newest_bits.to_le_bytes());
        put_varint(out, u64::from(state.bits));
        if state.bits > 0 {
            put_varint(out, u64::from(state.step));
            out.extend_from_slice(&[state.count, state.leading, state.significant]);
            self.chunk.copy_captured_to(&head.pool, out);
        }
    }
}
