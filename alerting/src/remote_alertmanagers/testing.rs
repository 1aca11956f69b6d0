//! Builders of alerts for tests.

use pharos_model::{LabelSet, TimestampMs};

use crate::notifier::{Alert, AlertBatch};

pub(super) fn batch(slot: TimestampMs, alerts: impl IntoIterator<Item = Alert>) -> AlertBatch {
    AlertBatch {
        group: "rules.yml;g".into(),
        record: 0,
        slot,
        interval_ms: 15_000,
        is_newest: true,
        alerts: alerts.into_iter().collect(),
    }
}

pub(super) fn firing(name: &str, labels: &[(&str, &str)]) -> Alert {
    let labels = labels.iter().copied().chain([("alertname", name)]);
    Alert {
        labels: LabelSet::from_pairs(labels),
        annotations: Default::default(),
        starts_at: 0,
        ends_at: None,
        generator_url: "http://h/graph".into(),
    }
}

pub(super) fn over(name: &str, labels: &[(&str, &str)], at: TimestampMs) -> Alert {
    Alert { ends_at: Some(at), ..firing(name, labels) }
}
