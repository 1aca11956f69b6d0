//! Describes the retention of the cluster for the status, the built-in alert and the process log.

use std::collections::BTreeMap;

use pharos_cluster::status::NodeName;
use pharos_model::time::rfc3339;
use pharos_model::{TimestampMs, byte_size};
use pharos_storage::retention::FileSizes;
use serde::Serialize;

use super::impact::{Impact, TENANTS_NAMED_MAX};
use super::record::{Announcement, Facts, Record};

const DAY_MS: f64 = 86_400_000.0;

#[derive(Clone, Debug, Serialize)]
pub struct RetentionReport {
    /// The limits in force, or `None` before the first decision.
    pub in_force: Option<String>,
    /// Whether neither a time nor a size limits the store.
    pub keeps_everything: bool,
    /// The members that ask for each set of limits.
    pub requested: BTreeMap<String, Vec<NodeName>>,
    /// The members that have not said what they ask for.
    pub unreported: Vec<NodeName>,
    pub change: Option<AnnouncedChange>,
    /// One sentence or paragraph for each problem.
    #[serde(skip)]
    pub problems: Vec<String>,
}

/// A change that deletes data.
#[derive(Clone, Debug, Serialize)]
pub struct AnnouncedChange {
    /// The time of the announcement.
    pub id: TimestampMs,
    /// The end of the notice. `None` if the change waits for a confirmation.
    pub due_ms: Option<TimestampMs>,
    pub is_cancelled: bool,
    pub deletes: Impact,
    /// The cause and the impact, in sentences.
    pub description: String,
    /// The description, followed by what happens next.
    pub summary: String,
}

/// The size of all data files, and its average growth over the time that they cover.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Growth {
    pub bytes: u64,
    pub bytes_per_day: u64,
}

impl Growth {
    pub(super) fn of(sizes: &FileSizes) -> Self {
        // All files exceed a size of zero.
        let Some(all) = sizes.excess(0, 0) else { return Self::default() };
        let days = all.until_ms.saturating_sub(all.from_ms).max(1) as f64 / DAY_MS;
        Self { bytes: all.bytes, bytes_per_day: (all.bytes as f64 / days) as u64 }
    }
}

impl RetentionReport {
    pub(super) fn of(record: &Record, facts: &Facts, failure: Option<String>) -> Self {
        let mut requested = BTreeMap::<String, Vec<NodeName>>::new();
        for (node, declared) in record.nodes.iter().filter(|(node, _)| facts.members.contains(*node)) {
            requested.entry(declared.limits.describe()).or_default().push(NodeName::from(*node));
        }
        let change = record.announced.as_ref().map(|announced| AnnouncedChange::of(announced, record, facts));
        let problems = [
            change.as_ref().map(|change| change.summary.clone()),
            (requested.len() > 1).then(|| disagreement(&requested)),
            failure.map(|failure| format!("The retention cannot be updated: {failure}.")),
        ];
        let in_force = record.in_force.as_ref().map(|policy| policy.limits.describe());
        let unreported = record.undeclared(&facts.members).map(NodeName::from).collect();
        let keeps_everything =
            record.in_force.as_ref().is_some_and(|it| it.limits.time_ms.is_none() && it.limits.size.is_none());
        let problems = problems.into_iter().flatten().collect();
        Self { in_force, keeps_everything, requested, unreported, change, problems }
    }
}

impl AnnouncedChange {
    fn of(announced: &Announcement, record: &Record, facts: &Facts) -> Self {
        let deletes = record.impact(facts.now_ms).unwrap_or_default();
        let has_unknown_members = record.undeclared(&facts.members).next().is_some();
        let waits = announced.is_cancelled || has_unknown_members || facts.omits_rule;
        let due_ms = (!waits).then_some(announced.since_ms + facts.notice_ms);

        let choices = "run `pharos cluster retention cancel` or `pharos cluster retention confirm`";
        let next = match due_ms {
            Some(due_ms) => {
                format!("That happens at {}, unless you correct the settings, or {choices}.", rfc3339(due_ms))
            }
            None if announced.is_cancelled => {
                "That was cancelled. Correct the settings, or run `pharos cluster retention confirm`.".to_owned()
            }
            None if facts.omits_rule => {
                format!("That waits for you, because retention.yml has lost a rule. Put the rule back, or {choices}.")
            }
            None => {
                format!("That waits for the nodes that have not reported their retention. Start them, or {choices}.")
            }
        };

        let description = format!("{} That would delete {}.", cause(announced, record), losses(&deletes));
        let summary = format!("{description} {next}");
        Self { id: announced.since_ms, due_ms, is_cancelled: announced.is_cancelled, deletes, description, summary }
    }
}

fn cause(announced: &Announcement, record: &Record) -> String {
    let wanted = announced.policy.limits.describe();
    match &record.in_force {
        Some(old) if old.limits != announced.policy.limits => {
            let rules = if old.rules == announced.policy.rules { "" } else { ", and retention.yml changes too" };
            format!("The retention changes from {} to {wanted}{rules}.", old.limits.describe())
        }
        _ if record.is_restored => format!("The restored data falls under a retention of {wanted}."),
        None => format!("The retention becomes {wanted}."),
        Some(old) if old.rules != announced.policy.rules => "The rules in retention.yml change.".to_owned(),
        Some(_) => format!("The data is far larger than the retention of {wanted} allows."),
    }
}

fn losses(impact: &Impact) -> String {
    let parts = [
        (impact.bytes > 0).then(|| format!("{} with {} raw samples", size(impact.bytes), impact.samples)),
        (impact.size_bytes > 0).then(|| format!("the oldest {} of all data files", size(impact.size_bytes))),
        impact.has_unsealed.then(|| "any expired samples that are not yet in data files".to_owned()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        return "no data yet".to_owned();
    }
    let range =
        impact.from_ms.zip(impact.until_ms).map(|(from, until)| format!("{} to {}", rfc3339(from), rfc3339(until)));
    let more = if impact.tenants.len() == TENANTS_NAMED_MAX { " and maybe others" } else { "" };
    let tenants = Vec::from_iter(impact.tenants.iter().map(String::as_str)).join(", ");
    let details = [range, (!tenants.is_empty()).then(|| format!("tenants: {tenants}{more}"))];
    let details = Vec::from_iter(details.into_iter().flatten()).join("; ");
    if details.is_empty() { parts.join(", and ") } else { format!("{} ({details})", parts.join(", and ")) }
}

fn disagreement(requested: &BTreeMap<String, Vec<NodeName>>) -> String {
    let group = |(limits, nodes): (&String, &Vec<NodeName>)| {
        let names: Vec<&str> = nodes.iter().map(|node| node.short(requested.values().flatten())).collect();
        format!("{limits} on {}", names.join(", "))
    };
    let groups: Vec<String> = requested.iter().map(group).collect();
    format!("Nodes disagree about the retention, so what keeps more applies: {}.", groups.join("; "))
}

/// Formats a size with at most two units.
fn size(bytes: u64) -> String {
    let unit = 1u64 << (bytes.max(1).ilog2() / 10 * 10).saturating_sub(10);
    byte_size::format((bytes / unit * unit) as i64)
}
