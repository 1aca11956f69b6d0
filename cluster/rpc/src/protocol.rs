//! Which versions of what nodes say and store a node speaks, and which one is in force: the newest that every member speaks.
//!
//! Members report what they speak. Once all of them speak a newer version, the leader of the metadata group raises the one in force; it
//! never falls. From then on nodes may send and write what came with it, and who does not speak it is turned away. So a new message, record or
//! rule asks `RaftNode::protocol` whether it may be used yet. What came with which version
//! is in `docs/format/wire.md`.

use std::fmt;
use std::sync::Arc;

/// The newest version that this program speaks.
pub const PROTOCOL: u32 = 6;

/// The oldest one: a cluster is upgraded node by node.
pub const PROTOCOL_OLDEST: u32 = 1;

/// Versions that a node speaks, both ends in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub oldest: u32,
    pub newest: u32,
}

/// What a node speaks as of now: versions older than the one in force are no longer among it.
pub type SupportedVersions = Arc<dyn Fn() -> Versions + Send + Sync>;

impl Versions {
    pub const OF_THIS_PROGRAM: Self = Self { oldest: PROTOCOL_OLDEST, newest: PROTOCOL };

    /// Those that are left where `in_force` is in force.
    #[must_use]
    pub fn since(self, in_force: u32) -> Self {
        Self { oldest: self.oldest.max(in_force), ..self }
    }

    /// Whether there is a version that both speak.
    pub fn have_one_in_common(self, other: Self) -> bool {
        self.oldest.max(other.oldest) <= self.newest.min(other.newest)
    }
}

impl Default for Versions {
    fn default() -> Self {
        Self::OF_THIS_PROGRAM
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.oldest, self.newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_understand_each_other_if_a_version_in_force_is_spoken_by_both() {
        let versions = |oldest, newest| Versions { oldest, newest };
        assert!(versions(1, 2).have_one_in_common(versions(1, 1)));
        assert!(!versions(1, 2).since(2).have_one_in_common(versions(1, 1)));
        assert!(versions(1, 2).since(2).have_one_in_common(versions(1, 3)));
        assert!(!versions(3, 4).have_one_in_common(versions(1, 2)));
    }
}
