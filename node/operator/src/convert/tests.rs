//! Tests against the output of version 0.93 of the operator for the same objects.

use super::*;

const OBJECTS: &str = include_str!("../../testdata/objects.yaml");
/// What `testdata/renew.go` prints for them.
const OPERATORS: &str = include_str!("../../testdata/objects.jsonl");

fn converted(text: &str) -> Converted {
    let mut objects = Objects::default();
    objects.read(text).unwrap_or_else(|error| panic!("{error}"));
    convert(&objects, ParserOptions::default())
}

fn jobs(converted: &Converted) -> Vec<Value> {
    let read: Value = pharos_config::load::parse(&converted.scrape_configs).unwrap().unwrap();
    read["scrape_configs"].as_array().unwrap().clone()
}

/// Normalizes numbers in places where Prometheus reads strings.
fn normalized(mut job: Value) -> Value {
    for step in job["relabel_configs"].as_array_mut().unwrap() {
        if let Some(number) = step["regex"].as_i64() {
            step["regex"] = number.to_string().into();
        }
    }
    job
}

#[test]
fn monitors_become_the_jobs_that_the_operator_makes() {
    let converted = converted(OBJECTS);
    assert_eq!(converted.problems, [""; 0]);
    let results = OPERATORS.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let expected: Vec<Value> = results.flat_map(|result| result["jobs"].as_array().unwrap().clone()).collect();
    let found = jobs(&converted);
    let names = |jobs: &[Value]| jobs.iter().map(|job| job["job_name"].to_string()).collect::<Vec<_>>();
    assert_eq!(names(&found), names(&expected));
    for (found, expected) in found.into_iter().zip(expected) {
        let expected = normalized(expected);
        assert_eq!(found, expected, "{found:#}\nbut the operator makes\n{expected:#}");
    }
}

#[test]
fn only_monitors_that_cannot_be_translated_are_skipped() {
    let monitor = |name: &str, spec: &str| {
        format!(
            "{{kind: ServiceMonitor, metadata: {{name: {name}, namespace: shop}}, spec: {{selector: {{}}, {spec}}}}}"
        )
    };
    let text = [
        monitor("good", "endpoints: [{port: a}]"),
        monitor("classy", "scrapeClass: x, endpoints: [{port: a}]"),
        monitor("wrong", "endpoints: [{port: a, interval: soon}]"),
        monitor("lost", "endpoints: [{port: a, bearerTokenSecret: {name: s, key: k}}]"),
        monitor("keyless", "endpoints: [{port: a, bearerTokenSecret: {name: t, key: k}}]"),
        "{kind: Secret, metadata: {name: t, namespace: shop}, data: {}}".to_owned(),
    ];
    let converted = converted(&text.join("\n---\n"));
    assert_eq!(jobs(&converted).len(), 1);
    let problems = converted.problems.join("\n");
    for expected in [
        "ServiceMonitor shop/classy: spec.scrapeClass: no adopted Prometheus object defines the scrape class \"x\"",
        "ServiceMonitor shop/wrong: ",
        "ServiceMonitor shop/lost: Secret shop/s does not exist or is not readable",
        "ServiceMonitor shop/keyless: Secret shop/t has no key \"k\"",
    ] {
        assert!(problems.contains(expected), "{expected}\nis not in\n{problems}");
    }
    assert_eq!(converted.problems.len(), 4);
}

#[test]
fn rules_become_files_of_their_own() {
    let text = "
kind: PrometheusRule
metadata: {name: r, namespace: shop, uid: u}
spec:
  groups:
  - {name: g, interval: '', partial_response_strategy: warn, rules: [{alert: A, expr: 'up == 0', for: '', labels: {severity: page}}, {record: r, expr: 1}]}
";
    let converted = converted(text);
    let file = &converted.rule_files["shop-r-u.yaml"];
    let expected = json!({"groups": [{"name": "g", "rules": [{"alert": "A", "expr": "up == 0", "labels": {"severity": "page"}}, {"record": "r", "expr": 1}]}]});
    assert_eq!(pharos_config::load::parse::<Value>(file).unwrap().unwrap(), expected, "{file}");
}

#[test]
fn the_settings_of_a_server_that_no_file_gets_are_named() {
    for field in ["additionalAlertManagerConfigs", "tsdb"] {
        let text = format!("{{kind: Prometheus, metadata: {{name: p, namespace: shop}}, spec: {{{field}: {{}}}}}}");
        let warnings = converted(&text).warnings.join("\n");
        assert!(warnings.contains(&format!("spec.{field} is not converted")), "{warnings}");
    }
}
