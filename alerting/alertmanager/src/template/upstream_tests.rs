//! Tests that compare rendered templates with the Alertmanager's own output, which is recorded in
//! `testdata/templates-*.json`.

use std::collections::BTreeMap;

use chrono::DateTime;
use pharos_model::LabelSet;
use pharos_template::json;
use pharos_yaml::decode::{Dialect, UnknownKeys, decode};
use serde::Deserialize;

use super::*;
use crate::alerts::{Alert, End};
use crate::message::Reason;

#[derive(Deserialize)]
struct RecordedCases {
    messages: BTreeMap<String, RecordedMessage>,
    cases: Vec<Case>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordedMessage {
    receiver: String,
    reason: String,
    #[serde(rename = "externalURL")]
    external_url: String,
    group_key: String,
    group_labels: BTreeMap<String, String>,
    route_labels: BTreeMap<String, String>,
    alerts: Vec<RecordedAlert>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordedAlert {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    starts_at: String,
    /// Go's zero time, in the year 1, while the alert is firing.
    ends_at: String,
    #[serde(rename = "generatorURL")]
    generator_url: String,
}

#[derive(Deserialize)]
struct Case {
    message: String,
    kind: String,
    /// Templates that must all produce the same output.
    templates: Vec<String>,
    #[serde(default)]
    files: Vec<String>,
    #[serde(default)]
    max: u64,
    printed: Option<String>,
    error: Option<String>,
}

impl RecordedMessage {
    fn message(&self) -> Message {
        let reasons = [Reason::First, Reason::NewAlerts, Reason::SomeResolved, Reason::AllResolved, Reason::Repeat];
        let (resolved, firing) = self.alerts.iter().map(RecordedAlert::alert).partition(|alert| alert.end != End::Open);
        Message {
            receiver: self.receiver.as_str().into(),
            reason: reasons.into_iter().find(|reason| data::reason(*reason) == self.reason).unwrap(),
            firing,
            resolved,
            group_key: self.group_key.as_str().into(),
            group_labels: LabelSet::from_pairs(&self.group_labels),
            route_labels: Arc::new(self.route_labels.clone()),
            external_url: self.external_url.as_str().into(),
            now: 1_767_400_000_000,
            idempotency_key: String::new(),
            receiver_data: BTreeMap::new(),
        }
    }
}

impl RecordedAlert {
    fn alert(&self) -> Arc<Alert> {
        let ms = |time: &str| DateTime::parse_from_rfc3339(time).unwrap().timestamp_millis();
        Arc::new(Alert {
            labels: LabelSet::from_pairs(&self.labels),
            annotations: (&self.annotations).into(),
            starts_at: ms(&self.starts_at),
            end: if self.ends_at.starts_with("0001") { End::Open } else { End::Resolved(ms(&self.ends_at)) },
            generator_url: self.generator_url.as_str().into(),
            updated_at: 0,
            offsets: Default::default(),
            rule_labels: None,
        })
    }
}

fn print(case: &Case, template: &str, message: &Message) -> Result<String, String> {
    let files: Vec<_> = case.files.iter().enumerate().map(|(i, text)| (format!("f{i}.tmpl"), text.clone())).collect();
    let templates = Arc::new(Templates::new(&files)?);
    let texts = templates.texts(message);
    match &*case.kind {
        "text" => texts.text(template),
        "html" => texts.html(template),
        "data" => Ok(json::written(&serde_json::to_value(texts.data(case.max)).unwrap()) + "\n"),
        "value" => {
            let payload = decode(template, Dialect::V2, UnknownKeys::Rejected).unwrap().0;
            texts.value(&payload).map(|value| json::written(&value))
        }
        kind => panic!("{kind}"),
    }
}

fn check(recorded: &str) {
    let recorded: RecordedCases = serde_json::from_str(recorded).unwrap();
    let messages: BTreeMap<_, _> =
        recorded.messages.iter().map(|(name, recorded)| (name, recorded.message())).collect();
    let mut different = Vec::new();
    for case in &recorded.cases {
        let wanted = case.error.clone().map_or_else(|| Ok(case.printed.clone().unwrap()), Err);
        for template in &case.templates {
            let got = print(case, template, &messages[&case.message]);
            if got != wanted {
                different.push(format!("{} {template}\n  wanted {wanted:?}\n     got {got:?}", case.message));
            }
        }
    }
    assert!(different.is_empty(), "{} differ\n{}", different.len(), different.join("\n"));
}

#[test]
fn defaults_print_as_in_the_alertmanager() {
    check(include_str!("../../testdata/templates-defaults.json"));
}

#[test]
fn templates_of_users_print_as_in_the_alertmanager() {
    check(include_str!("../../testdata/templates-user.json"));
}

#[test]
fn pages_are_escaped_as_in_the_alertmanager() {
    check(include_str!("../../testdata/templates-html.json"));
}

#[test]
fn payloads_and_data_are_the_alertmanagers() {
    check(include_str!("../../testdata/templates-value.json"));
}
