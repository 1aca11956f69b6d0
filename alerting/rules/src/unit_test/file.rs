//! The YAML schema of a test file.

use std::borrow::Cow;
use std::collections::BTreeMap;

use chrono::DateTime;
use pharos_model::labels::quote;
use pharos_model::{TimestampMs, duration, number};
use pharos_promql::script::{Command, CommandKind, LoadedSeries, Script, ScriptErrorKind};
use pharos_yaml::Node;
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder, Dialect, Milliseconds, UnknownKeys, decode, section};

use super::{ExpectedAlerts, ExpectedResult, ExpectedSample, LabelsAndAnnotations, Test, TestFile};

/// The default evaluation interval.
const INTERVAL_MS: i64 = 60_000;

section! {
    struct File as "main.unitTestFile" {
        "rule_files" rule_files: Vec<String>,
        "evaluation_interval" evaluation_interval: Milliseconds,
        "group_eval_order" group_eval_order: Vec<String>,
        "tests" tests: Vec<Group>,
        "fuzzy_compare" fuzzy_compare: bool,
    }
}

section! {
    struct Group as "main.testGroup" {
        "interval" interval: Milliseconds,
        "input_series" input_series: Vec<Series>,
        "alert_rule_test" alert_rule_test: Vec<AlertTest>,
        "promql_expr_test" promql_expr_test: Vec<ExpressionTest>,
        "external_labels" external_labels: BTreeMap<String, String>,
        "external_url" external_url: String,
        "name" name: String,
        "start_timestamp" start_timestamp: Start,
    }
}

section! {
    struct Series as "main.series" {
        "series" series: String,
        "values" values: String,
    }
}

section! {
    struct AlertTest as "main.alertTestCase" {
        "eval_time" eval_time: Milliseconds,
        "alertname" alertname: String,
        "exp_alerts" exp_alerts: Vec<Alert>,
    }
}

section! {
    struct Alert as "main.alert" {
        "exp_labels" exp_labels: BTreeMap<String, String>,
        "exp_annotations" exp_annotations: BTreeMap<String, String>,
    }
}

section! {
    struct ExpressionTest as "main.promqlTestCase" {
        "expr" expr: String,
        "eval_time" eval_time: Milliseconds,
        "exp_samples" exp_samples: Vec<Sample>,
    }
}

section! {
    struct Sample as "main.sample" {
        "labels" labels: String,
        "value" value: f64,
        "histogram" histogram: String,
    }
}

/// A start time, written as Unix seconds or in RFC 3339.
#[derive(Debug, Default)]
pub(super) struct Start(TimestampMs);

impl Decode for Start {
    fn type_name() -> Cow<'static, str> {
        "string".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(text) = String::decode(decoder, node)? else { return Ok(None) };
        let seconds = number::parse_float(&text).filter(|seconds| seconds.is_finite());
        let ms = match seconds {
            Some(seconds) => Some((seconds * 1000.0) as TimestampMs),
            None => DateTime::parse_from_rfc3339(&text).map(|time| time.timestamp_millis()).ok(),
        };
        let ms = ms.ok_or_else(|| Abort(format!("cannot parse {} to a valid timestamp", quote(&text))))?;
        Ok(Some(Self(ms)))
    }
}

/// Parses a test file. All problems are reported in a single error message.
pub fn read(text: &str) -> Result<TestFile, String> {
    let (file, _) = decode::<File>(text, Dialect::V2, UnknownKeys::Rejected)?;
    let evaluation_interval_ms = or_default(file.evaluation_interval, INTERVAL_MS);
    Ok(TestFile {
        rule_files: file.rule_files,
        evaluation_interval_ms,
        group_order: file.group_eval_order,
        is_fuzzy: file.fuzzy_compare,
        tests: file.tests.into_iter().map(|group| test(group, evaluation_interval_ms)).collect(),
    })
}

fn or_default(Milliseconds(given): Milliseconds, default: i64) -> i64 {
    if given == 0 { default } else { given }
}

fn test(group: Group, evaluation_interval_ms: i64) -> Test {
    let step_ms = or_default(group.interval, evaluation_interval_ms);
    Test {
        name: group.name,
        start: group.start_timestamp.0,
        step_ms,
        series: series(step_ms, &group.input_series),
        external_labels: group.external_labels,
        external_url: group.external_url,
        alerts: group.alert_rule_test.into_iter().map(expected_alerts).collect(),
        expressions: group.promql_expr_test.into_iter().map(expected_result).collect(),
    }
}

/// Parses the input series as the `load` command of a test script. Line numbers in errors refer to that script.
fn series(step_ms: i64, series: &[Series]) -> Result<Vec<LoadedSeries>, String> {
    let mut script = format!("load {}\n", duration::format_ms(step_ms));
    series.iter().for_each(|Series { series, values }| script += &format!("  {series} {values}\n"));
    let script = Script::parse(&script).map_err(|error| match &error.problem {
        ScriptErrorKind::Parse(errors) => {
            let text = errors.to_string();
            text.split_once(':').map_or(text.clone(), |(_, rest)| format!("{}:{rest}", error.line))
        }
        _ => error.to_string(),
    })?;
    match script.commands.into_iter().next() {
        Some(Command { kind: CommandKind::Load(load), .. }) => Ok(load.series),
        other => unreachable!("the script is one load, not {other:?}"),
    }
}

fn expected_alerts(test: AlertTest) -> ExpectedAlerts {
    let alert = |Alert { exp_labels: mut labels, exp_annotations: annotations }| {
        labels.insert("alertname".to_owned(), test.alertname.clone());
        LabelsAndAnnotations { labels, annotations }
    };
    let mut alerts: Vec<_> = test.exp_alerts.into_iter().map(alert).collect();
    alerts.sort();
    ExpectedAlerts { at_ms: test.eval_time.0, name: test.alertname, alerts }
}

fn expected_result(test: ExpressionTest) -> ExpectedResult {
    let sample = |Sample { labels, value, histogram }| ExpectedSample { labels, value, histogram };
    let samples = test.exp_samples.into_iter().map(sample).collect();
    ExpectedResult { at_ms: test.eval_time.0, expression: test.expr, samples }
}
