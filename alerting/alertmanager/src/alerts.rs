//! The alerts that a node knows of, from rules and from outside. Who is notified of them is decided in [`crate::deliver`].

mod annotations;
mod changes;
pub mod merge;
pub mod store;
pub mod wire;

#[cfg(test)]
mod tests;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};

pub use annotations::Annotations;

/// What was last received of an alert. Its labels are its identity. Clones share the texts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    #[serde(with = "wire::labels")]
    pub labels: LabelSet,
    /// May have empty values, which receivers see.
    #[serde(default, skip_serializing_if = "Annotations::is_empty")]
    pub annotations: Annotations,
    pub starts_at: TimestampMs,
    pub end: End,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub generator_url: Arc<str>,
    /// When a node of the cluster took it in: the newer of two reports counts.
    pub updated_at: TimestampMs,
}

/// When an alert ends, and who says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// Only a word ends it. So it is with the cluster's own rules: a leader that is missing or fails ends nothing.
    Open,
    /// It ends then unless it is reported again, as its source asked.
    #[serde(rename = "given")]
    ExpiresAt(TimestampMs),
    /// The same, but the source named no end (`resolve_timeout`).
    #[serde(rename = "guessed")]
    TimesOutAt(TimestampMs),
    /// Its source said that it was over then.
    #[serde(rename = "over")]
    Resolved(TimestampMs),
}

/// From where alerts are looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AsOf {
    pub now: TimestampMs,
    /// When most members of the cluster were last alive: `now` while they are. A source that is silent since may just be on the other side.
    pub quorum_at: TimestampMs,
}

impl AsOf {
    pub fn has_quorum(self) -> bool {
        self.quorum_at >= self.now
    }
}

/// When a source has last posted an alert, and the end that it named.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    pub from: TimestampMs,
    pub until: TimestampMs,
}

impl Validity {
    /// Whether the source would have reported the alert again between two times, if it still fired.
    pub(crate) fn is_overdue(self, since: TimestampMs, now: TimestampMs) -> bool {
        now.saturating_sub(since) >= self.until.saturating_sub(self.from)
    }
}

impl Alert {
    pub fn fires(&self, as_of: AsOf) -> bool {
        match self.end {
            End::Open => true,
            End::Resolved(_) => false,
            End::ExpiresAt(at) | End::TimesOutAt(at) => as_of.quorum_at < at,
        }
    }

    pub(crate) fn validity(&self) -> Validity {
        Validity { from: self.updated_at, until: self.end.at().unwrap_or(TimestampMs::MIN) }
    }

    /// The same with the texts of another one where it has none of its own, so that memory has them once.
    pub(crate) fn sharing(self, other: &Self) -> Self {
        let Self { labels, annotations, generator_url, .. } = other;
        Self {
            labels: if self.labels == *labels { labels.clone() } else { self.labels },
            annotations: if self.annotations == *annotations { annotations.clone() } else { self.annotations },
            generator_url: if self.generator_url == *generator_url {
                generator_url.clone()
            } else {
                self.generator_url
            },
            ..self
        }
    }
}

/// Stands for some alerts, whenever they were taken in. Nobody takes it apart: it may be another one in another version.
pub fn digest(alerts: &[Arc<Alert>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for alert in alerts {
        let Alert { labels, annotations, starts_at, end, generator_url, updated_at: _ } = &**alert;
        (labels, annotations, starts_at, end, generator_url).hash(&mut hasher);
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
