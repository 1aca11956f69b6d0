use futures::executor::block_on;
use pharos_promql::ParserOptions;

use super::*;
use crate::check::{UnknownKeys, read_groups};
use crate::testing::Metrics;

const RULES: &str = "groups:\n- name: g\n  rules:\n  - {record: copy, expr: up}\n  \
                     - {alert: Up, expr: copy, for: 1m, labels: {severity: page}, annotations: {text: 'is {{ $value }}'}}\n";

/// Runs a test with these expectations and returns its failures. The series `up{a="1"}` has the values 1, 2, 3 and so
/// on, one each minute.
fn failures(expected: &str, shows_difference: bool) -> Vec<String> {
    let groups = read_groups(RULES, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups;
    let series = "input_series: [{series: 'up{a=\"1\"}', values: 1+1x9}]";
    let file = read(&format!("tests:\n- {series}\n  {}\n", expected.replace('\n', "\n  "))).unwrap();
    let run = Run { groups: &groups, interval_ms: file.evaluation_interval_ms, is_fuzzy: false, shows_difference };
    block_on(run.test(&file.tests[0], &Metrics::default())).failures
}

#[test]
fn met_expectations_cause_no_failures() {
    let alerts = "alert_rule_test:\n- {eval_time: 59s, alertname: Up}\n- {eval_time: 119s, alertname: Up, exp_alerts: \
                  [{exp_labels: {severity: page, a: 1}, exp_annotations: {text: is 2}}]}\n\
                  promql_expr_test: [{expr: copy, eval_time: 90s, exp_samples: [{labels: 'copy{a=\"1\"}', value: 2}]}]";
    assert_eq!(failures(alerts, false), [""; 0]);
}

#[test]
fn alerts_that_differ_are_shown_as_by_promtool() {
    let expected =
        "name: one\nalert_rule_test:\n- {eval_time: 2m, alertname: Up, exp_alerts: [{exp_labels: {severity: mail}}]}";
    let text = "    name: one,\n    alertname: Up, time: 2m, \n        exp:[\n            0:\n              \
                Labels:{alertname=\"Up\", severity=\"mail\"}\n              Annotations:{}\n            ], \n        got:[\n            0:\n              \
                Labels:{a=\"1\", alertname=\"Up\", severity=\"page\"}\n              Annotations:{text=\"is 3\"}\n            ]";
    assert_eq!(failures(expected, false), [text]);
    let coloured = "    name: one,\n    alertname: Up, time: 2m, \n        diff: [\n                {\n                    \"Annotations\": {\n                        \
                    \x1b[0;32m\"text\": \"is 3\"\x1b[0m\n                    },\n                    \"Labels\": {\n                        \
                    \x1b[0;32m\"a\": \"1\"\x1b[0m,\n                        \"alertname\": \"Up\",\n                        \
                    \"severity\": \x1b[0;33m\"mail\" => \"page\"\x1b[0m\n                    }\n                }\n            ]";
    assert_eq!(failures(expected, true), [coloured]);
}

#[test]
fn results_that_differ_are_shown_as_by_promtool() {
    let expected = "promql_expr_test:\n- {expr: copy, eval_time: 1m, exp_samples: [{labels: 'copy{a=\"1\"}', value: 2.5}]}\n- {expr: gone, eval_time: 1m, exp_samples: \
                    [{labels: '{}', histogram: '{{schema:1 count:3 sum:4.5 z_bucket:1 z_bucket_w:0.1 buckets:[1 0 1] offset:2}}'}]}\n- {expr: broken}\n\
                    - {expr: up, exp_samples: [{labels: 'up{'}]}";
    let errors = failures(expected, false);
    assert_eq!(
        errors[0],
        "    expr: \"copy\", time: 1m,\n        exp: {__name__=\"copy\", a=\"1\"} 2.5E+00\n        got: {__name__=\"copy\", a=\"1\"} 2E+00"
    );
    let histogram = "{{schema:1 count:3 sum:4.5 z_bucket:1 z_bucket_w:0.1 offset:2 buckets:[1 0 1]}}";
    assert_eq!(errors[1], format!("    expr: \"gone\", time: 1m,\n        exp: {{}} {histogram}\n        got: nil"));
    assert_eq!(errors[2], "    expr: \"broken\", time: 0s, err: no such thing");
    assert!(
        errors[3].starts_with("    expr: \"up\", time: 0s, err: labels \"up{\": 1:4: parse error:"),
        "{}",
        errors[3]
    );
}

#[test]
fn expected_labels_stand_alone_and_a_histogram_is_called_by_its_values() {
    let sample = |sample: &str| {
        let test = format!("promql_expr_test: [{{expr: up, exp_samples: [{{{sample}}}]}}]");
        failures(&test, false).concat().split_once("err: ").unwrap().1.to_owned()
    };
    assert_eq!(sample("labels: up 1"), "labels \"up 1\": 1:4: parse error: unexpected number \"1\"");
    assert_eq!(sample("labels: a b"), "labels \"a b\": 1:3: parse error: unexpected identifier \"b\"");
    for (histogram, found) in [("'1'", "1.000000"), ("_", "_"), ("Inf", "+Inf")] {
        let message = sample(&format!("labels: up, histogram: {histogram}"));
        assert_eq!(message, format!("labels \"up\": expected histogram, got {found}"));
    }
}

#[test]
fn files_that_do_not_hold_say_where() {
    for (text, error) in [
        ("tests:\n- foo: 1\n", "yaml: unmarshal errors:\n  line 2: field foo not found in type main.testGroup"),
        ("tests: [{start_timestamp: soon}]", "cannot parse \"soon\" to a valid timestamp"),
        ("tests: [{interval: minute}]", "not a valid duration string: \"minute\""),
        (
            "tests: [{name: a, name: b}]",
            "yaml: unmarshal errors:\n  line 1: field name already set in type main.testGroup",
        ),
    ] {
        assert_eq!(read(text).unwrap_err(), error, "{text}");
    }
    let repeated = read("group_eval_order: [a, a]").unwrap();
    assert_eq!(repeated.positions().unwrap_err(), "group name repeated in evaluation order: a");
    let file = read("tests:\n- input_series: [{series: a, values: '1'}, {series: b, values: x}]\n");
    assert!(file.unwrap().tests[0].syntax_error().unwrap().starts_with("3:3: parse error: "));
}

#[test]
fn tests_start_when_they_say() {
    let text = "tests: [{start_timestamp: 1.5}, {start_timestamp: '1970-01-01T00:01:00Z'}, {start_timestamp: }]";
    let starts: Vec<i64> = read(text).unwrap().tests.iter().map(|test| test.start).collect();
    assert_eq!(starts, [1500, 60_000, 0]);
}

#[test]
fn an_alert_without_a_name_ends_its_test() {
    let expected = "name: one\nalert_rule_test: [{eval_time: 2m}]";
    let text = "an item under alert_rule_test misses required attribute alertname at eval_time 2m (in TestGroup one)";
    assert_eq!(failures(expected, false), [text]);
}
