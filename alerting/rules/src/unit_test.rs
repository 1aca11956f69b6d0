//! Rule unit tests in `promtool`'s format. A test defines input series, and the expected alerts and query results at
//! given times. The rules run through the regular evaluation code, on a store that the caller provides.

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

/// A parsed test file.
#[derive(Debug)]
pub struct TestFile {
    /// The glob patterns of the rule files, as written.
    pub rule_files: Vec<String>,
    pub evaluation_interval_ms: i64,
    /// Group names in evaluation order. Groups that are not listed come first.
    group_order: Vec<String>,
    /// Whether adjacent floats (one ULP apart) count as equal.
    pub is_fuzzy: bool,
    pub tests: Vec<Test>,
}

/// One test: input series and the expected results of the rules.
#[derive(Debug)]
pub struct Test {
    /// The test's name, which may be empty.
    pub name: String,
    /// The time of the first samples and the first evaluation. All other times are relative to it.
    pub start: TimestampMs,
    /// The interval between the samples of an input series.
    step_ms: i64,
    /// The input series, or the error from parsing them.
    series: Result<Vec<LoadedSeries>, String>,
    external_labels: BTreeMap<String, String>,
    external_url: String,
    alerts: Vec<ExpectedAlerts>,
    expressions: Vec<ExpectedResult>,
}

/// The complete list of alerts with one name that are expected to fire at a given time.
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

/// The expected result of an expression at a given time.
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
    /// The histogram in test notation, or empty for a float sample.
    histogram: String,
}

impl TestFile {
    /// Returns the position of each group in `group_eval_order`. Fails if a name is repeated.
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
    /// Returns the error in the input series that prevents the test from running, if any.
    pub fn syntax_error(&self) -> Option<&str> {
        self.series.as_ref().err().map(String::as_str)
    }

    /// Returns the time of the last expectation, relative to the start.
    pub fn length_ms(&self) -> i64 {
        let alerts = self.alerts.iter().map(|expected| expected.at_ms);
        alerts.chain(self.expressions.iter().map(|expected| expected.at_ms)).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests;
