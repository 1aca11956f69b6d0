//! The units in which a request is read.
//!
//! A *unit* is all series that the layout of one [era](pharos_model::Era) assigns to one partition, with their samples
//! of any era. The units of an era therefore have each series once. A unit's number has the era above the partition, so
//! the units of a cluster that has never changed are just its partitions.

use std::ops::Range;

use pharos_model::Layout;
use pharos_model::schedule::PARTITIONS_MAX;

/// Some units of one era, in ascending order.
#[derive(Clone, Debug)]
pub struct PartitionSet {
    era: usize,
    /// Positions in the shard of `layout`, or the partitions themselves if there is no shard.
    positions: Range<usize>,
    layout: Option<Layout>,
}

pub(crate) fn unit(era: usize, partition: usize) -> usize {
    era * usize::from(PARTITIONS_MAX) + partition
}

pub(crate) fn era_of(unit: usize) -> usize {
    unit / usize::from(PARTITIONS_MAX)
}

pub(crate) fn partition_of(unit: usize) -> usize {
    unit % usize::from(PARTITIONS_MAX)
}

impl PartitionSet {
    pub(crate) fn of_range(era: usize, partitions: Range<usize>) -> Self {
        Self { era, positions: partitions, layout: None }
    }

    pub(crate) fn of_layout(era: usize, layout: Layout) -> Self {
        Self { era, positions: 0..layout.width().into(), layout: Some(layout) }
    }

    pub fn contains(&self, unit: &usize) -> bool {
        let partition = partition_of(*unit);
        era_of(*unit) == self.era
            && match self.shard() {
                Some(shard) => shard[self.positions.clone()].iter().any(|own| usize::from(*own) == partition),
                None => self.positions.contains(&partition),
            }
    }

    fn shard(&self) -> Option<&[u16]> {
        self.layout.as_ref()?.shard()
    }
}

impl Iterator for PartitionSet {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let at = self.positions.next()?;
        Some(unit(self.era, self.shard().map_or(at, |shard| shard[at].into())))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }
}

impl ExactSizeIterator for PartitionSet {}
