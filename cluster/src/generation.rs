//! The generations of a partition's Raft group. A group that has lost its quorum is restarted as a new generation.
//!
//! Each generation has its own range of terms and log indexes, above those of all earlier ones. Everything that orders
//! leaders by term or configurations by index, such as manifests and dropped replicas, therefore sees the restarted
//! group as the newer one without knowing about generations.

use std::fmt;

use pharos_model::NodeId;
use pharos_wal::entry::LogId;
use serde::{Deserialize, Serialize};

/// Enough for one election per second for 30 years.
const TERMS_PER_GENERATION: u64 = 1_000_000_000;
/// Enough for 100,000 entries per second for 30 years.
const ENTRIES_PER_GENERATION: u64 = 100_000_000_000_000;

/// The number of times that a group was restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generation(pub u16);

impl Generation {
    /// The generation of a group that was never restarted.
    pub const FIRST: Self = Self(0);

    /// Returns the generation to which a term belongs.
    pub fn of_term(term: u64) -> Self {
        Self(u16::try_from(term / TERMS_PER_GENERATION).unwrap_or(u16::MAX))
    }

    pub fn is_first(&self) -> bool {
        *self == Self::FIRST
    }

    /// Returns the following generation, or `None` if there is none left.
    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    /// Returns the position at which `node` starts the Raft log of this generation.
    pub(crate) fn start(self, node: NodeId) -> LogId {
        let number = u64::from(self.0);
        LogId { term: number * TERMS_PER_GENERATION, node, index: number * ENTRIES_PER_GENERATION }
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_starts_after_all_terms_of_the_previous_one() {
        for generation in [Generation(1), Generation(2), Generation(u16::MAX)] {
            let start = generation.start(NodeId(7));
            assert_eq!(Generation::of_term(start.term), generation);
            assert_eq!(Generation::of_term(start.term - 1).next(), Some(generation));
        }
        assert_eq!(Generation(u16::MAX).next(), None);
    }
}
