//! The units in which a request is read.
//!
//! A *unit* is all series that the layout of one [era](pharos_model::Era) assigns to one partition, with their samples
//! of any era. The units of an era therefore have each series once. A unit's number has the era above the partition, so
//! the units of a cluster that has never changed are just its partitions.

use std::fmt;
use std::ops::Range;

use pharos_model::schedule::PARTITIONS_MAX;
use pharos_model::{Layout, PartitionId};

/// The series that one era assigns to one partition. It is printed and sent as its number.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReadUnit(pub(crate) usize);

impl ReadUnit {
    /// A unit that no cluster has.
    pub(crate) const INVALID: Self = Self(usize::MAX);

    pub fn new(era: usize, partition: PartitionId) -> Self {
        Self(era * usize::from(PARTITIONS_MAX) + usize::from(partition.0))
    }

    pub fn era(self) -> usize {
        self.0 / usize::from(PARTITIONS_MAX)
    }

    pub fn partition(self) -> PartitionId {
        PartitionId((self.0 % usize::from(PARTITIONS_MAX)) as u16)
    }
}

impl fmt::Debug for ReadUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Returns the partitions of some units, each once and in ascending order.
pub(crate) fn partitions_of_units(units: impl IntoIterator<Item = ReadUnit>) -> Vec<PartitionId> {
    let mut partitions: Vec<PartitionId> = units.into_iter().map(ReadUnit::partition).collect();
    partitions.sort_unstable();
    partitions.dedup();
    partitions
}

/// Some units of one era, in ascending order.
#[derive(Clone, Debug)]
pub struct UnitSet {
    era: usize,
    /// Positions in the shard of `layout`, or the partitions themselves if there is no shard.
    positions: Range<usize>,
    layout: Option<Layout>,
}

impl UnitSet {
    /// Returns the units of the first `partitions` partitions.
    pub fn all(era: usize, partitions: usize) -> Self {
        Self { era, positions: 0..partitions, layout: None }
    }

    pub(crate) fn only(era: usize, partition: PartitionId) -> Self {
        let at = usize::from(partition.0);
        Self { era, positions: at..at + 1, layout: None }
    }

    pub(crate) fn of_layout(era: usize, layout: Layout) -> Self {
        Self { era, positions: 0..layout.width().into(), layout: Some(layout) }
    }

    pub fn contains(&self, unit: ReadUnit) -> bool {
        let PartitionId(partition) = unit.partition();
        unit.era() == self.era
            && match self.shard() {
                Some(shard) => shard[self.positions.clone()].contains(&partition),
                None => self.positions.contains(&usize::from(partition)),
            }
    }

    fn shard(&self) -> Option<&[u16]> {
        self.layout.as_ref()?.shard()
    }
}

impl Iterator for UnitSet {
    type Item = ReadUnit;

    fn next(&mut self) -> Option<ReadUnit> {
        let at = self.positions.next()?;
        Some(ReadUnit::new(self.era, PartitionId(self.shard().map_or(at as u16, |shard| shard[at]))))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }
}

impl ExactSizeIterator for UnitSet {}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::wire::WireFormat;

    /// Returns the unit of a partition in the first era.
    pub(crate) fn unit(partition: u16) -> ReadUnit {
        ReadUnit::new(0, PartitionId(partition))
    }

    #[test]
    fn a_unit_is_sent_and_printed_as_its_released_number() {
        let unit = ReadUnit::new(2, PartitionId(5));
        assert_eq!((unit.to_bytes(), format!("{unit:?}")), (2053usize.to_bytes(), "2053".to_owned()));
        assert_eq!((unit.era(), unit.partition()), (2, PartitionId(5)));
    }
}
