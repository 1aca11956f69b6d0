//! Out-of-order floats, which are older than the newest sample of their series. They are collected in a sorted buffer
//! and then cut into separate chunks.

use pharos_model::TimestampMs;

use super::Head;
use crate::chunk::chunk_file::{ChunkHeader, ChunkKind};
use crate::chunk::codec::OpenChunk;
use crate::chunk::files::ChunkFiles;
use crate::index::Slot;

/// Number of buffered out-of-order floats of a series at which they are cut into a chunk.
pub(super) const OUT_OF_ORDER_SAMPLES_MAX: usize = 32;

/// Buffered timestamps and value bits, in ascending time order with unique timestamps.
pub(super) type OutOfOrderBuffer = Vec<(TimestampMs, u64)>;

impl Head {
    /// Inserts an out-of-order float at a timestamp that the series does not have yet.
    pub(super) fn insert_out_of_order(&mut self, slot: Slot, ts: TimestampMs, value_bits: u64, files: &mut ChunkFiles) {
        let buffer = self.out_of_order.entry(slot).or_default();
        let at = buffer.partition_point(|&(other, _)| other < ts);
        buffer.insert(at, (ts, value_bits));
        if buffer.len() >= OUT_OF_ORDER_SAMPLES_MAX {
            self.cut_out_of_order(slot, files);
        }
    }

    /// Moves the buffered out-of-order floats of a series to the chunk files.
    fn cut_out_of_order(&mut self, slot: Slot, files: &mut ChunkFiles) {
        let Some(samples) = self.out_of_order.remove(&slot) else { return };
        let mut chunk = OpenChunk::EMPTY;
        let mut times = Vec::with_capacity(samples.len());
        for (ts, value_bits) in samples {
            if !chunk.try_append(&mut self.pool, ts, value_bits) {
                self.write_out_of_order(slot, &mut chunk, &mut times, files);
                let stored = chunk.try_append(&mut self.pool, ts, value_bits);
                assert!(stored, "an empty chunk takes any sample");
            }
            times.push(ts);
        }
        self.write_out_of_order(slot, &mut chunk, &mut times, files);
    }

    /// Writes a chunk whose samples are at `times`, and clears both.
    fn write_out_of_order(
        &mut self,
        slot: Slot,
        chunk: &mut OpenChunk,
        times: &mut Vec<TimestampMs>,
        files: &mut ChunkFiles,
    ) {
        let start_timestamps = self.start_timestamps.cut_out_of_order(slot, times);
        times.clear();

        let series = &mut self.series[slot.0 as usize];
        let mut stream = Vec::with_capacity(chunk.byte_len());
        chunk.copy_to(&self.pool, &mut stream);
        let header = ChunkHeader {
            series: series.series,
            prev: series.last_chunk,
            max_ts: chunk.newest_ts(),
            count: chunk.count(),
            out_of_order: true,
            kind: ChunkKind::Float,
        };

        series.last_chunk = files.append(self.head_number, &header, &stream, &start_timestamps);
        chunk.clear(&mut self.pool);
    }
}
