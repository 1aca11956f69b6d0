//! Tests of rules as `promtool` has them: series are written down, and what alerts and expressions must be at some times. The rules are
//! evaluated as everywhere, over whatever store is given.

mod alerts;
mod diff;
mod expressions;
mod file;
mod run;

use std::collections::{BTreeMap, HashMap};

use pharos_model::TimestampMs;
use pharos_promql::script::LoadedSeries;

pub use file::read;
pub use run::{Outcome, Run};

/// A file of tests.
#[derive(Debug)]
pub struct TestFile {
    /// Patterns, as they are written.
    pub rule_files: Vec<String>,
    pub evaluation_interval_ms: i64,
    /// Groups in the order of their evaluation; others come first.
    group_order: Vec<String>,
    /// Whether floats that are neighbours count as equal.
    pub is_fuzzy: bool,
    pub tests: Vec<Test>,
}

/// Series, and what is expected of rules over them.
#[derive(Debug)]
pub struct Test {
    /// Empty where it has none.
    pub name: String,
    /// The time of the first samples and of the first evaluation. All others are relative to it.
    pub start: TimestampMs,
    /// Between two samples of a series.
    step_ms: i64,
    /// Why it is no series that is written there.
    series: Result<Vec<LoadedSeries>, String>,
    external_labels: BTreeMap<String, String>,
    external_url: String,
    alerts: Vec<ExpectedAlerts>,
    expressions: Vec<ExpectedResult>,
}

/// All alerts of a name that fire at a time.
#[derive(Debug)]
struct ExpectedAlerts {
    at_ms: i64,
    name: String,
    alerts: Vec<LabelsAndAnnotations>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LabelsAndAnnotations {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

/// What an expression returns at a time.
#[derive(Debug)]
struct ExpectedResult {
    at_ms: i64,
    expression: String,
    samples: Vec<ExpectedSample>,
}

#[derive(Debug)]
struct ExpectedSample {
    labels: String,
    value: f64,
    /// Empty for a float.
    histogram: String,
}

impl TestFile {
    /// The position of groups that have one.
    pub fn positions(&self) -> Result<HashMap<&str, usize>, String> {
        let mut positions = HashMap::new();
        for (position, name) in self.group_order.iter().enumerate() {
            if positions.insert(&**name, position).is_some() {
                return Err(format!("group name repeated in evaluation order: {name}"));
            }
        }
        Ok(positions)
    }
}

impl Test {
    /// Why it cannot be run.
    pub fn syntax_error(&self) -> Option<&str> {
        self.series.as_ref().err().map(String::as_str)
    }

    /// The last time that anything is expected at, from the start.
    pub fn length_ms(&self) -> i64 {
        let alerts = self.alerts.iter().map(|expected| expected.at_ms);
        alerts.chain(self.expressions.iter().map(|expected| expected.at_ms)).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests;
