//! Checks that all nodes converge to the same state once all faults have ended.

use std::collections::BTreeMap;

use super::{Cluster, GROUP_INTERVAL, Ms};
use crate::alerts::AsOf;
use crate::deliver::schedule::Schedule;
use crate::simulation::node::Node;

pub(super) fn differences(cluster: &Cluster) -> Vec<String> {
    let mut violations = Vec::new();
    // Compare schedules independently of the flush number, because one node may have flushed just before the end.
    let rhythm = |schedule: Schedule| schedule.since - schedule.next as Ms * GROUP_INTERVAL;
    for key in cluster.keys() {
        let of = |node: &Node| {
            let entry = node.dispatcher.log().get(&key).cloned();
            // Nodes exchange schedules only with notifications. Until then, each node has the schedule from when it
            // received the first alert.
            let is_notified = entry.as_ref().is_some_and(|entry| !entry.notified.is_empty());
            (entry, node.dispatcher.schedule_of(&key).filter(|_| is_notified).map(rhythm))
        };
        let logs: Vec<_> = cluster.sharing_nodes().map(of).collect();
        if logs.windows(2).any(|pair| pair[0] != pair[1]) {
            violations.push(format!("nodes differ at the end: {logs:?}"));
        }
    }
    let posted = |node: &Node| -> BTreeMap<_, _> {
        let as_of = AsOf { now: cluster.plan.until, has_quorum: true };
        let firing = node.dispatcher.alerts().all_posted().filter(|it| it.alert.fires(as_of));
        firing.map(|it| (it.alert.labels.clone(), it.alert.starts_at)).collect()
    };
    let posted: Vec<_> = cluster.nodes.values().map(posted).collect();
    if posted.windows(2).any(|pair| pair[0] != pair[1]) {
        violations.push(format!("nodes know of different alerts at the end: {posted:?}"));
    }
    violations
}
