//! The stages of an aggregation. Aggregating in stages minimizes the rows that leave a partition or a node.

/// The stage of an aggregation that a plan node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Whole,
    /// The first stage, which runs in each partition and emits partial states instead of results.
    Partial,
    /// An intermediate stage, which merges the partial states of some partitions and emits partial states.
    Combine,
    /// The last stage, which merges the partial states of all partitions and emits the results.
    Final,
}
