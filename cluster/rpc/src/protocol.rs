//! Protocol versions, which cover both the messages that nodes exchange and the data that they store. The version in
//! effect is the newest one that every member supports.
//!
//! Members report the versions that they support. Once all of them support a newer version, the leader of the metadata
//! group raises the version in effect, which never decreases. From then on, nodes may send and write what that version
//! introduced, and nodes that do not support it are rejected. Code that adds a message, record or rule must therefore
//! add a [`Feature`](pharos_model::Feature) and check `RaftNode::supports` before using it. `docs/format/wire.md` lists
//! the changes in each version.

use std::fmt;
use std::sync::Arc;

/// The newest protocol version that this binary supports.
pub const PROTOCOL: u32 = 11;

/// The oldest protocol version that this binary speaks, which is that of the previous release. Data of older versions
/// still opens.
pub const PROTOCOL_OLDEST: u32 = 10;

/// The protocol version of a stored state that names none.
pub const PROTOCOL_FIRST: u32 = 1;

/// The inclusive range of protocol versions that a node supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub oldest: u32,
    pub newest: u32,
}

/// A callback that returns the versions that a node currently accepts. Versions older than the one in effect are
/// excluded.
pub type SupportedVersions = Arc<dyn Fn() -> Versions + Send + Sync>;

impl Versions {
    pub const OF_THIS_PROGRAM: Self = Self { oldest: PROTOCOL_OLDEST, newest: PROTOCOL };

    /// Returns the range without the versions older than `in_force`.
    #[must_use]
    pub fn since(self, in_force: u32) -> Self {
        Self { oldest: self.oldest.max(in_force), ..self }
    }

    /// Returns whether the two ranges overlap.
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
    use pharos_model::Feature;

    use super::*;

    #[test]
    fn the_docs_list_every_feature_under_its_version() {
        let page = include_str!("../../../docs/format/wire.md");
        let table = page.lines().skip_while(|line| *line != "| Since | Features |").skip(2);
        let documented: Vec<&str> = table.take_while(|line| !line.is_empty()).collect();
        let row = |version| {
            let features = Feature::ALL.iter().filter(|feature| feature.since() == version);
            let names: Vec<String> = features.map(|feature| format!("`{feature:?}`")).collect();
            format!("| {version} | {} |", names.join(", "))
        };
        assert_eq!(documented, (PROTOCOL_OLDEST + 1..=PROTOCOL).map(row).collect::<Vec<_>>());
        assert!(Feature::ALL.iter().all(|feature| (PROTOCOL_OLDEST + 1..=PROTOCOL).contains(&feature.since())));
    }

    #[test]
    fn two_nodes_understand_each_other_if_a_version_in_force_is_spoken_by_both() {
        let versions = |oldest, newest| Versions { oldest, newest };
        assert!(versions(1, 2).have_one_in_common(versions(1, 1)));
        assert!(!versions(1, 2).since(2).have_one_in_common(versions(1, 1)));
        assert!(versions(1, 2).since(2).have_one_in_common(versions(1, 3)));
        assert!(!versions(3, 4).have_one_in_common(versions(1, 2)));
    }
}
