//! Groups and rules as they were configured, read and checked.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use pharos_template::Template;

/// Rules that are evaluated one after the other.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub name: String,
    /// `None`: as all groups that do not say.
    pub interval_ms: Option<i64>,
    pub query_offset_ms: Option<i64>,
    /// Most series of a recording rule, and most alerts of an alerting one; 0 is no limit.
    pub limit: usize,
    pub rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    Recording(RecordingRule),
    Alerting(AlertingRule),
}

#[derive(Clone, Debug, PartialEq)]
pub struct RecordingRule {
    /// Of the metric that it writes.
    pub name: String,
    /// Printed by the parser, which is how everybody shows it.
    pub query: String,
    /// Those of the group too. An empty value takes a label away.
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct AlertingRule {
    pub name: String,
    pub query: String,
    /// How long an alert is pending before it fires.
    pub hold_ms: i64,
    /// How long it fires on after its condition is over.
    pub keep_firing_ms: i64,
    /// Those of the group too.
    pub labels: BTreeMap<String, Template>,
    pub annotations: BTreeMap<String, Template>,
}

impl Group {
    /// The time of the samples that an evaluation reads and writes.
    pub fn samples_at(&self, slot: TimestampMs) -> TimestampMs {
        slot - self.query_offset_ms.unwrap_or(0)
    }
}

impl Rule {
    pub fn name(&self) -> &str {
        match self {
            Self::Recording(rule) => &rule.name,
            Self::Alerting(rule) => &rule.name,
        }
    }

    pub fn query(&self) -> &str {
        match self {
            Self::Recording(rule) => &rule.query,
            Self::Alerting(rule) => &rule.query,
        }
    }

    /// As configured; templates as their text.
    pub fn labels(&self) -> BTreeMap<&str, &str> {
        match self {
            Self::Recording(rule) => rule.labels.iter().map(|(name, value)| (&**name, &**value)).collect(),
            Self::Alerting(rule) => rule.labels.iter().map(|(name, template)| (&**name, template.text())).collect(),
        }
    }
}
