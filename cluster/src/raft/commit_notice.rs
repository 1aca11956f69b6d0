//! Holds back the appends that would only tell a member that its newest entries are committed.
//!
//! Openraft sends such a notice after every commit, which doubles the messages of a write. A member needs it only to
//! serve a read. Otherwise it learns the commit index from the next append or heartbeat.

use std::collections::BTreeMap;

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use pharos_model::NodeId;

use super::TypeConfig;

type Request = AppendEntriesRequest<TypeConfig>;

/// The notices that the leader of one group holds, at most one per member.
#[derive(Debug, Default)]
pub(crate) struct CommitNotices(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The highest read index that another node may be waiting for.
    read_index: Option<u64>,
    held: BTreeMap<NodeId, Held>,
}

#[derive(Debug)]
struct Held {
    notice: Request,
    /// The commit index that the member knows without the notice.
    known: Option<u64>,
}

impl CommitNotices {
    /// Holds a notice for a member that knows the commit index `known`. Returns the notice if a read needs it.
    pub(super) fn hold(&self, to: NodeId, notice: Request, known: Option<u64>) -> Option<Request> {
        let mut state = self.0.lock();
        if known < state.read_index {
            return Some(notice);
        }
        state.held.insert(to, Held { notice, known });
        None
    }

    /// Drops the notice for a member, because a newer append is on its way.
    pub(super) fn supersede(&self, to: NodeId) {
        self.0.lock().held.remove(&to);
    }

    /// Returns the notices without which members cannot reach a read index. Later ones are not held either.
    pub(crate) fn release(&self, read_index: u64) -> Vec<(NodeId, Request)> {
        let mut state = self.0.lock();
        state.read_index = state.read_index.max(Some(read_index));
        let needed = state.held.extract_if(.., |_, held| held.known < Some(read_index));
        needed.map(|(to, held)| (to, held.notice)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Vote;

    const MEMBER: NodeId = NodeId(2);

    fn notice() -> Request {
        Request { vote: Vote::new_committed(1, NodeId(1)), prev_log_id: None, entries: Vec::new(), leader_commit: None }
    }

    fn released(notices: &CommitNotices, read_index: u64) -> Vec<NodeId> {
        notices.release(read_index).into_iter().map(|(to, _)| to).collect()
    }

    #[test]
    fn a_notice_is_released_once_by_the_first_read_that_needs_it() {
        let notices = CommitNotices::default();
        assert!(notices.hold(MEMBER, notice(), Some(4)).is_none());
        assert!(notices.hold(NodeId(3), notice(), Some(5)).is_none());
        assert_eq!(released(&notices, 4), []);
        assert_eq!(released(&notices, 5), [MEMBER]);
        assert_eq!(released(&notices, 6), [NodeId(3)]);
    }

    #[test]
    fn a_notice_that_an_earlier_read_needs_is_not_held() {
        let notices = CommitNotices::default();
        assert_eq!(released(&notices, 5), []);
        assert_eq!(released(&notices, 3), []);
        assert!(notices.hold(MEMBER, notice(), None).is_some());
        assert!(notices.hold(MEMBER, notice(), Some(4)).is_some());
        assert!(notices.hold(MEMBER, notice(), Some(5)).is_none());
    }

    #[test]
    fn a_superseded_notice_is_not_released() {
        let notices = CommitNotices::default();
        assert!(notices.hold(MEMBER, notice(), Some(4)).is_none());
        notices.supersede(MEMBER);
        assert_eq!(released(&notices, 5), []);
    }
}
