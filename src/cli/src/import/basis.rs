//! Digests what must stay the same for a time of a block to be imported again.
//!
//! A run cannot take back what an earlier one has stored. If a block leaves other samples to its replicas than it did
//! then, some scrapes would be stored from both.

use std::collections::BTreeMap;

use pharos_model::{BlockSpan, TimestampMs};
use pharos_tsdb_block::{SeriesRef, crc32c};

#[derive(Clone, Debug, Default)]
pub(super) struct Basis {
    /// The digest of what concerns all times.
    fixed: u32,
    /// The digest of the samples that are left to other replicas, from each cut to the next one.
    yielded: BTreeMap<TimestampMs, u32>,
}

impl Basis {
    /// `cuts` must include both ends of each span whose digest is needed.
    pub(super) fn new(cuts: impl IntoIterator<Item = TimestampMs>) -> Self {
        Self { fixed: 0, yielded: cuts.into_iter().map(|cut| (cut, 0)).collect() }
    }

    pub(super) fn add(&mut self, digest: u32) {
        self.fixed = self.fixed.wrapping_add(digest);
    }

    pub(super) fn add_yielded(&mut self, series: SeriesRef, ts: TimestampMs) {
        if let Some((_, digest)) = self.yielded.range_mut(..=ts).next_back() {
            let sample = [(series.0 as i64).to_le_bytes(), ts.to_le_bytes()];
            // A checksum is linear, so the low bits of a sum of regular ones could cancel out.
            let mixed = crc32c(sample.as_flattened()).wrapping_mul(0x9E37_79B1).rotate_left(16);
            *digest = digest.wrapping_add(mixed);
        }
    }

    /// Returns the digest of a span. It does not depend on the other cuts, so runs with other times can compare it.
    pub(super) fn of(&self, span: BlockSpan) -> u32 {
        let within = self.yielded.range(span.start_ms..).take_while(|(cut, _)| **cut < span.end_ms);
        within.fold(self.fixed, |sum, (_, digest)| sum.wrapping_add(*digest))
    }
}
