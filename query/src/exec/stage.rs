//! The stages of an aggregation. Aggregating in stages minimizes the rows that leave a partition or a node.

/// The stage of an operator that a plan node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Whole,
    /// Runs in each partition and emits states instead of results.
    Partial,
    /// Merges the states of some partitions, and emits states.
    Combine,
    /// Merges the states of all partitions.
    Final,
}
