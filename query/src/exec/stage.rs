//! An aggregation runs in parts, so that few rows leave a partition or a node.

/// Which part of an operator a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Whole,
    /// In each partition: emits states rather than answers.
    Partial,
    /// Merges the states of some partitions, and emits states.
    Combine,
    /// Merges the states of all partitions.
    Final,
}
