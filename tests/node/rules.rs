//! Tests of rule evaluation on a node: recorded series, alerts, and their status in the API.

use std::path::Path;

use serde_json::{Value, json};

use crate::harness::{Node, binary, eventually, now_ms};

const RULES: &str = r#"
groups:
  - name: g
    interval: 1s
    rules:
      - record: two
        expr: vector(2)
        labels: {team: x}
      - alert: High
        expr: two > 1
        for: 2s
        labels: {severity: page}
        annotations: {summary: "{{ $value }} of {{ $labels.team }}"}
"#;
const CONFIG: &str = "rule_files: ['*.rules']\n";

fn put(folder: &Path, rules: &str) {
    std::fs::write(folder.join("my.rules"), rules).unwrap();
}

/// Returns the keys of a JSON object in order.
fn keys(of: &Value) -> Vec<&str> {
    of.as_object().unwrap_or_else(|| panic!("{of}")).keys().map(String::as_str).collect()
}

#[test]
fn a_rule_records_and_an_alert_goes_from_pending_to_firing() {
    let folder = tempfile::tempdir().unwrap();
    put(folder.path(), RULES);
    let node = Node::start_in(folder.path(), CONFIG, &["--web.external-url=http://x.org/", "--web.enable-lifecycle"]);
    eventually("a recorded series", || node.number("two{team='x'}", None) == Some(2.0));
    eventually("the alert fires", || node.data("/api/v1/alerts")["alerts"][0]["state"] == "firing");
    let was = |state: &str| node.number(&format!("count_over_time(ALERTS{{alertstate='{state}'}}[5m])"), None);
    // A slow machine skips evaluations, but not the first one.
    eventually("it was pending before", || was("pending") >= Some(1.0) && was("firing") >= Some(1.0));
    eventually("that series has ended", || node.number("ALERTS{alertstate='pending'}", None).is_none());
    assert!(node.number("time() - ALERTS_FOR_STATE", None) >= Some(2.0));

    let data = node.data("/api/v1/rules");
    let group = &data["groups"][0];
    assert_eq!(keys(group), ["name", "file", "rules", "interval", "limit", "evaluationTime", "lastEvaluation"]);
    assert_eq!((&group["name"], &group["interval"]), (&json!("g"), &json!(1)));
    assert_eq!(group["file"], folder.path().join("my.rules").display().to_string());
    let [recording, alerting] = &group["rules"].as_array().unwrap()[..] else { panic!("{group}") };
    let expected =
        json!({"name": "two", "query": "vector(2)", "labels": {"team": "x"}, "health": "ok", "type": "recording"});
    expected.as_object().unwrap().iter().for_each(|(key, value)| assert_eq!(recording[key], *value, "{recording}"));
    let expected = json!({
        "state": "firing", "name": "High", "query": "two > 1", "duration": 2, "keepFiringFor": 0,
        "labels": {"severity": "page"}, "annotations": {"summary": "{{ $value }} of {{ $labels.team }}"},
        "health": "ok", "type": "alerting",
    });
    expected.as_object().unwrap().iter().for_each(|(key, value)| assert_eq!(alerting[key], *value, "{alerting}"));
    let alert = &alerting["alerts"][0];
    assert_eq!(keys(alert), ["labels", "annotations", "state", "activeAt", "value"]);
    assert_eq!(alert["labels"], json!({"alertname": "High", "severity": "page", "team": "x"}));
    assert_eq!((&alert["annotations"]["summary"], &alert["value"]), (&json!("2 of x"), &json!("2e+00")));
    assert_eq!(node.data("/api/v1/rules?type=record")["groups"][0]["rules"].as_array().unwrap().len(), 1);
    assert!(node.get("/metrics").1.contains("prometheus_rule_evaluation_failures_total{rule_group=\""));

    put(folder.path(), &RULES.replace("two > 1", "two >"));
    let (status, body) = node.post("/-/reload", &[], b"");
    assert!(status == 500 && body.contains("error loading rules, previous rule set restored"), "{status} {body}");
    assert!(body.contains("my.rules: 10:15: group \"g\", rule 2, \"High\": could not parse expression"), "{body}");
    assert_eq!(node.data("/api/v1/alerts")["alerts"][0]["state"], "firing");
    put(folder.path(), &RULES.replace("two > 1", "two > 2"));
    assert_eq!(node.post("/-/reload", &[], b"").0, 200);
    eventually("the alert is over", || node.data("/api/v1/alerts") == json!({"alerts": []}));
}

#[test]
fn a_server_does_not_start_with_a_rule_file_that_does_not_hold() {
    let folder = tempfile::tempdir().unwrap();
    put(folder.path(), "groups: [{name: g, rules: [{record: a}]}]");
    let config = folder.path().join("config.yml");
    std::fs::write(&config, CONFIG).unwrap();
    let mut server = binary();
    server.arg("server").arg(format!("--config.file={}", config.display()));
    let output = server.arg("--web.listen-address=127.0.0.1:0").current_dir(folder.path()).output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && log.contains("field 'expr' must be set in rule"), "{log}");
}

#[test]
fn rules_of_a_group_share_scans_and_see_the_output_of_earlier_rules() {
    let folder = tempfile::tempdir().unwrap();
    let rules = "[{record: evaluated, expr: time()}, {record: a, expr: sum(m)}, {record: b, expr: 2 * sum(m)}, {record: behind, expr: time() - evaluated}]";
    put(folder.path(), &format!("groups: [{{name: g, interval: 1s, rules: {rules}}}]"));
    let node = Node::start_in(folder.path(), CONFIG, &[]);
    assert_eq!(node.write(&[(&[("__name__", "m")], &[(now_ms(), 7.0)])]).0, 204);
    eventually("a few evaluations", || {
        node.number("b", None) == Some(14.0) && node.number("count_over_time(behind[5m])", None) > Some(2.0)
    });
    assert_eq!(node.number("max_over_time(behind[5m])", None), Some(0.0));
    let shared = "pharos_query_shared_scans_total{outcome=\"hit\"} ";
    let (_, metrics) = node.get("/metrics");
    let hits = metrics.lines().find_map(|line| line.strip_prefix(shared));
    assert!(hits.is_some_and(|hits| hits != "0"), "{hits:?}");
}

#[test]
fn the_labels_of_absent_follow_the_order_in_which_the_matchers_were_written() {
    let folder = tempfile::tempdir().unwrap();
    let rules = r#"
groups:
  - name: g
    interval: 1s
    rules:
      - {record: dropped, expr: 'absent(m{task="mailer",task!~".*_old"})'}
      - {record: kept, expr: 'absent_over_time(m{task=~"m.*",task="mailer"}[1m])'}
"#;
    std::fs::write(folder.path().join("absent.yml"), rules).unwrap();
    let node = Node::start_in(folder.path(), "rule_files: [absent.yml]\n", &[]);
    eventually("both rules have been evaluated", || node.number("count(kept)", None).is_some());
    assert_eq!(node.number(r#"count(dropped{task=""})"#, None), Some(1.0));
    assert_eq!(node.number(r#"count(kept{task="mailer"})"#, None), Some(1.0));
}

#[test]
fn templates_show_local_times_in_the_zone_of_the_process() {
    let folder = tempfile::tempdir().unwrap();
    let rule = "{alert: A, expr: vector(5400), annotations: {at: '{{ (toTime $value).Local }}'}}";
    std::fs::write(folder.path().join("zone.yml"), format!("groups: [{{name: g, interval: 1s, rules: [{rule}]}}]"))
        .unwrap();
    let node = Node::start_by(&["env", "TZ=Asia/Tokyo"], folder.path(), "rule_files: [zone.yml]\n", &[]);
    let shown = || node.data("/api/v1/alerts")["alerts"][0]["annotations"]["at"].clone();
    eventually("the alert fires", || shown().is_string());
    assert_eq!(shown(), "1970-01-01 10:30:00 +0900 JST");
}
