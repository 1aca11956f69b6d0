//! Copies the full chunks of a head to the newest chunk file, so that older files can be removed.

use pharos_model::TimestampMs;

use super::Head;
use super::lookup::ChunkWalk;
use crate::chunk::chunk_file::{ChunkBytes, ChunkHeader, ChunkPtr};
use crate::chunk::files::{ChunkFileList, ChunkFiles};

/// The full chunks of one series, most recently cut first.
struct Chain {
    slot: usize,
    chunks: Vec<(ChunkHeader, ChunkBytes)>,
}

impl Head {
    /// Returns whether all samples are older than `ts`.
    pub(crate) fn ends_before(&self, ts: TimestampMs) -> bool {
        self.max_ts < Some(ts)
    }

    /// Copies all full chunks and subtracts their size from `budget_bytes`. Returns false, and leaves the head as it
    /// is, if they exceed the budget or one is unreadable.
    pub(crate) fn relocate_chunks(&mut self, files: &mut ChunkFiles, budget_bytes: &mut usize) -> bool {
        let Some(chains) = self.read_chains(files.list(), budget_bytes) else { return false };
        files.forget_head(self.head_number);
        for Chain { slot, chunks } in chains {
            let mut prev = ChunkPtr::NONE;
            for (header, chunk) in chunks.into_iter().rev() {
                let header = ChunkHeader { prev, ..header };
                prev = files.append(self.head_number, &header, chunk.stream(), chunk.start_timestamps());
                self.series[slot].last_chunk = prev;
            }
        }
        true
    }

    fn read_chains(&self, files: &ChunkFileList, budget_bytes: &mut usize) -> Option<Vec<Chain>> {
        let mut chains = Vec::new();
        let mut chunk = ChunkBytes::default();
        for slot in self.index.live_slots().iter().map(|slot| slot as usize) {
            let series = &self.series[slot];
            let mut chunks = Vec::new();
            let mut walk = ChunkWalk::new(files, series.series, series.last_chunk, TimestampMs::MIN);
            while let Some(header) = walk.next(&mut chunk).transpose().ok()? {
                *budget_bytes = budget_bytes.checked_sub(chunk.len())?;
                chunks.push((header, std::mem::take(&mut chunk)));
            }
            if !chunks.is_empty() {
                chains.push(Chain { slot, chunks });
            }
        }
        Some(chains)
    }
}
