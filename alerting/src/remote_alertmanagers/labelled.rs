//! The labels with which an alert is sent: its own labels plus any missing external labels, followed by relabeling.
//!
//! Relabeling may give two alerts the same labels. They are then sent as one alert, which fires as long as either does.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use pharos_model::{LabelSet, LabelSetBuilder};

use crate::notifier::{Alert, AlertBatch};

/// Alerts, keyed by the labels with which they are sent.
pub type LabeledAlerts<'a> = BTreeMap<LabelSet, &'a Alert>;

/// Applies the external labels and the global relabeling to a batch. `relabel` returns whether to keep an alert.
pub fn for_all<'a>(
    batch: &'a AlertBatch,
    external: &LabelSet,
    relabel: impl Fn(&mut LabelSetBuilder) -> bool,
) -> LabeledAlerts<'a> {
    merged(each(batch, external, relabel))
}

/// Like [`for_all`], but returns alerts with the same labels separately.
pub fn each<'a>(
    batch: &'a AlertBatch,
    external: &LabelSet,
    relabel: impl Fn(&mut LabelSetBuilder) -> bool,
) -> impl Iterator<Item = (LabelSet, &'a Alert)> {
    batch.alerts.iter().filter_map(move |alert| {
        let mut labels = alert.labels.to_builder();
        for label in external.iter().filter(|label| alert.labels.get(label.name).is_none()) {
            labels.set(label.name, label.value);
        }
        relabelled(labels, alert, &relabel)
    })
}

/// Applies the relabeling of one set of Alertmanagers to the result of `for_all`.
pub(super) fn for_some<'a>(
    alerts: &LabeledAlerts<'a>,
    relabel: impl Fn(&mut LabelSetBuilder) -> bool,
) -> LabeledAlerts<'a> {
    merged(alerts.iter().filter_map(|(labels, alert)| relabelled(labels.to_builder(), alert, &relabel)))
}

fn relabelled(
    mut labels: LabelSetBuilder,
    alert: &Alert,
    relabel: impl Fn(&mut LabelSetBuilder) -> bool,
) -> Option<(LabelSet, &Alert)> {
    // An Alertmanager rejects alerts without labels.
    let labels = (relabel(&mut labels) && !labels.is_empty()).then(|| labels.build())?;
    // Unchanged labels share the allocation of the rule's.
    Some((if labels == alert.labels { alert.labels.clone() } else { labels }, alert))
}

/// Keeps one of the alerts with the same labels, which is a firing one if there is any.
pub fn merged<'a>(alerts: impl Iterator<Item = (LabelSet, &'a Alert)>) -> LabeledAlerts<'a> {
    let mut all = LabeledAlerts::new();
    for (labels, alert) in alerts {
        match all.entry(labels) {
            Entry::Vacant(fresh) => drop(fresh.insert(alert)),
            Entry::Occupied(mut same) if same.get().ends_at.is_some() && alert.ends_at.is_none() => {
                same.insert(alert);
            }
            Entry::Occupied(_) => {}
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::super::testing::{batch, firing, over};
    use super::*;

    fn shown(alerts: &LabeledAlerts<'_>) -> Vec<String> {
        alerts.iter().map(|(labels, alert)| format!("{labels} {:?}", alert.ends_at)).collect()
    }

    #[test]
    fn external_labels_yield_to_those_of_the_alert_and_are_relabelled() {
        let external = LabelSet::from_pairs([("replica", "1"), ("region", "eu")]);
        let batch = batch(0, [firing("A", &[("region", "us")])]);
        let all = for_all(&batch, &external, |labels| {
            assert_eq!(labels.get("replica"), Some("1"));
            labels.remove("replica");
            true
        });
        assert_eq!(shown(&all), [r#"{alertname="A", region="us"} None"#]);
        let some = for_some(&all, |labels| {
            assert_eq!(labels.get("replica"), None);
            labels.set("team", "a");
            true
        });
        assert_eq!(shown(&some), [r#"{alertname="A", region="us", team="a"} None"#]);
    }

    #[test]
    fn relabelling_may_drop_alerts() {
        let batch = batch(0, [firing("A", &[]), firing("B", &[])]);
        let all = for_all(&batch, &LabelSet::empty(), |labels| labels.get("alertname") == Some("B"));
        assert_eq!(shown(&all), [r#"{alertname="B"} None"#]);
        assert!(
            for_some(&all, |labels| {
                labels.remove("alertname");
                true
            })
            .is_empty(),
            "has no labels left"
        );
    }

    #[test]
    fn alerts_that_become_the_same_fire_as_long_as_one_of_them_does() {
        let without_instance = |labels: &mut LabelSetBuilder| {
            labels.remove("instance");
            true
        };
        let alerts =
            [over("A", &[("instance", "1")], 0), firing("A", &[("instance", "2")]), over("A", &[("instance", "3")], 0)];
        let batch = batch(0, alerts);
        assert_eq!(shown(&for_all(&batch, &LabelSet::empty(), without_instance)), [r#"{alertname="A"} None"#]);
    }
}
