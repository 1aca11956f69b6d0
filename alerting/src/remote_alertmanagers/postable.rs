//! Alerts in the format of the Alertmanager's API v2.

use std::sync::Arc;

use chrono::{DateTime, SecondsFormat};
use pharos_model::{LabelSet, TimestampMs};
use serde::{Serialize, Serializer};

use crate::annotations::Annotations;
use crate::notifier::Alert;

/// The state of one alert at one evaluation.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PostableAlert {
    pub(super) annotations: Annotations,
    /// When the alert was resolved, or when it expires unless it is sent again.
    #[serde(serialize_with = "time")]
    pub(super) ends_at: TimestampMs,
    #[serde(serialize_with = "time")]
    pub(super) starts_at: TimestampMs,
    #[serde(rename = "generatorURL")]
    pub(super) generator_url: Arc<str>,
    #[serde(with = "crate::labels_json")]
    pub(super) labels: LabelSet,
    #[serde(skip)]
    pub(super) is_resolved: bool,
    /// The time of the evaluation that produced this state.
    #[serde(skip)]
    pub(super) slot: TimestampMs,
}

impl PostableAlert {
    /// Creates an alert for sending. `ends_at` is used only if the alert is firing.
    pub(super) fn new(labels: LabelSet, alert: &Alert, slot: TimestampMs, ends_at: TimestampMs) -> Self {
        Self {
            annotations: alert.annotations.clone(),
            ends_at: alert.ends_at.unwrap_or(ends_at),
            starts_at: alert.starts_at,
            generator_url: alert.generator_url.clone(),
            labels,
            is_resolved: alert.ends_at.is_some(),
            slot,
        }
    }

    /// Returns whether the alert was firing but has waited past its `ends_at`, so that an Alertmanager would treat it
    /// as resolved.
    pub(super) fn is_outdated(&self, now: TimestampMs) -> bool {
        !self.is_resolved && self.ends_at <= now
    }

    /// Returns whether this state should replace `other` for the same alert. The newer evaluation wins, and within one
    /// evaluation a firing state wins.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        (self.slot, !self.is_resolved) >= (other.slot, !other.is_resolved)
    }
}

/// Encodes alerts as a request body.
pub(super) fn body(alerts: &[Arc<PostableAlert>]) -> Vec<u8> {
    let alerts: Vec<&PostableAlert> = alerts.iter().map(|alert| &**alert).collect();
    serde_json::to_vec(&alerts).expect("texts and times can be written as JSON")
}

fn time<S: Serializer>(at: &TimestampMs, serializer: S) -> Result<S::Ok, S::Error> {
    let at = DateTime::from_timestamp_millis(*at).unwrap_or_default();
    serializer.serialize_str(&at.to_rfc3339_opts(SecondsFormat::Millis, true))
}

#[cfg(test)]
mod tests {
    use super::super::testing::firing;
    use super::*;

    #[test]
    fn bodies_follow_the_alertmanager_api() {
        let annotations = Annotations::from([("summary", "\"x\" is down")]);
        let alert = Alert { annotations, starts_at: 1_500, ..firing("A", &[("job", "x")]) };
        let postable = PostableAlert::new(alert.labels.clone(), &alert, 2_000, 242_000);
        assert_eq!(
            String::from_utf8(body(&[Arc::new(postable)])).unwrap(),
            concat!(
                r#"[{"annotations":{"summary":"\"x\" is down"},"endsAt":"1970-01-01T00:04:02.000Z","#,
                r#""startsAt":"1970-01-01T00:00:01.500Z","generatorURL":"http://h/graph","#,
                r#""labels":{"alertname":"A","job":"x"}}]"#
            )
        );
    }
}
