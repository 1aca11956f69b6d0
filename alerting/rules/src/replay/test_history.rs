//! A history for tests, with a tiny query language.

use std::sync::Arc;

use futures::future::{BoxFuture, ready};
use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::all_match;
use pharos_model::{Matcher, TimeRange};
use pharos_promql::ParserOptions;

use super::output::sample_at;
use super::{History, Inputs, OutputSeries, Overlay, RangeResult, ReplayError, Steps, StoredSamples, Window};
use crate::check::{UnknownKeys, read_groups};
use crate::configured_group::ConfiguredGroup;

pub(super) const MINUTE_MS: i64 = 60_000;

/// Returns a group with these keys, whose slots are the full minutes.
pub(super) fn group(file: &str, keys: &str) -> Arc<ConfiguredGroup> {
    let text = format!("groups: [{{name: g, {keys}}}]");
    let mut group = read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups.remove(0);
    group.is_aligned = true;
    Arc::new(ConfiguredGroup { file: file.into(), file_key: file.into(), group, interval_ms: MINUTE_MS })
}

/// Plans `vector(1)`, and a metric name with an optional `offset Nm` or `@ N`. A selector reads five minutes. Evaluates
/// only plain names, to the stored samples at exactly each step. `huge` exceeds a limit, and `invalid` cannot be planned.
#[derive(Debug, Default)]
pub(super) struct TestHistory(pub Vec<OutputSeries>);

impl History for TestHistory {
    fn inputs(&self, expression: &str) -> Result<Inputs, String> {
        let until = |end_ms: i64| TimeRange::new(end_ms - 5 * MINUTE_MS + 1, end_ms);
        let number = |word: &str| word.trim_end_matches('m').parse::<i64>().unwrap();
        let (name, window) = match expression.split(' ').collect::<Vec<_>>()[..] {
            ["vector(1)"] => {
                return Ok(Inputs { selectors: Vec::new(), needs_instant_queries: false, windows: Vec::new() });
            }
            ["invalid"] => return Err("invalid".to_owned()),
            [name, "offset", minutes] => (name, Window::Moving(until(-number(minutes) * MINUTE_MS))),
            [name, "@", seconds] => (name, Window::Pinned(until(number(seconds) * 1000))),
            _ => (expression, Window::Moving(until(0))),
        };
        let reach_ms = if let Window::Moving(range) = window { -range.start_ms.min(0) } else { 0 };
        let matchers = vec![Matcher::equal(METRIC_NAME, name)];
        let selectors = vec![(matchers.clone(), reach_ms)];
        Ok(Inputs { selectors, needs_instant_queries: false, windows: vec![(matchers, window)] })
    }

    fn query<'a>(&'a self, name: &'a str, steps: Steps, _: Overlay) -> BoxFuture<'a, Result<RangeResult, ReplayError>> {
        if name == "huge" {
            return Box::pin(ready(Err(ReplayError::TooLarge("too many samples".to_owned()))));
        }
        let selected: Vec<_> = self.0.iter().filter(|series| series.labels.get(METRIC_NAME) == Some(name)).collect();
        let elements = |step: usize| {
            let samples = selected.iter().map(|series| sample_at(&series.samples, steps.at(step)));
            samples.enumerate().filter_map(|(at, point)| Some((at, point?.clone()))).collect()
        };
        let series = selected.iter().map(|series| series.labels.clone()).collect();
        Box::pin(ready(Ok(RangeResult {
            series,
            steps: (0..steps.count).map(elements).collect(),
            memory: Box::new(()),
        })))
    }

    fn samples(&self, matchers: Vec<Matcher>, range: TimeRange) -> BoxFuture<'_, Result<StoredSamples, ReplayError>> {
        let within = |series: &OutputSeries| OutputSeries {
            labels: series.labels.clone(),
            samples: series.samples.iter().filter(|(ts, _)| range.contains(*ts)).cloned().collect(),
        };
        let series = self.0.iter().filter(|series| all_match(&matchers, &series.labels)).map(within).collect();
        Box::pin(ready(Ok(StoredSamples { series, memory: Box::new(()) })))
    }

    fn memory_bytes_max(&self) -> usize {
        1 << 30
    }

    fn reserve(&self, _: usize) -> Result<(), ReplayError> {
        Ok(())
    }
}
