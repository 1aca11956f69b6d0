//! Decides which stored samples a job may change. A sample does not say who wrote it, and its timestamp proves nothing,
//! because all clusters with the same rule file have the same slots.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, Matcher, TimestampMs};

use crate::alert::{ALERT_NAME, ALERTS, ALERTS_FOR_STATE};
use crate::configured_group::ConfiguredGroup;
use crate::group::Rule;

/// A sample whose timestamp is taken by a staleness marker is stored this much later.
pub const MARKER_SHIFT_MS: i64 = 1;

/// A rule, by its group and its index in that group.
#[derive(Clone, Debug)]
pub(super) struct Writer {
    pub group: Arc<ConfiguredGroup>,
    pub position: usize,
}

/// A rule whose stored samples are being replaced.
#[derive(Debug)]
pub(super) struct Claim {
    pub owner: Writer,
    /// The other rules of the same name, whether or not they are replayed.
    pub rivals: Vec<Writer>,
    pub is_automatic: bool,
    pub foreign: Arc<ForeignSeries>,
}

/// The series that other servers may have written, although they have the names of recording rules.
#[derive(Debug, Default)]
pub struct ForeignSeries {
    pub source_label: String,
    /// The names that senders push with that label, and those that they push without it.
    pub with_source: BTreeSet<String>,
    pub without_source: BTreeSet<String>,
    /// Further series, which the user has named.
    pub selectors: Vec<Vec<Matcher>>,
}

impl ForeignSeries {
    pub(super) fn may_include(&self, labels: &LabelSet) -> bool {
        let names = if labels.get(&self.source_label).is_some() { &self.with_source } else { &self.without_source };
        names.contains(labels.get_or_empty(METRIC_NAME)) || self.selectors.iter().any(|it| all_match(it, labels))
    }
}

impl Writer {
    pub(super) fn rule(&self) -> &Rule {
        &self.group.group.rules[self.position]
    }

    fn may_have_written(&self, labels: &LabelSet, ts: TimestampMs) -> bool {
        let slot = ts + self.group.group.query_offset_ms.unwrap_or(0);
        self.group.slots().newest(slot) == slot
            && may_write(self.rule(), |name, value| labels.get_or_empty(name) == value)
    }
}

impl Claim {
    /// Returns whether another rule may have written the sample of a series at `ts`.
    pub(super) fn is_shared(&self, labels: &LabelSet, ts: TimestampMs) -> bool {
        self.rivals.iter().any(|rival| rival.may_have_written(labels, ts))
    }

    /// Returns whether a sample that the rule does not return may be removed. Nothing proves that the rule wrote it, so
    /// that takes a user who has confirmed it. `stored` has the ascending times of the series' samples.
    pub(super) fn may_remove(&self, labels: &LabelSet, ts: TimestampMs, stored: &[TimestampMs]) -> bool {
        !self.is_automatic && self.seems_own(labels, ts, stored)
    }

    /// Returns whether nothing points to another writer of the sample of a series at `ts`.
    pub(super) fn seems_own(&self, labels: &LabelSet, ts: TimestampMs, stored: &[TimestampMs]) -> bool {
        let interval_ms = self.owner.group.interval_ms;
        if self.foreign.may_include(labels) || !self.owner.may_have_written(labels, ts) {
            return false;
        }

        // A writer with another schedule hits a slot only by chance, and then has samples at other times nearby.
        let later = &stored[stored.partition_point(|other| *other < ts - 2 * interval_ms)..];
        let mut nearby = later.iter().take_while(|other| **other <= ts + 2 * interval_ms);
        nearby.all(|other| (other - ts).rem_euclid(interval_ms) <= MARKER_SHIFT_MS) && !self.is_shared(labels, ts)
    }
}

/// Returns whether `accepts` holds for the labels that all series of a rule have.
pub(super) fn may_write(rule: &Rule, accepts: impl Fn(&str, &str) -> bool) -> bool {
    match rule {
        Rule::Recording(rule) => {
            accepts(METRIC_NAME, &rule.name) && rule.labels.iter().all(|(name, value)| accepts(name, value))
        }
        Rule::Alerting(rule) => {
            (accepts(METRIC_NAME, ALERTS) || accepts(METRIC_NAME, ALERTS_FOR_STATE)) && accepts(ALERT_NAME, &rule.name)
        }
    }
}
