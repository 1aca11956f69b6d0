//! The encoding of notifications and silences as samples.

use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, Sample, TimestampMs};

use super::{NOTIFICATIONS, SILENCES};

const NOTIFICATION_LABELS: [&str; 5] =
    ["__notified_receiver", "__notified_integration", "__notified_group", "__notified_node", "__notified_status"];
/// Lists the names of [`Notification::added`] as a JSON array.
const ADDED_LABEL: &str = "__notified_added";
/// `ALERTS` overwrites this label of an alert, so it cannot identify one.
pub(super) const STATE_LABEL: &str = "alertstate";
const SILENCE_LABELS: [&str; 5] = ["id", "matchers", "created_by", "comment", "starts_at_ms"];

/// One alert in one attempt to notify a receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    pub ts: TimestampMs,
    /// The labels that identify the alert. Those of a rule's alert are the same as in `ALERTS`.
    pub alert: LabelSet,
    /// The other labels with which it was sent, which come from external labels or relabeling, and `alertstate`.
    pub added: LabelSet,
    pub receiver: String,
    /// For example `webhook[0]`.
    pub integration: String,
    pub group_key: String,
    /// The sender. With a series for each node, samples are in order whatever the clocks show.
    pub node: String,
    /// `firing` or `resolved`.
    pub status: String,
    pub is_delivered: bool,
}

/// A silence after it was created, changed or expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilenceVersion {
    pub ts: TimestampMs,
    pub id: String,
    pub matchers: String,
    pub created_by: String,
    pub comment: String,
    pub starts_at: TimestampMs,
    pub ends_at: TimestampMs,
}

impl Notification {
    pub fn encode(&self) -> (LabelSet, Sample) {
        let mut series = self.alert.to_builder();
        for label in self.added.iter() {
            series.set(label.name, label.value);
        }
        if !self.added.is_empty() {
            let names = serde_json::Value::from_iter(self.added.iter().map(|label| label.name));
            series.set(ADDED_LABEL, &names.to_string());
        }
        series.set(METRIC_NAME, NOTIFICATIONS);
        let values = [&self.receiver, &self.integration, &self.group_key, &self.node, &self.status];
        for (name, value) in NOTIFICATION_LABELS.into_iter().zip(values) {
            series.set(name, value);
        }
        (series.build(), Sample { ts: self.ts, value: self.is_delivered.into() })
    }

    pub(super) fn decode(series: &LabelSet, Sample { ts, value }: Sample) -> Self {
        let [receiver, integration, group_key, node, status] =
            NOTIFICATION_LABELS.map(|name| series.get_or_empty(name).to_owned());
        let (alert, added) = Self::labels_of(series);
        Self { ts, alert, added, receiver, integration, group_key, node, status, is_delivered: value == 1.0 }
    }

    /// Returns [`Self::alert`] and [`Self::added`] for the notifications of a series.
    pub(super) fn labels_of(series: &LabelSet) -> (LabelSet, LabelSet) {
        let added: Vec<String> =
            series.get(ADDED_LABEL).and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let is_added = |name: &str| name == STATE_LABEL || added.iter().any(|added| added == name);
        let is_own = |name: &str| name != METRIC_NAME && !is_notification_label(name);
        (series.filter(|name| is_own(name) && !is_added(name)), series.filter(is_added))
    }
}

pub(super) fn is_notification_label(name: &str) -> bool {
    name == ADDED_LABEL || NOTIFICATION_LABELS.contains(&name)
}

impl SilenceVersion {
    pub fn encode(&self) -> (LabelSet, Sample) {
        let starts_at = self.starts_at.to_string();
        let values = [&*self.id, &self.matchers, &self.created_by, &self.comment, &starts_at];
        let series = LabelSet::from_pairs(SILENCE_LABELS.into_iter().zip(values).chain([(METRIC_NAME, SILENCES)]));
        (series, Sample { ts: self.ts, value: self.ends_at as f64 })
    }

    pub(super) fn decode(series: &LabelSet, Sample { ts, value }: Sample) -> Self {
        let [id, matchers, created_by, comment, starts_at] =
            SILENCE_LABELS.map(|name| series.get_or_empty(name).to_owned());
        let starts_at = starts_at.parse().unwrap_or(ts);
        Self { ts, id, matchers, created_by, comment, starts_at, ends_at: value as i64 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(line: usize) -> (LabelSet, Sample) {
        parse(include_str!("../../testdata/alert-history-1.jsonl").lines().nth(line).unwrap())
    }

    fn parse(line: &str) -> (LabelSet, Sample) {
        let (labels, ts, value): (std::collections::BTreeMap<String, String>, _, _) =
            serde_json::from_str(line).unwrap();
        (LabelSet::from_pairs(labels), Sample { ts, value })
    }

    #[test]
    fn events_of_format_1_are_read_and_written_unchanged() {
        let (series, sample) = kept(0);
        let notification = Notification::decode(&series, sample);
        assert_eq!(notification.alert, LabelSet::from_pairs([("alertname", "Down"), ("receiver", "of the alert")]));
        assert_eq!(
            (&*notification.receiver, &*notification.status, notification.is_delivered),
            ("team", "firing", true)
        );
        assert_eq!(notification.encode(), kept(0));

        let (series, sample) = kept(1);
        let silence = SilenceVersion::decode(&series, sample);
        assert_eq!((&*silence.comment, silence.starts_at, silence.ends_at), ("planned", 2000, 9000));
        assert_eq!(silence.encode(), kept(1));
    }

    #[test]
    fn a_notification_of_format_2_has_the_labels_of_its_rule() {
        let (series, sample) = parse(include_str!("../../testdata/alert-history-2.jsonl"));
        let notification = Notification::decode(&series, sample);
        assert_eq!(notification.alert, LabelSet::from_pairs([("alertname", "Down"), ("instance", "a")]));
        assert_eq!(notification.added, LabelSet::from_pairs([("region", "eu")]));
        assert_eq!(notification.encode(), (series, sample));
    }
}
