//! Tracks the members that are receiving a snapshot, and retains the Raft log entries that they need afterwards,
//! however long the transfer takes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::NodeId;

/// The snapshot receivers of one group, each with the index of the last entry that its snapshot covers.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotReceivers(Arc<Mutex<BTreeMap<NodeId, u64>>>);

impl SnapshotReceivers {
    /// Records that a snapshot for `member` has started, which covers at least the entries up to `index`.
    pub(crate) fn note(&self, member: NodeId, index: u64) {
        self.0.lock().insert(member, index);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Returns the highest index, at most `upto`, that is safe to purge without removing entries that a snapshot
    /// receiver still needs. `reached` returns a member's match index, or `None` if it is no longer waited for. A
    /// member that has reached `upto` is no longer tracked.
    pub(crate) fn spare(&self, upto: u64, reached: impl Fn(NodeId) -> Option<u64>) -> u64 {
        let mut copies = self.0.lock();
        copies.retain(|member, _| reached(*member).is_some_and(|reached| reached < upto));
        copies.iter().filter_map(|(member, index)| Some(reached(*member)?.max(*index))).fold(upto, u64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_kept_for_whoever_gets_a_copy_until_it_has_caught_up() {
        let copies = SnapshotReceivers::default();
        copies.note(NodeId(2), 100);
        copies.note(NodeId(3), 150);
        assert_eq!(copies.spare(90, |_| Some(0)), 90);
        assert_eq!(copies.spare(900, |_| Some(0)), 100);
        assert_eq!(copies.spare(900, |member| Some(if member == NodeId(2) { 400 } else { 0 })), 150);
        assert_eq!(copies.spare(900, |member| (member == NodeId(2)).then_some(400)), 400, "nobody waits for node 3");
        assert_eq!(copies.spare(900, |_| Some(901)), 900);
        assert!(copies.is_empty());
    }
}
