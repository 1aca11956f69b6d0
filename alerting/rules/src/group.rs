//! Parsed and validated rule groups and rules.

use std::collections::BTreeMap;

use pharos_model::{Metadata, TenantId, TimestampMs};
use pharos_template::{Template, parsed_bytes};

use crate::deduction::Deduction;

/// The memory of a running group besides its rules, which is mostly its task and its metrics.
const GROUP_BYTES: usize = 24 << 10;
/// The memory of a rule besides its texts, including its state and its replicated state.
const RULE_BYTES: usize = 6 << 10;
/// How often the name, expression and labels of a rule are stored.
const RULE_TEXT_COPIES: usize = 4;

/// A group of rules that are evaluated together, in order.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub name: String,
    /// The evaluation interval, or `None` for the global default.
    pub interval_ms: Option<i64>,
    pub query_offset_ms: Option<i64>,
    /// Maximum number of series of a recording rule and of alerts of an alerting rule, or 0 for no limit.
    pub limit: usize,
    /// The tenants that the rules read instead of their own, sorted and distinct. Only an uploaded group can have any.
    pub source_tenants: Vec<TenantId>,
    /// Whether the slots are multiples of the interval. Only an uploaded group can ask for that.
    pub is_aligned: bool,
    pub rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    Recording(RecordingRule),
    Alerting(AlertingRule),
}

#[derive(Clone, Debug, PartialEq)]
pub struct RecordingRule {
    /// The name of the metric that the rule writes.
    pub name: String,
    /// The expression in the parser's canonical form, which is used wherever it is displayed.
    pub query: String,
    /// The expression as it was written, which is evaluated. The canonical form sorts matchers, and their order
    /// determines the labels of `absent`.
    pub source: String,
    /// The labels to set, including the group's. An empty value removes a label.
    pub labels: BTreeMap<String, String>,
    /// The type, unit and help text that remote write sends for the metric.
    pub metadata: Option<Metadata>,
    /// Set if each series gets a type and a unit of its own as labels.
    pub deduction: Option<Deduction>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct AlertingRule {
    pub name: String,
    pub query: String,
    pub source: String,
    /// How long an alert is pending before it fires (`for`).
    pub hold_ms: i64,
    /// How long an alert keeps firing after its condition has cleared (`keep_firing_for`).
    pub keep_firing_ms: i64,
    /// The label templates, including the group's.
    pub labels: BTreeMap<String, Template>,
    pub annotations: BTreeMap<String, Template>,
}

impl Group {
    /// Estimates the memory that the group takes while it runs, without its series and alerts.
    pub fn estimated_bytes(&self) -> usize {
        GROUP_BYTES + self.rules.iter().map(Rule::estimated_bytes).sum::<usize>()
    }

    pub(crate) fn has_recording_rules(&self) -> bool {
        self.rules.iter().any(|rule| matches!(rule, Rule::Recording(_)))
    }

    /// Returns the timestamp at which the evaluation at `slot` reads and writes samples.
    pub fn samples_at(&self, slot: TimestampMs) -> TimestampMs {
        slot - self.query_offset_ms.unwrap_or(0)
    }
}

impl Rule {
    fn estimated_bytes(&self) -> usize {
        let labels: usize =
            self.labels().iter().map(|(name, value)| size_of::<String>() + name.len() + value.len()).sum();
        let others = match self {
            Self::Recording(rule) => rule.metadata.as_ref().map_or(0, |it| it.help.len() + it.unit.len()),
            Self::Alerting(rule) => {
                rule.labels.values().chain(rule.annotations.values()).map(|it| parsed_bytes(it.text())).sum()
            }
        };
        RULE_BYTES + RULE_TEXT_COPIES * (self.name().len() + self.source().len() + labels) + others
    }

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

    /// Returns the expression to evaluate.
    pub fn source(&self) -> &str {
        match self {
            Self::Recording(rule) => &rule.source,
            Self::Alerting(rule) => &rule.source,
        }
    }

    /// Returns the configured labels, with templates unexpanded.
    pub fn labels(&self) -> BTreeMap<&str, &str> {
        match self {
            Self::Recording(rule) => rule.labels.iter().map(|(name, value)| (&**name, &**value)).collect(),
            Self::Alerting(rule) => rule.labels.iter().map(|(name, template)| (&**name, template.text())).collect(),
        }
    }
}
