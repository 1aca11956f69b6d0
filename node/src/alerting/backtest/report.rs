//! The result of a backtest. Its lists are bounded, while its counts and digests always cover everything.

use std::collections::{BTreeMap, HashMap};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use pharos_alertmanager::alerts::Alert;
use pharos_alertmanager::dispatch::Attempt;
use pharos_memory::Account;
use pharos_model::{LabelSet, number};
use pharos_rules::group::Rule;
use pharos_rules::replay::{AlertChange, Plan, PlannedRule, ReplayError, RuleCounts};
use serde::{Serialize, Serializer};
use twox_hash::XxHash64;

use crate::alerting::replay::replay_error;

/// Maximum size of each list.
const LIST_BYTES_MAX: usize = 16 << 20;
/// The size of a list's entry without its labels and annotations.
const ENTRY_BYTES: usize = 256;

#[derive(Debug, Serialize)]
pub struct Report {
    start: Seconds,
    end: Seconds,
    truncated: bool,
    pub(super) warnings: Vec<String>,
    rules: Vec<RuleSummary>,
    alerts: List<Firing>,
    /// Sorted by name.
    receivers: Vec<ReceiverSummary>,
    notifications: List<Notification>,
    /// The index in `alerts` of each listed alert that is firing, by rule and labels.
    #[serde(skip)]
    firing: HashMap<(usize, LabelSet), usize>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct RuleSummary {
    group: String,
    name: String,
    r#type: &'static str,
    evaluations: u64,
    failures: u64,
    last_error: String,
    firings: u64,
    firing_seconds: Seconds,
    digest: Digest,
}

/// A period in which an alert fires.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Firing {
    group: String,
    rule: String,
    labels: Labels,
    annotations: BTreeMap<String, String>,
    value: String,
    active_at: Seconds,
    fired_at: Seconds,
    resolved_at: Option<Seconds>,
}

#[derive(Debug, Default, Serialize)]
struct ReceiverSummary {
    name: Arc<str>,
    notifications: u64,
    digest: Digest,
}

#[derive(Debug, Hash, Serialize)]
#[serde(rename_all = "camelCase")]
struct Notification {
    at: Seconds,
    receiver: Arc<str>,
    integration: String,
    group_labels: Labels,
    firing: Vec<Labels>,
    resolved: Vec<Labels>,
}

impl Report {
    pub(super) fn new(plan: &Plan, limit: usize) -> Self {
        let summary = |planned: &PlannedRule| RuleSummary {
            group: planned.group.group.name.clone(),
            name: planned.rule().name().to_owned(),
            r#type: if matches!(planned.rule(), Rule::Alerting(_)) { "alerting" } else { "recording" },
            ..RuleSummary::default()
        };
        Self {
            start: Seconds(plan.range.start_ms),
            end: Seconds(plan.range.end_ms),
            truncated: false,
            warnings: Vec::new(),
            rules: plan.rules.iter().map(summary).collect(),
            alerts: List { entries: Vec::new(), limit, bytes: 0 },
            receivers: Vec::new(),
            notifications: List { entries: Vec::new(), limit, bytes: 0 },
            firing: HashMap::new(),
        }
    }

    pub(super) fn add_change(&mut self, change: &AlertChange, memory: &Account) -> Result<(), ReplayError> {
        let AlertChange { slot, rule, labels, alert } = change;
        let summary = &mut self.rules[*rule];
        let key = (*rule, labels.clone());
        summary.digest.add(&(slot, labels, alert.is_active()));
        // An alert counts as firing up to the end, until it is resolved.
        let rest_ms = self.end.0 - slot;
        if !alert.is_active() {
            summary.firing_seconds.0 -= rest_ms;
            if let Some(at) = self.firing.remove(&key) {
                self.alerts.entries[at].resolved_at = Some(Seconds(*slot));
            }
            return Ok(());
        }
        summary.firings += 1;
        summary.firing_seconds.0 += rest_ms;
        let firing = Firing {
            group: summary.group.clone(),
            rule: summary.name.clone(),
            labels: Labels(labels.clone()),
            annotations: alert.annotations.to_map(),
            value: number::format_json(alert.value),
            active_at: Seconds(alert.active_at),
            fired_at: Seconds(*slot),
            resolved_at: None,
        };
        let texts: usize = alert.annotations.iter().map(|(name, text)| name.len() + text.len()).sum();
        let bytes = summary.group.len() + summary.name.len() + labels.as_bytes().len() + texts;
        match self.alerts.push(firing, bytes, memory)? {
            Some(at) => _ = self.firing.insert(key, at),
            None => self.truncated = true,
        }
        Ok(())
    }

    pub(super) fn add_notification(&mut self, attempt: &Attempt, memory: &Account) -> Result<(), ReplayError> {
        let Attempt { receiver, integration_ref, message, .. } = attempt;
        let labels = |alert: &Arc<Alert>| Labels(alert.labels.clone());
        let notification = Notification {
            at: Seconds(message.now),
            receiver: Arc::clone(receiver),
            integration: format!("{}[{}]", integration_ref.kind, integration_ref.index),
            group_labels: Labels(message.group_labels.clone()),
            firing: message.firing.iter().map(labels).collect(),
            resolved: message.resolved.iter().map(labels).collect(),
        };
        let at = self.receivers.binary_search_by(|known| known.name.cmp(receiver)).unwrap_or_else(|at| {
            self.receivers.insert(at, ReceiverSummary { name: Arc::clone(receiver), ..ReceiverSummary::default() });
            at
        });
        self.receivers[at].notifications += 1;
        self.receivers[at].digest.add(&notification);
        let alerts = message.firing.iter().chain(&message.resolved).map(|alert| alert.labels.as_bytes().len());
        let bytes = receiver.len() + message.group_labels.as_bytes().len() + alerts.sum::<usize>();
        self.truncated |= self.notifications.push(notification, bytes, memory)?.is_none();
        Ok(())
    }

    pub(super) fn set_counts<'a>(&mut self, counts: impl Iterator<Item = &'a RuleCounts>) {
        for (summary, counts) in self.rules.iter_mut().zip(counts) {
            (summary.evaluations, summary.failures) = (counts.evaluations, counts.failures);
            summary.last_error = counts.last_error.clone().unwrap_or_default();
        }
    }
}

pub(super) fn charge(memory: &Account, bytes: usize) -> Result<(), ReplayError> {
    memory.try_grow(bytes).map_err(|error| replay_error(error.into()))
}

/// The first entries of a list.
#[derive(Debug)]
struct List<T> {
    entries: Vec<T>,
    limit: usize,
    /// The size of all entries, including those that were left out.
    bytes: usize,
}

impl<T> List<T> {
    /// Returns the entry's index, or `None` if the list is full.
    fn push(&mut self, entry: T, bytes: usize, memory: &Account) -> Result<Option<usize>, ReplayError> {
        self.bytes += ENTRY_BYTES + bytes;
        if self.entries.len() >= self.limit || self.bytes > LIST_BYTES_MAX {
            return Ok(None);
        }
        // The entry is held a second time in the response.
        charge(memory, 2 * (ENTRY_BYTES + bytes))?;
        self.entries.push(entry);
        Ok(Some(self.entries.len() - 1))
    }
}

impl<T: Serialize> Serialize for List<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.entries.serialize(serializer)
    }
}

/// Milliseconds that are shown as seconds.
#[derive(Debug, Default, Hash)]
struct Seconds(i64);

impl Serialize for Seconds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(self.0 as f64 / 1000.0)
    }
}

#[derive(Debug, Hash)]
struct Labels(LabelSet);

impl Serialize for Labels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|label| (label.name, label.value)))
    }
}

/// The sum of the hashes of events, by which two reports can be compared even if their lists are truncated.
#[derive(Debug, Default)]
struct Digest(u64);

impl Digest {
    fn add(&mut self, event: &impl Hash) {
        let mut hasher = XxHash64::with_seed(0);
        event.hash(&mut hasher);
        self.0 = self.0.wrapping_add(hasher.finish());
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{:016x}", self.0))
    }
}
