//! Once nothing is wrong any more, all nodes know the same.

use std::collections::BTreeMap;

use super::{Cluster, GROUP_INTERVAL, Ms};
use crate::alerts::AsOf;
use crate::deliver::schedule::Schedule;
use crate::simulation::node::Node;

pub(super) fn differences(cluster: &Cluster) -> Vec<String> {
    let mut violations = Vec::new();
    // One of them may have had its flush a moment before the end.
    let rhythm = |schedule: Schedule| schedule.since - schedule.next as Ms * GROUP_INTERVAL;
    for key in cluster.keys() {
        let of = |node: &Node| {
            let entry = node.dispatcher.log().get(&key).cloned();
            // Where nothing is sent, nodes exchange nothing of it: each has opened the group when it received an alert. The first one
            // that has something to send brings its schedule with that.
            let is_notified = entry.as_ref().is_some_and(|entry| !entry.notified.is_empty());
            (entry, node.dispatcher.schedule_of(&key).filter(|_| is_notified).map(rhythm))
        };
        let logs: Vec<_> = cluster.nodes.values().map(of).collect();
        if logs.windows(2).any(|pair| pair[0] != pair[1]) {
            violations.push(format!("nodes differ at the end: {logs:?}"));
        }
    }
    let posted = |node: &Node| -> BTreeMap<_, _> {
        let as_of = AsOf { now: cluster.plan.until, quorum_at: cluster.plan.until };
        let firing = node.dispatcher.alerts().all_posted().filter(|it| it.alert.fires(as_of));
        firing.map(|it| (it.alert.labels.clone(), it.alert.starts_at)).collect()
    };
    let posted: Vec<_> = cluster.nodes.values().map(posted).collect();
    if posted.windows(2).any(|pair| pair[0] != pair[1]) {
        violations.push(format!("nodes know of different alerts at the end: {posted:?}"));
    }
    violations
}
