//! Tracks the messages that a replica awaits in an election, so that it does not start another while they are under way.
//!
//! A candidate campaigns again after each election timeout. Among nodes that take longer to respond, no election would end.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::NodeId;
use tokio::time::Instant;

/// Timeout of a request for a vote. It is also the longest time for which a replica awaits a message.
pub(crate) const VOTE_TIMEOUT: Duration = Duration::from_secs(5);

/// The voters whose response or whose own campaign a candidate awaits, or the candidate whose first append a voter awaits.
#[derive(Debug, Default)]
pub(crate) struct AwaitedNodes(Mutex<BTreeMap<NodeId, Awaited>>);

#[derive(Clone, Copy, Debug)]
struct Awaited {
    term: u64,
    since: Instant,
}

impl AwaitedNodes {
    pub(crate) fn insert(&self, node: NodeId, term: u64) {
        self.0.lock().insert(node, Awaited { term, since: Instant::now() });
    }

    /// Ends the wait for `node`, unless it belongs to the election of another term.
    pub(crate) fn remove(&self, node: NodeId, term: u64) {
        self.0.lock().retain(|other, awaited| (*other, awaited.term) != (node, term));
    }

    /// Returns for how long each node has been awaited.
    pub(crate) fn waits(&self) -> BTreeMap<NodeId, Duration> {
        let mut nodes = self.0.lock();
        nodes.retain(|_, awaited| awaited.since.elapsed() < VOTE_TIMEOUT);
        nodes.iter().map(|(node, awaited)| (*node, awaited.since.elapsed())).collect()
    }
}
