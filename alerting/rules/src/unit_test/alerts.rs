//! Comparison of the firing alerts with the expected ones.

use std::collections::BTreeMap;

use pharos_model::duration;
use pharos_model::labels::{is_legacy_label_name, quote};

use super::diff::difference;
use super::{ExpectedAlerts, LabelsAndAnnotations};
use crate::alert::AlertState;
use crate::group::Rule;
use crate::state::RuleState;

/// Returns the sorted firing alerts of all rules named `name`.
pub(super) fn firing(rules: &[(&Rule, &RuleState)], name: &str) -> Vec<LabelsAndAnnotations> {
    let of_name = rules.iter().filter(|(rule, _)| matches!(rule, Rule::Alerting(rule) if rule.name == name));
    let alerts = of_name.flat_map(|(_, state)| &*state.alerts).filter(|(_, alert)| alert.state == AlertState::Firing);
    let mut firing: Vec<_> = alerts
        .map(|(labels, alert)| LabelsAndAnnotations {
            labels: labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect(),
            annotations: alert.annotations.to_map(),
        })
        .collect();
    firing.sort();
    firing
}

/// Returns the failure message if the firing alerts differ from the expected ones.
pub(super) fn failure(
    test: &str,
    expected: &ExpectedAlerts,
    firing: Vec<LabelsAndAnnotations>,
    shows_difference: bool,
) -> Option<String> {
    if expected.alerts == firing {
        return None;
    }
    let test = if test.is_empty() { String::new() } else { format!("    name: {test},\n") };
    let about =
        format!("{test}    alertname: {}, time: {}, \n        ", expected.name, duration::format_ms(expected.at_ms));
    let indented = |text: String| text.replace('\n', "\n            ");
    Some(if shows_difference {
        format!("{about}diff: {}", indented(difference(&expected.alerts, &firing)))
    } else {
        format!("{about}exp:{}, \n        got:{}", indented(shown(&expected.alerts)), indented(shown(&firing)))
    })
}

fn shown(alerts: &[LabelsAndAnnotations]) -> String {
    if alerts.is_empty() {
        return "[]".to_owned();
    }
    let one = |(position, alert): (usize, &LabelsAndAnnotations)| {
        let labels = shown_labels(&alert.labels);
        let annotations = shown_labels(&alert.annotations);
        format!("\n{position}:\n  Labels:{labels}\n  Annotations:{annotations}")
    };
    format!("[{}\n]", alerts.iter().enumerate().map(one).collect::<Vec<_>>().join(","))
}

/// Formats labels like a label set, but includes empty values.
fn shown_labels(labels: &BTreeMap<String, String>) -> String {
    let label = |(name, value): (&String, &String)| match is_legacy_label_name(name) {
        true => format!("{name}={}", quote(value)),
        false => format!("{}={}", quote(name), quote(value)),
    };
    format!("{{{}}}", labels.iter().map(label).collect::<Vec<_>>().join(", "))
}
