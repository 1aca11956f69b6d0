//! The partitions that a request can match.

use std::ops::Range;

use pharos_model::Layout;

/// Some partitions, in ascending order.
#[derive(Clone, Debug)]
pub struct PartitionSet {
    /// Positions in the shard of `layout`, or the partitions themselves if there is no shard.
    positions: Range<usize>,
    layout: Option<Layout>,
}

impl PartitionSet {
    pub(crate) fn of_range(partitions: Range<usize>) -> Self {
        Self { positions: partitions, layout: None }
    }

    pub(crate) fn of_layout(layout: Layout) -> Self {
        Self { positions: 0..layout.width().into(), layout: Some(layout) }
    }

    pub fn contains(&self, partition: &usize) -> bool {
        match self.shard() {
            Some(shard) => shard[self.positions.clone()].iter().any(|own| usize::from(*own) == *partition),
            None => self.positions.contains(partition),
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
        Some(self.shard().map_or(at, |shard| shard[at].into()))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }
}

impl ExactSizeIterator for PartitionSet {}
