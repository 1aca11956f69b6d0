//! The limits on posted alerts. They apply when a client posts an alert. Alerts from peers and from the disk are
//! counted but never refused, because they were acknowledged.

use std::collections::HashMap;

use super::{Alert, AsOf};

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

/// The number of firing posted alerts of some names at one moment. The alerts of a request are all posted at the same
/// moment, so each name is counted once for the request instead of once for each alert.
#[derive(Debug, Default)]
pub(super) struct FiringCounts {
    as_of: Option<AsOf>,
    by_name: HashMap<String, usize>,
}

impl FiringCounts {
    /// Returns the count for a name, calling `count` if it is not known for this moment.
    pub(super) fn get(&mut self, name: &str, as_of: AsOf, count: impl FnOnce() -> usize) -> usize {
        if self.as_of != Some(as_of) {
            *self = Self { as_of: Some(as_of), ..Self::default() };
        }
        *self.by_name.entry(name.to_owned()).or_insert_with(count)
    }

    /// Records that a stored alert named `name` was added, replaced or removed.
    pub(super) fn replace(&mut self, name: &str, old: Option<&Alert>, new: Option<&Alert>) {
        if let (Some(as_of), Some(count)) = (self.as_of, self.by_name.get_mut(name)) {
            let fires = |alert: Option<&Alert>| usize::from(alert.is_some_and(|alert| alert.fires(as_of)));
            *count = *count + fires(new) - fires(old);
        }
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
