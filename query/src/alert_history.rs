//! The history of alerts, notifications and silences, which is stored as series.
//!
//! [`periods`] derives the states of alerts from `ALERTS`. [`events`] encodes notifications and silences as samples.
//! `docs/format/alert-history.md` describes their labels.

pub mod events;
pub mod periods;
pub mod summary;

use std::collections::{BTreeMap, BTreeSet};

use pharos_memory::{Account, MemoryError};
use pharos_model::labels::METRIC_NAME;
use pharos_model::sample::is_stale;
use pharos_model::{LabelSet, Matcher, Sample, TimestampMs};

use self::events::{Notification, STATE_LABEL, SilenceVersion, is_notification_label};
use self::periods::{Period, Periods};
use crate::error::QueryError;
use crate::value::Value;

/// The metric that rules write for pending and firing alerts.
pub const ALERTS: &str = "ALERTS";
pub const NOTIFICATIONS: &str = "ALERTS_NOTIFICATIONS";
pub const SILENCES: &str = pharos_model::labels::SILENCES_METRIC;
/// The memory that is charged for a period or an event besides its labels, which includes its part of a response.
const ENTRY_BYTES: usize = 256;

/// Builds the history from series. The samples of a series must be added in order.
#[derive(Debug)]
pub struct History {
    periods: BTreeMap<LabelSet, Periods>,
    pub notifications: Vec<Notification>,
    pub silences: Vec<SilenceVersion>,
    /// The alerts to which the history is restricted, if any.
    only: Option<BTreeSet<LabelSet>>,
    memory: Account,
}

impl History {
    pub fn new(memory: Account) -> Self {
        Self { periods: BTreeMap::new(), notifications: Vec::new(), silences: Vec::new(), only: None, memory }
    }

    /// Checks whether `matchers` may have selected only a part of an alert, because its notifications have labels that
    /// its states lack. If so, restarts the history for the alerts found so far, and returns the matchers with which all
    /// of their series must be added again.
    pub fn restart_if_partial(&mut self, matchers: &[Matcher]) -> Option<Vec<Matcher>> {
        let notified = self.notifications.iter().map(|notification| &notification.alert);
        let mut alerts: BTreeSet<LabelSet> = self.periods.keys().chain(notified).cloned().collect();
        let selects_whole = |matcher: &&Matcher| {
            !is_notification_label(&matcher.name)
                && alerts.iter().all(|alert| alert.get(&matcher.name).is_some_and(|value| matcher.matches(value)))
        };
        let mut whole: Vec<Matcher> = matchers.iter().filter(selects_whole).cloned().collect();
        if whole.len() == matchers.len() {
            return None;
        }
        let names: BTreeSet<String> = alerts.iter().map(|alert| alert.get_or_empty("alertname").to_owned()).collect();
        // This only saves reading, so it does not matter if the pattern is too large.
        whole.extend(Matcher::any_of("alertname", &names).ok());
        let as_notified: Vec<LabelSet> = alerts.iter().map(|alert| Notification::labels_of(alert).0).collect();
        alerts.extend(as_notified);
        (self.periods, self.notifications, self.only) = (BTreeMap::new(), Vec::new(), Some(alerts));
        Some(whole)
    }

    /// Ties notifications to the alerts of rules on `ALERTS_NOTIFICATIONS`, whose labels they have overwritten. One that
    /// fits several alerts stays apart.
    pub fn restore_overwritten_labels(&mut self) {
        let mut candidates: BTreeMap<LabelSet, Vec<&LabelSet>> = BTreeMap::new();
        for alert in self.periods.keys().filter(|alert| alert.iter().any(|label| is_notification_label(label.name))) {
            candidates.entry(Notification::labels_of(alert).0).or_default().push(alert);
        }
        for notification in self.notifications.iter_mut().filter(|it| !self.periods.contains_key(&it.alert)) {
            if let Some([alert]) = candidates.get(&notification.alert).map(Vec::as_slice) {
                notification.alert = LabelSet::clone(alert);
            }
        }
    }

    fn includes(&self, alert: &LabelSet) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(alert))
    }

    /// Adds a result of [`crate::Engine::samples`]. Series of other metrics are ignored.
    pub fn add_all(&mut self, samples: &Value) -> Result<(), QueryError> {
        let Value::Matrix(matrix) = samples else { unreachable!("samples are a matrix") };
        Ok(matrix.iter().try_for_each(|series| self.add(&series.labels, &series.samples))?)
    }

    fn add(&mut self, series: &LabelSet, samples: &[Sample]) -> Result<(), MemoryError> {
        let entry_bytes = ENTRY_BYTES + series.as_bytes().len();
        let events = samples.iter().copied().filter(|sample| !is_stale(sample.value));

        match (series.metric_name(), series.get(STATE_LABEL)) {
            (Some(ALERTS), Some(state @ ("pending" | "firing"))) => {
                let alert = series.filter(|name| name != METRIC_NAME && name != STATE_LABEL);
                if self.includes(&alert) {
                    let new_periods = self.periods.entry(alert).or_default().add(state == "firing", samples);
                    self.memory.try_grow(new_periods * entry_bytes)?;
                }
            }
            (Some(NOTIFICATIONS), _) if self.includes(&Notification::labels_of(series).0) => {
                self.memory.try_grow(samples.len() * entry_bytes)?;
                self.notifications.extend(events.map(|sample| Notification::decode(series, sample)));
            }
            (Some(SILENCES), _) => {
                self.memory.try_grow(samples.len() * entry_bytes)?;
                self.silences.extend(events.map(|sample| SilenceVersion::decode(series, sample)));
            }
            _ => {}
        }

        Ok(())
    }

    /// Returns each alert with its periods, given that all samples up to `until` have been added.
    pub fn alerts(&self, until: TimestampMs) -> impl Iterator<Item = (&LabelSet, Vec<Period>)> {
        self.periods.iter().map(move |(labels, periods)| (labels, periods.until(until)))
    }
}
