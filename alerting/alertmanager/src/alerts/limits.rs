//! The limits on posted alerts. They apply when a client posts an alert. Alerts from peers and from the disk are
//! counted but never refused, because they were acknowledged.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use pharos_model::TimestampMs;

use super::Alert;

/// The estimated memory of a stored alert without its strings, including its place in a group.
const ALERT_OVERHEAD_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of firing posted alerts with the same name, or 0 for no limit (`--alerts.per-alertname-limit`).
    pub per_alertname: usize,
    /// Maximum size of all posted alerts in bytes, or 0 for no limit (`--alerts.max-total-size`).
    pub total_bytes: usize,
    /// Maximum number of posted alerts, including recently resolved ones, or 0 for no limit.
    pub count: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { per_alertname: 0, total_bytes: 128 << 20, count: 0 }
    }
}

/// The reason why a new alert was dropped (`alertmanager_alerts_limited_total`).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitReached {
    #[error("the limit of {limit} firing alerts named `{name}` has been reached")]
    PerName { name: String, limit: usize },
    #[error("the posted alerts have reached their limit of {limit} bytes (--alerts.max-total-size)")]
    Total { limit: usize },
    #[error("the limit of {limit} posted alerts has been reached")]
    Count { limit: usize },
    #[error("the memory for alerts is used up (--alerts.max-memory)")]
    Memory,
}

/// Returns the size with which an alert counts towards [`Limits::total_bytes`].
pub(crate) fn bytes_of(alert: &Alert) -> usize {
    ALERT_OVERHEAD_BYTES + alert.labels.as_bytes().len() + alert.annotations.bytes() + alert.generator_url.len()
}

/// The number of firing posted alerts of the names whose limit has been checked. The alerts of a name are read once, and
/// each later check costs only the ends that have passed since the previous one.
#[derive(Debug, Default)]
pub(super) struct FiringCounts {
    by_name: HashMap<String, Ends>,
}

/// The times until which the posted alerts of one name fire.
#[derive(Debug, Default)]
struct Ends {
    /// The number of alerts that end at each time.
    counts: BTreeMap<TimestampMs, usize>,
    now: TimestampMs,
    /// The number of alerts that end after `now`.
    firing: usize,
}

impl FiringCounts {
    /// Returns the count for a name. It reads `posted`, the stored alerts of that name, only if the name is new.
    pub(super) fn get<'a>(&mut self, name: &str, now: TimestampMs, posted: impl Iterator<Item = &'a Alert>) -> usize {
        if let Some(ends) = self.by_name.get_mut(name) {
            return ends.firing_at(now);
        }

        let mut ends = Ends { now, ..Ends::default() };
        posted.for_each(|alert| ends.add(alert));
        let firing = ends.firing;
        if !ends.counts.is_empty() {
            self.by_name.insert(name.to_owned(), ends);
        }
        firing
    }

    /// Records that a stored alert named `name` was added, replaced or removed.
    pub(super) fn replace(&mut self, name: &str, old: Option<&Alert>, new: Option<&Alert>) {
        let Some(ends) = self.by_name.get_mut(name) else { return };
        if let Some(old) = old {
            ends.remove(old);
        }
        if let Some(new) = new {
            ends.add(new);
        }
        if ends.counts.is_empty() {
            self.by_name.remove(name);
        }
    }
}

impl Ends {
    /// Returns the number of alerts that fire at `now`, which is earlier than before if the clock was set back.
    fn firing_at(&mut self, now: TimestampMs) -> usize {
        let between = (Bound::Excluded(now.min(self.now)), Bound::Included(now.max(self.now)));
        let passed: usize = self.counts.range(between).map(|(_, count)| count).sum();
        self.firing = if now > self.now { self.firing - passed } else { self.firing + passed };
        self.now = now;
        self.firing
    }

    fn add(&mut self, alert: &Alert) {
        let end = alert.fires_until();
        *self.counts.entry(end).or_default() += 1;
        self.firing += usize::from(end > self.now);
    }

    fn remove(&mut self, alert: &Alert) {
        let end = alert.fires_until();
        let count = self.counts.get_mut(&end).expect("every stored alert of the name is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&end);
        }
        self.firing -= usize::from(end > self.now);
    }
}

/// What the stored posted alerts use of the limits.
#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) bytes: usize,
    pub(super) count: usize,
    pub(super) firing: FiringCounts,
    /// The size up to which the node's memory budget lets the alerts grow, if that applies to them.
    pub(super) ceiling: Option<usize>,
}

impl Usage {
    /// Records that a stored alert was added, replaced or removed.
    pub(super) fn replace(&mut self, old: Option<&Alert>, new: Option<&Alert>) {
        self.bytes = self.bytes + new.map_or(0, bytes_of) - old.map_or(0, bytes_of);
        self.count = self.count + usize::from(new.is_some()) - usize::from(old.is_some());
        if let Some(alert) = old.or(new) {
            self.firing.replace(alert.labels.get_or_empty("alertname"), old, new);
        }
    }

    /// Checks that `bytes` more fit within the total and the ceiling.
    pub(super) fn check_room(&self, bytes: usize, limits: Limits) -> Result<(), LimitReached> {
        let exceeds = |limit: usize| bytes > 0 && self.bytes + bytes > limit;
        if limits.total_bytes > 0 && exceeds(limits.total_bytes) {
            return Err(LimitReached::Total { limit: limits.total_bytes });
        }
        if self.ceiling.is_some_and(exceeds) { Err(LimitReached::Memory) } else { Ok(()) }
    }
}
