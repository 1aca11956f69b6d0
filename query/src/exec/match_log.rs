//! What the parts of a broadcast join report, so that the coordinator can fail the query as a single node would.
//!
//! Two results collide if they have the same identity at the same step, and they may be computed on different workers.
//! Each result is therefore reported as a hash of its identity, with a bitmap of its steps. Hashes that are equal by
//! chance could only fail a query, and never change a value.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use parking_lot::Mutex;
use pharos_promql::ast::Cardinality;
use twox_hash::XxHash3_128;

use crate::plan::Matching;

pub(super) const HASH_BYTES: usize = 16;

/// What a join has found in some rows of its "many" side.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MatchRecord {
    pub join: usize,
    /// The first step of these rows at which the "one" side has a duplicate, and the error for it.
    pub duplicate: Option<(usize, String)>,
    /// The hash and the bitmap of each result, including those that a comparison has dropped.
    pub results: Bytes,
}

/// Builds [`MatchRecord::results`].
pub(super) struct ResultHashes {
    bytes: Vec<u8>,
    bitmap_bytes: usize,
    key: Vec<u8>,
}

impl ResultHashes {
    pub(super) fn new(steps: usize) -> Self {
        Self { bytes: Vec::new(), bitmap_bytes: steps.div_ceil(8), key: Vec::new() }
    }

    /// Adds a result. Its labels must include those that were matched on.
    pub(super) fn add(&mut self, matching: &Matching, labels: &[u8], steps: &[u64]) {
        // A one-to-one join allows one result for each match group, whatever its labels.
        let hash = if matching.card == Cardinality::OneToOne {
            matching.on.key_of(labels, &mut self.key);
            XxHash3_128::oneshot(&self.key)
        } else {
            XxHash3_128::oneshot(labels)
        };
        self.bytes.extend_from_slice(&hash.to_le_bytes());
        self.bytes.extend(steps.iter().flat_map(|word| word.to_le_bytes()).take(self.bitmap_bytes));
    }

    pub(super) fn finish(self) -> Bytes {
        self.bytes.into_boxed_slice().into()
    }
}

/// The records that a query holds on one node, each with its memory.
#[derive(Debug, Default)]
pub(crate) struct MatchLog(Mutex<Vec<(MatchRecord, MemoryReservation)>>);

impl MatchLog {
    pub(crate) fn add(&self, record: MatchRecord, pool: &Arc<dyn MemoryPool>) -> Result<()> {
        let memory = MemoryConsumer::new("matches").register(pool);
        memory.try_grow(record.results.len())?;
        self.0.lock().push((record, memory));
        Ok(())
    }

    /// Removes any one record.
    pub(crate) fn pop(&self) -> Option<MatchRecord> {
        self.0.lock().pop().map(|(record, _)| record)
    }

    /// Removes the records of a join.
    pub(super) fn take(&self, join: usize) -> Vec<(MatchRecord, MemoryReservation)> {
        self.0.lock().extract_if(.., |(record, _)| record.join == join).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Grouping;

    #[test]
    fn a_result_is_reported_as_in_protocol_version_10() {
        let on = Grouping::by(&[]);
        let matching =
            Matching { card: Cardinality::ManyToOne, on, include: Vec::new(), fill_left: None, fill_right: None };
        let mut results = ResultHashes::new(10);
        results.add(&matching, &[], &[0b10_0000_0001]);

        let hash = 0x99aa_06d3_0147_98d8_6001_c324_468d_497f_u128.to_le_bytes();
        assert_eq!(results.finish(), [&hash[..], &[1, 2]].concat());
    }
}
