//! Decides which windows of a downsampled block are needed after the blocks that precede it in the plan.
//!
//! Unlike raw samples, a window may be taken from several blocks, because a query reads only the fullest of them.

use pharos_storage::manifest::ProgressKind;

use super::plan::{GAP_MIN_MS, Plan, PlannedBlock};
use crate::spans::Spans;

/// Each span of a block becomes files of its own, so a replica that fills more gaps also sends what is between them.
const SPANS_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Coverage<'a> {
    plan: &'a Plan,
    earlier: Vec<Covered<'a>>,
}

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
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self { plan, earlier: Vec::new() }
    }

    pub(super) fn add(&mut self, covered: Covered<'a>) {
        self.earlier.push(covered);
    }

    /// Returns the blocks of other replicas that stand in for some of these times of a block.
    pub(super) fn substitutes(&self, planned: &PlannedBlock, times: &Spans) -> Vec<&'a PlannedBlock> {
        let replicas = self.earlier.iter().filter(|earlier| earlier.block.is_replica_of(planned));
        replicas.filter(|earlier| !earlier.complete.within(times).is_empty()).map(|earlier| earlier.block).collect()
    }

    /// Returns the hours that are needed for these times of a block. They are whole even for a 5-minute block, because
    /// its hourly file may be all that is left later.
    pub(super) fn needed(&self, planned: &PlannedBlock, times: &Spans) -> Spans {
        let finer = self.plan.finer(planned);
        let mut covered = Vec::new();
        for earlier in self.earlier.iter().filter(|earlier| earlier.block.overlaps(planned)) {
            if earlier.block.is_replica_of(planned) {
                covered.extend(earlier.complete.iter());
            } else if finer.iter().any(|block| std::ptr::eq(*block, earlier.block)) {
                covered.extend(earlier.supplied.iter());
            }
        }
        let open = times.without(&covered.into_iter().collect());
        let open = if open == *times { open } else { open.at_least(GAP_MIN_MS) };
        open.widened(ProgressKind::Hourly.resolution_ms()).joined_to(SPANS_MAX).within(&planned.span().into())
    }
}
