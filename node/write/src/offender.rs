//! The cause of refused series, whether memory is short or a tenant is near a series limit. Nodes exchange it in the
//! reports of the memory guard, and alerts and errors name it.

use std::fmt;

use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};

/// A text that is not known is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offender {
    pub tenant: String,
    pub metric: String,
    /// The label whose values make the metric grow.
    pub label: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub job: String,
    /// The time at which the growth began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<TimestampMs>,
}

impl Offender {
    /// Returns what tells offenders apart.
    pub(crate) fn key(&self) -> [&str; 4] {
        [&self.tenant, &self.metric, &self.job, &self.label]
    }

    /// Returns whether a series of its tenant has the offender's metric and label, and its job if it has one.
    pub(crate) fn includes(&self, series: &LabelSet) -> bool {
        series.metric_name() == Some(self.metric.as_str())
            && (self.job.is_empty() || series.get_or_empty("job") == self.job)
            && series.get(&self.label).is_some()
    }
}

impl fmt::Display for Offender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.label.is_empty() {
            write!(f, "label {:?} of ", self.label)?;
        }
        write!(f, "metric {:?}", self.metric)?;
        if !self.job.is_empty() {
            write!(f, " in job {:?}", self.job)?;
        }
        Ok(())
    }
}
