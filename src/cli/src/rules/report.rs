//! The report of a backtest, and its tables.

use std::collections::BTreeMap;

use pharos_model::LabelSet;
use pharos_model::duration::format_ms;
use serde::Deserialize;

use crate::table;

#[derive(Debug, Deserialize)]
pub(super) struct Report {
    start: f64,
    end: f64,
    pub rules: Vec<RuleSummary>,
    pub alerts: Vec<Firing>,
    pub receivers: Vec<ReceiverSummary>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RuleSummary {
    group: String,
    pub name: String,
    r#type: String,
    pub failures: u64,
    pub last_error: String,
    pub firings: usize,
    pub firing_seconds: f64,
    pub digest: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Firing {
    rule: String,
    labels: BTreeMap<String, String>,
    pub fired_at: f64,
    resolved_at: Option<f64>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ReceiverSummary {
    pub name: String,
    pub notifications: usize,
    pub digest: String,
}

impl Report {
    pub(super) fn heading(&self) -> String {
        format!("From {} to {}", time(self.start), time(self.end))
    }

    pub(super) fn firings(&self) -> usize {
        self.rules.iter().map(|rule| rule.firings).sum()
    }

    pub(super) fn tables(&self, rows: usize) -> String {
        let rules = self.rules.iter().filter(|rule| rule.r#type == "alerting");
        let rules =
            rules.map(|it| [it.group.clone(), it.name.clone(), it.firings.to_string(), duration(it.firing_seconds)]);
        let receivers = self.receivers.iter().map(|it| [it.name.clone(), it.notifications.to_string()]);
        let sections = [
            section(["GROUP", "RULE", "FIRINGS", "FIRING TIME"], rules),
            section(["RECEIVER", "NOTIFICATIONS"], receivers),
            section(["FIRED", "DURATION", "ALERT"], self.alerts.iter().take(rows).map(Firing::row)),
            left_out(self.firings(), rows.min(self.alerts.len())),
        ];
        sections.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
    }
}

impl Firing {
    pub(super) fn row(&self) -> [String; 3] {
        let labels = LabelSet::from_pairs(self.labels.iter()).filter(|name| name != "alertname");
        let lasted = self.resolved_at.map_or_else(|| "still firing".to_owned(), |at| duration(at - self.fired_at));
        [time(self.fired_at), lasted, format!("{}{labels}", self.rule)]
    }
}

/// Returns a table, or `None` if it has no rows.
pub(super) fn section<const N: usize>(columns: [&str; N], rows: impl Iterator<Item = [String; N]>) -> Option<String> {
    let mut section = table::plain(&columns);
    rows.for_each(|row| _ = section.add_row(row));
    (!section.is_empty()).then(|| table::shown(&section))
}

pub(super) fn left_out(all: usize, shown: usize) -> Option<String> {
    (all > shown).then(|| format!("{} more alerts are not shown.", all - shown))
}

pub(super) fn time(seconds: f64) -> String {
    table::time((seconds * 1000.0).round() as i64)
}

pub(super) fn duration(seconds: f64) -> String {
    format_ms(seconds.round() as i64 * 1000)
}
