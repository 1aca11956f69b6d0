//! The combined state of all nodes, in memory or on the disks of nodes that are down. No guarantee applies to state of
//! which every copy has been lost.

use std::sync::Arc;

use super::cluster::{Cluster, Scheduled};
use super::node::{Node, RECEIVERS, key};
use crate::alerts::{Alert, End};
use crate::deliver::NodeId;
use crate::deliver::notification_log::{Entry, LogKey};
use crate::dispatch::Record;

impl Cluster {
    pub(super) fn keys(&self) -> impl Iterator<Item = LogKey> + use<> {
        let groups = self.plan.groups;
        (0..RECEIVERS.len()).flat_map(move |receiver| (0..groups).map(move |group| key(receiver, group)))
    }

    /// Returns the running nodes that share their notifications, which are all but the foreign one.
    pub(super) fn sharing_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|(id, _)| self.plan.foreign_node != Some(**id)).map(|(_, node)| node)
    }

    pub(super) fn logs_are_equal(&self) -> bool {
        self.keys().all(|key| {
            let entries: Vec<_> = self.sharing_nodes().map(|node| node.dispatcher.log().get(&key)).collect();
            entries.windows(2).all(|pair| pair[0] == pair[1])
        })
    }

    /// Returns whether `node` has a log entry that is concurrent with another node's entry for the same key.
    pub(super) fn has_diverged(&self, node: NodeId) -> bool {
        self.keys().any(|key| {
            let Some(own) = self.nodes[&node].dispatcher.log().get(&key) else { return false };
            let mut others = self.nodes.values().filter_map(|other| other.dispatcher.log().get(&key));
            others.any(|other| !own.follows(other) && !other.follows(own))
        })
    }

    /// Records what was lost after a disk was wiped or rolled back. The disk may have held the only record of a
    /// notification or of an alert's resolution.
    pub(super) fn record_losses(&mut self) {
        let mut records: Vec<_> = self.nodes.values().flat_map(|node: &Node| node.dispatcher.records()).collect();
        for due in self.due.values() {
            if let Scheduled::Starts { disk, .. } = due {
                records.extend(disk.iter().cloned());
            }
        }
        let mut entries = Vec::new();
        let mut alerts = Vec::new();
        for record in records {
            match record {
                Record::Entry(row) => entries.push((row.key, row.entry)),
                Record::Alert(versioned) => alerts.push(versioned.alert),
                Record::Resolved(_) => {}
            }
        }
        for attempt in &mut self.send_attempts {
            let has_it = |entry: &Entry| entry.writes.get(&attempt.node).is_some_and(|it| *it >= attempt.write);
            attempt.is_forgotten |= !entries.iter().any(|(key, entry)| *key == attempt.key && has_it(entry));
        }
        for (number, known_over) in self.known_over.iter_mut().enumerate() {
            let labels = self.plan.labels(number);
            let mut known = alerts.iter().filter(|alert| alert.labels == labels).peekable();
            let is_end = |alert: &Arc<Alert>| matches!(alert.end, End::Resolved(at) if Some(at) >= *known_over);
            // The source posts the resolution again, as Prometheus does.
            if known.peek().is_some() && !known.any(is_end) {
                *known_over = None;
            }
        }
    }
}
