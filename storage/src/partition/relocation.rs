//! Frees chunk files that only idle heads still need.
//!
//! Files are removed oldest first, and an idle head is sealed a day late. Its few chunks would keep a day of everyone's
//! files. Moving them changes no result, so replicas need not agree on it.

use std::collections::HashSet;

use pharos_model::TimestampMs;

use super::state::State;

/// Chunks are moved only if that frees at least this many times as many.
const GAIN_MIN: usize = 4;
/// The most that one command copies, because appends wait for it. The next dropped block continues the work.
const MOVED_BYTES_MAX: usize = 16 << 20;
/// A head with more chunks than this is unlikely to fit into [`MOVED_BYTES_MAX`], and is not tried.
const HEAD_CHUNKS_MAX: usize = 64 << 10;

impl State {
    /// Moves the chunks of heads that have no sample at or after `idle_before_ms`, where that is worthwhile.
    pub(super) fn relocate_idle_heads(&mut self, idle_before_ms: TimestampMs) {
        let mut budget_bytes = MOVED_BYTES_MAX;
        for number in self.heads_to_relocate(idle_before_ms) {
            if !self.heads[number as usize].relocate_chunks(&mut self.files, &mut budget_bytes) {
                return;
            }
        }
    }

    /// Returns the heads to move, starting with those that keep the oldest file.
    fn heads_to_relocate(&self, idle_before_ms: TimestampMs) -> Vec<u32> {
        let mut numbers = Vec::new();
        let mut seen = HashSet::new();
        let mut moved = 0;
        let mut freed = 0;
        let mut worthwhile = 0;
        let closed_files = self.files.list().iter().count().saturating_sub(1);

        'files: for (_, coverage) in self.files.with_coverage().take(closed_files) {
            for part in coverage {
                freed += part.chunks as usize;
                let head = &self.heads[part.head as usize];
                if part.newest_ts < head.dropped_until_ms() || !seen.insert(part.head) {
                    continue;
                }

                let chunks = self.files.chunks_of(part.head);
                if !head.ends_before(idle_before_ms) || chunks > HEAD_CHUNKS_MAX {
                    break 'files;
                }
                moved += chunks;
                numbers.push(part.head);
            }

            if moved * GAIN_MIN <= freed {
                worthwhile = numbers.len();
            }
        }

        numbers.truncate(worthwhile);
        numbers
    }
}
