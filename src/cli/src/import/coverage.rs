//! Decides which windows of a downsampled block are needed after the blocks that precede it in the plan.
//!
//! Unlike raw samples, a window may be taken from several blocks, because a query reads only the fullest of them.

use super::plan::{GAP_MIN_MS, PlannedBlock};
use crate::spans::Spans;

/// Each span of a block becomes files of its own, so a replica that fills more gaps also sends what is between them.
const SPANS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Coverage<'a>(Vec<Covered<'a>>);

/// What an import has made of one block.
#[derive(Debug)]
pub(super) struct Covered<'a> {
    pub block: &'a PlannedBlock,
    /// The times to which a lower resolution of the same block would add nothing.
    pub supplied: Spans,
    /// The times that are stored without an outage, and to which another replica would add nothing.
    pub complete: Spans,
}

impl<'a> Coverage<'a> {
    pub(super) fn add(&mut self, covered: Covered<'a>) {
        self.0.push(covered);
    }

    /// Returns the whole windows that are needed for these times of a block.
    pub(super) fn needed(&self, planned: &PlannedBlock, times: &Spans) -> Spans {
        let mut covered = Vec::new();
        for earlier in self.0.iter().filter(|earlier| earlier.block.overlaps(planned)) {
            if earlier.block.replica != planned.replica {
                covered.extend(earlier.complete.iter());
            } else if earlier.block.is_downsampled_in(planned) {
                covered.extend(earlier.supplied.iter());
            }
        }
        let open = times.without(&covered.into_iter().collect());
        let open = if open == *times { open } else { open.at_least(GAP_MIN_MS) };
        open.widened(planned.resolution_ms()).joined_to(SPANS_MAX).within(&planned.span().into())
    }
}
