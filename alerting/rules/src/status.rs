//! The status of a rule group in the format of Prometheus's API. Nodes also exchange it in this format.

mod selection;

use std::collections::BTreeMap;

use pharos_alerting::annotations::Annotations;
use pharos_model::number::format_e;
use pharos_model::time::rfc3339_millis;
use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize, Serializer};

pub use self::selection::{AlertLists, Selection};
use super::alert::{Alert, AlertState};
use super::configured_group::ConfiguredGroup;
use super::group::{AlertingRule, RecordingRule, Rule};
use super::input_warning::InputWarningKind;
use super::state::{GroupState, RuleState};

/// Go's zero time, which is reported for an evaluation that has not happened.
const NEVER: &str = "0001-01-01T00:00:00Z";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupStatus {
    pub name: String,
    pub file: String,
    pub rules: Vec<RuleStatus>,
    /// In seconds, like all durations in this module.
    #[serde(serialize_with = "as_go")]
    pub interval: f64,
    pub limit: usize,
    #[serde(serialize_with = "as_go")]
    pub evaluation_time: f64,
    pub last_evaluation: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum RuleStatus {
    Alerting(AlertingStatus),
    Recording(RecordingStatus),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertingStatus {
    /// The most severe state among the rule's alerts, or `unknown` before the first evaluation.
    pub state: String,
    pub name: String,
    pub query: String,
    #[serde(serialize_with = "as_go")]
    pub duration: f64,
    #[serde(serialize_with = "as_go")]
    pub keep_firing_for: f64,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// The active alerts, or `None` if the request excludes them.
    pub alerts: Option<Vec<AlertStatus>>,
    #[serde(flatten)]
    pub evaluated: Evaluated,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordingStatus {
    pub name: String,
    pub query: String,
    pub labels: BTreeMap<String, String>,
    #[serde(flatten)]
    pub evaluated: Evaluated,
}

/// The last evaluation of a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Evaluated {
    /// `ok`, `err` or `unknown`.
    pub health: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_error: String,
    /// `held`, `incomplete` or `estimated`, or empty. It is no value of `health`, because clients know only those of Prometheus.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub input_health: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// When the rule holds no alert any more, at the latest. It is not known while the cause lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_until: Option<String>,
    #[serde(serialize_with = "as_go")]
    pub evaluation_time: f64,
    pub last_evaluation: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertStatus {
    #[serde(with = "pharos_alerting::labels_json")]
    pub labels: LabelSet,
    pub annotations: Annotations,
    pub state: String,
    pub active_at: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_firing_since: Option<String>,
    pub value: String,
    /// Whether the alert stays as it is, because its input is in doubt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
}

impl GroupStatus {
    pub fn new(configured: &ConfiguredGroup, state: &GroupState, selection: &Selection) -> Self {
        let rules = configured.group.rules.iter().zip(&state.rules).filter(|(rule, _)| selection.has_rule(rule.name()));
        Self {
            name: configured.group.name.clone(),
            file: configured.file.clone(),
            rules: rules.map(|(rule, state)| RuleStatus::new(rule, state, selection.alerts())).collect(),
            interval: seconds(configured.interval_ms),
            limit: configured.group.limit,
            evaluation_time: state.took.as_secs_f64(),
            last_evaluation: time(state.evaluated_at),
        }
    }
}

impl RuleStatus {
    fn new(rule: &Rule, state: &RuleState, lists: AlertLists) -> Self {
        let evaluated = Evaluated::new(state);
        match rule {
            Rule::Recording(RecordingRule { name, query, labels, .. }) => Self::Recording(RecordingStatus {
                name: name.clone(),
                query: query.clone(),
                labels: labels.clone(),
                evaluated,
            }),
            Rule::Alerting(AlertingRule { name, query, hold_ms, keep_firing_ms, annotations, .. }) => {
                let annotations = annotations.iter().map(|(name, text)| (name.clone(), text.text().to_owned()));
                Self::Alerting(AlertingStatus {
                    state: rule_state(state).to_owned(),
                    name: name.clone(),
                    query: query.clone(),
                    duration: seconds(*hold_ms),
                    keep_firing_for: seconds(*keep_firing_ms),
                    labels: rule
                        .labels()
                        .into_iter()
                        .map(|(name, value)| (name.to_owned(), value.to_owned()))
                        .collect(),
                    annotations: annotations.collect(),
                    alerts: (lists == AlertLists::Included).then(|| alerts(state)),
                    evaluated,
                })
            }
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Alerting(rule) => &rule.name,
            Self::Recording(rule) => &rule.name,
        }
    }

    /// Returns the configured labels.
    pub fn labels(&self) -> LabelSet {
        match self {
            Self::Alerting(AlertingStatus { labels, .. }) | Self::Recording(RecordingStatus { labels, .. }) => {
                LabelSet::from_pairs(labels)
            }
        }
    }
}

impl Evaluated {
    fn new(state: &RuleState) -> Self {
        let error = state.error.as_ref().or(state.limit_error.as_ref());
        let health = match (state.evaluated_at, error) {
            (None, _) => "unknown",
            (Some(_), None) => "ok",
            (Some(_), Some(_)) => "err",
        };
        let input_health = match state.input_warnings.first().map(|warning| warning.kind) {
            Some(InputWarningKind::Withheld | InputWarningKind::Missing) => "incomplete",
            Some(InputWarningKind::Held) => "held",
            Some(InputWarningKind::Estimated) => "estimated",
            Some(InputWarningKind::Dropped) | None => "",
        };
        let last_error = error.or(state.template_error.as_ref()).map(String::as_str).or(state.missing_input());
        Self {
            health: health.to_owned(),
            last_error: last_error.unwrap_or_default().to_owned(),
            input_health: input_health.to_owned(),
            warnings: state.input_warnings.iter().map(|warning| warning.text.clone()).collect(),
            held_until: state.held_until.map(rfc3339_millis),
            evaluation_time: state.took.as_secs_f64(),
            last_evaluation: time(state.evaluated_at),
        }
    }
}

fn rule_state(state: &RuleState) -> &'static str {
    match state.alerts.values().map(|alert| alert.state).max() {
        Some(highest) => highest.name(),
        None if state.evaluated_at.is_none() => "unknown",
        None => AlertState::Inactive.name(),
    }
}

fn alerts(state: &RuleState) -> Vec<AlertStatus> {
    let of = |(labels, alert): (&LabelSet, &Alert)| AlertStatus {
        labels: labels.clone(),
        annotations: alert.annotations.clone(),
        state: alert.state.name().to_owned(),
        active_at: time(Some(alert.active_at)),
        keep_firing_since: alert.keep_firing_since.map(|since| time(Some(since))),
        value: format_e(alert.value),
        held: state.held.contains(labels),
    };
    state.alerts.iter().filter(|(_, alert)| alert.is_active()).map(of).collect()
}

/// Serializes a float as Go does, without `.0` after whole numbers.
fn as_go<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    let whole = *number as i64;
    if whole as f64 == *number { serializer.serialize_i64(whole) } else { serializer.serialize_f64(*number) }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

fn time(at: Option<TimestampMs>) -> String {
    at.map_or_else(|| NEVER.to_owned(), rfc3339_millis)
}
