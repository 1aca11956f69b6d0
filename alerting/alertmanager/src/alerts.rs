//! The alerts that a node knows, both from rules and posted by clients. [`crate::deliver`] decides which receivers are
//! notified of them.

mod changes;
pub(crate) mod labels;
mod limits;
pub mod merge;
pub mod store;
pub mod wire;

#[cfg(test)]
mod tests;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};

pub(crate) use limits::bytes_of;
pub use pharos_alerting::annotations::Annotations;

/// The most recently received state of an alert. Its labels identify it. Clones share their strings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    #[serde(with = "wire::labels")]
    pub labels: LabelSet,
    /// Unlike labels, annotations may have empty values, and these are passed on to receivers.
    #[serde(default, skip_serializing_if = "Annotations::is_empty")]
    pub annotations: Annotations,
    pub starts_at: TimestampMs,
    pub end: End,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub generator_url: Arc<str>,
    /// When a node of the cluster accepted this report of the alert. Of two reports, the newer wins.
    pub updated_at: TimestampMs,
    #[serde(default, skip_serializing_if = "UtcOffsets::is_utc")]
    pub offsets: UtcOffsets,
    /// The labels under which rules know the alert, if they differ from `labels` and the history is recorded.
    /// Relabeling may have merged several alerts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_labels: Option<Arc<[RuleLabels]>>,
}

/// The labels of an alert before external labels and relabeling.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RuleLabels(#[serde(with = "wire::labels")] pub LabelSet);

/// The offsets from UTC with which a client wrote the times of an alert. They affect only how the times are shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UtcOffsets {
    pub start_minutes: i16,
    pub end_minutes: i16,
}

impl UtcOffsets {
    /// Stands for the time zone of the process, in which the Alertmanager shows the times that a client left out.
    pub const LOCAL: i16 = i16::MIN;

    fn is_utc(&self) -> bool {
        *self == Self::default()
    }
}

/// When an alert ends, and where that time came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// The alert fires until it is explicitly resolved. Alerts of the cluster's own rules use this, so that a missing
    /// or failing leader does not resolve them.
    Open,
    /// The alert expires at this time, which its source gave, unless it is reported again.
    #[serde(rename = "given")]
    ExpiresAt(TimestampMs),
    /// Like `ExpiresAt`, but the source gave no end, so the time is derived from `resolve_timeout`.
    #[serde(rename = "guessed")]
    TimesOutAt(TimestampMs),
    /// The source reported that the alert was resolved at this time.
    #[serde(rename = "over")]
    Resolved(TimestampMs),
}

/// The time and quorum state against which an alert counts as firing or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AsOf {
    pub now: TimestampMs,
    /// Whether a quorum of the members is alive. Without one, a node may lack alerts that the others have.
    pub has_quorum: bool,
}

/// The period from the last time that a source posted an alert to the end that it gave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    pub from: TimestampMs,
    pub until: TimestampMs,
}

impl Validity {
    /// Returns whether the time from `since` to `now` is at least as long as this period. A source would have posted a
    /// firing alert again within that time.
    pub(crate) fn is_overdue(self, since: TimestampMs, now: TimestampMs) -> bool {
        now.saturating_sub(since) >= self.until.saturating_sub(self.from)
    }
}

impl Alert {
    pub fn fires(&self, as_of: AsOf) -> bool {
        as_of.now < self.fires_until()
    }

    /// Returns the first time at which the alert does not fire.
    fn fires_until(&self) -> TimestampMs {
        match self.end {
            End::Open => TimestampMs::MAX,
            End::Resolved(_) => TimestampMs::MIN,
            End::ExpiresAt(at) | End::TimesOutAt(at) => at,
        }
    }

    pub(crate) fn validity(&self) -> Validity {
        Validity { from: self.updated_at, until: self.end.at().unwrap_or(TimestampMs::MIN) }
    }

    /// Returns this alert with its labels and URL shared with `other` where they are equal, to save memory.
    pub(crate) fn sharing(self, other: &Self) -> Self {
        let Self { labels, generator_url, rule_labels, .. } = other;
        Self {
            labels: if self.labels == *labels { labels.clone() } else { self.labels },
            generator_url: if self.generator_url == *generator_url {
                generator_url.clone()
            } else {
                self.generator_url
            },
            rule_labels: if self.rule_labels == *rule_labels { rule_labels.clone() } else { self.rule_labels },
            ..self
        }
    }
}

/// Hashes a list of alerts, ignoring `updated_at` and `offsets`. The result is opaque, and the hash function may differ
/// between versions.
pub fn digest(alerts: &[Arc<Alert>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for alert in alerts {
        let Alert { labels, annotations, starts_at, end, generator_url, rule_labels, updated_at: _, offsets: _ } =
            &**alert;
        (labels, annotations, starts_at, end, generator_url, rule_labels).hash(&mut hasher);
    }
    hasher.finish()
}

impl End {
    pub fn at(self) -> Option<TimestampMs> {
        match self {
            Self::Open => None,
            Self::ExpiresAt(at) | Self::TimesOutAt(at) | Self::Resolved(at) => Some(at),
        }
    }
}
