//! The history of alerts, notifications and silences, which is stored as series.
//!
//! [`periods`] derives the states of alerts from `ALERTS`. [`events`] encodes notifications and silences as samples.
//! `docs/format/alert-history.md` describes their labels.

pub mod events;
pub mod periods;
pub mod summary;

use std::collections::BTreeMap;

use pharos_memory::{Account, MemoryError};
use pharos_model::labels::METRIC_NAME;
use pharos_model::sample::is_stale;
use pharos_model::{LabelSet, Sample, TimestampMs};

use self::events::{Notification, SilenceVersion};
use self::periods::{Period, Periods};
use crate::error::QueryError;
use crate::value::Value;

/// The metric that rules write for pending and firing alerts.
pub const ALERTS: &str = "ALERTS";
pub const NOTIFICATIONS: &str = "ALERTS_NOTIFICATIONS";
pub const SILENCES: &str = "ALERTS_SILENCES";
/// The memory that is charged for a period or an event besides its labels, which includes its part of a response.
const ENTRY_BYTES: usize = 256;

/// Builds the history from series. The samples of a series must be added in order.
#[derive(Debug)]
pub struct History {
    periods: BTreeMap<LabelSet, Periods>,
    pub notifications: Vec<Notification>,
    pub silences: Vec<SilenceVersion>,
    memory: Account,
}

impl History {
    pub fn new(memory: Account) -> Self {
        Self { periods: BTreeMap::new(), notifications: Vec::new(), silences: Vec::new(), memory }
    }

    /// Adds a result of [`crate::Engine::samples`]. Series of other metrics are ignored.
    pub fn add_all(&mut self, samples: &Value) -> Result<(), QueryError> {
        let Value::Matrix(matrix) = samples else { unreachable!("samples are a matrix") };
        Ok(matrix.iter().try_for_each(|series| self.add(&series.labels, &series.samples))?)
    }

    fn add(&mut self, series: &LabelSet, samples: &[Sample]) -> Result<(), MemoryError> {
        let entry_bytes = ENTRY_BYTES + series.as_bytes().len();
        let events = samples.iter().copied().filter(|sample| !is_stale(sample.value));
        match (series.metric_name(), series.get("alertstate")) {
            (Some(ALERTS), Some(state @ ("pending" | "firing"))) => {
                let alert = series.filter(|name| name != METRIC_NAME && name != "alertstate");
                let begun = self.periods.entry(alert).or_default().add(state == "firing", samples);
                self.memory.try_grow(begun * entry_bytes)?;
            }
            (Some(NOTIFICATIONS), _) => {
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
