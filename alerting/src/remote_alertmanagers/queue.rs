//! The queue of alerts for one Alertmanager. It holds each alert at most once, in its most recent state.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use pharos_model::LabelSet;

use super::postable::PostableAlert;

/// A FIFO queue. A queued alert keeps its position when it is updated, because an alert that is updated constantly
/// would otherwise never be sent.
#[derive(Debug)]
pub(super) struct Queue {
    capacity: usize,
    waiting: VecDeque<Arc<PostableAlert>>,
    /// The sequence number of the alert at the front.
    first: u64,
    numbers: HashMap<LabelSet, u64>,
}

impl Queue {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, waiting: VecDeque::new(), first: 0, numbers: HashMap::new() }
    }

    /// Adds alerts, and drops the oldest if the capacity is exceeded. Returns the number of dropped alerts.
    pub(super) fn push(&mut self, alerts: impl IntoIterator<Item = PostableAlert>) -> usize {
        for alert in alerts {
            if let Some(number) = self.numbers.get(&alert.labels) {
                let same = &mut self.waiting[(number - self.first) as usize];
                if alert.supersedes(same) {
                    *same = Arc::new(alert);
                }
            } else {
                self.numbers.insert(alert.labels.clone(), self.first + self.waiting.len() as u64);
                self.waiting.push_back(Arc::new(alert));
            }
        }
        self.take(self.waiting.len().saturating_sub(self.capacity)).len()
    }

    /// Removes and returns up to `most` of the oldest alerts.
    pub(super) fn take(&mut self, most: usize) -> Vec<Arc<PostableAlert>> {
        let dequeued: Vec<_> = self.waiting.drain(..most.min(self.waiting.len())).collect();
        self.first += dequeued.len() as u64;
        for alert in &dequeued {
            self.numbers.remove(&alert.labels);
        }
        dequeued
    }

    /// Returns whether an alert is queued. For an alert in flight, this means that a newer state is waiting.
    pub(super) fn has(&self, labels: &LabelSet) -> bool {
        self.numbers.contains_key(labels)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{firing, over};
    use super::*;
    use crate::notifier::Alert;

    fn at(slot: i64, alert: Alert) -> PostableAlert {
        PostableAlert::new(alert.labels.clone(), &alert, slot, slot + 100)
    }

    /// Dequeues up to `most` alerts and formats each as its name and slot, followed by `-` if it is resolved.
    fn dequeued(queue: &mut Queue, most: usize) -> Vec<String> {
        let shown = |alert: Arc<PostableAlert>| {
            let name = alert.labels.get_or_empty("alertname");
            format!("{name}{}{}", alert.slot, if alert.is_resolved { "-" } else { "" })
        };
        queue.take(most).into_iter().map(shown).collect()
    }

    #[test]
    fn the_oldest_are_dropped_and_counted() {
        let mut queue = Queue::new(3);
        assert_eq!(queue.push(["A", "B"].map(|name| at(1, firing(name, &[])))), 0);
        assert_eq!(queue.push(["C", "D", "E"].map(|name| at(2, firing(name, &[])))), 2);
        assert_eq!(queue.len(), 3);
        assert_eq!(dequeued(&mut queue, 2), ["C2", "D2"]);
        assert_eq!(queue.push(["A", "B", "C", "D", "F"].map(|name| at(3, firing(name, &[])))), 3);
        assert_eq!(dequeued(&mut queue, 9), ["C3", "D3", "F3"]);
        assert_eq!(Queue::new(0).push([at(1, firing("A", &[]))]), 1);
    }

    #[test]
    fn news_of_an_alert_takes_its_place() {
        let mut queue = Queue::new(2);
        queue.push([at(1, firing("A", &[])), at(1, firing("B", &[]))]);
        assert_eq!(queue.push([at(2, over("A", &[], 2))]), 0);
        // A stale update from a former leader.
        queue.push([at(1, firing("A", &[]))]);
        assert!(queue.has(&firing("A", &[]).labels));
        assert_eq!(dequeued(&mut queue, 1), ["A2-"]);
        assert!(!queue.has(&firing("A", &[]).labels));
        queue.push([at(3, firing("A", &[])), at(3, over("A", &[], 3))]);
        assert_eq!(dequeued(&mut queue, 9), ["B1", "A3"]);
    }
}
