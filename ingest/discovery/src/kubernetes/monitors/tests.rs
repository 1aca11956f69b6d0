//! Against what version 0.93 of the operator makes of the same objects (`testdata/monitors`, by `renew.go` there), and against an API.

use pharos_test_server::{TestServer, respond};
use serde_json::{Value, json};

use super::super::tests::options;
use super::*;

const OBJECTS: &str = include_str!("../../../testdata/monitors/objects.yaml");
/// `scrape_configs` of the operator for a `Prometheus` with no more than a version.
const OPERATORS: &str = include_str!("../../../testdata/monitors/scrape_configs.json");

fn read(text: &str) -> MonitorObjects {
    let mut objects = MonitorObjects::default();
    objects.read(text).unwrap_or_else(|error| panic!("{error}"));
    objects
}

fn jobs(converted: &Converted) -> Vec<Value> {
    let read: Value = pharos_config::load::parse(&converted.scrape_configs).unwrap().unwrap();
    read["scrape_configs"].as_array().unwrap().clone()
}

/// Numbers where Prometheus reads texts, and what divides targets between servers of the operator.
fn without_sharding(mut job: Value) -> Value {
    let steps = job["relabel_configs"].as_array_mut().unwrap();
    let is_sharding = |step: &Value| step["target_label"] == "__tmp_hash" || step["source_labels"][0] == "__tmp_hash";
    steps.retain(|step| !is_sharding(step));
    for step in steps {
        if let Some(number) = step["regex"].as_i64() {
            step["regex"] = number.to_string().into();
        }
    }
    job
}

#[test]
fn monitors_become_the_jobs_that_the_operator_makes() {
    let converted = convert(&read(OBJECTS));
    assert_eq!(converted.problems, [""; 0]);
    let expected: Vec<Value> = serde_json::from_str(OPERATORS).unwrap();
    let found = jobs(&converted);
    let names = |jobs: &[Value]| jobs.iter().map(|job| job["job_name"].to_string()).collect::<Vec<_>>();
    assert_eq!(names(&found), names(&expected));
    for (found, expected) in found.into_iter().zip(expected) {
        let expected = without_sharding(expected);
        assert_eq!(found, expected, "{found:#}\nbut the operator makes\n{expected:#}");
    }
}

#[test]
fn what_cannot_be_translated_is_left_out_alone() {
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
    let converted = convert(&read(&text.join("\n---\n")));
    assert_eq!(jobs(&converted).len(), 1);
    let problems = converted.problems.join("\n");
    for expected in [
        "ServiceMonitor shop/classy: there is no scrape class \"x\"",
        "ServiceMonitor shop/wrong: ",
        "ServiceMonitor shop/lost: Secret shop/s is not there, or may not be read",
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
    let converted = convert(&read(text));
    let file = &converted.rule_files["shop-r-u.yaml"];
    let expected = json!({"groups": [{"name": "g", "rules": [{"alert": "A", "expr": "up == 0", "labels": {"severity": "page"}}, {"record": "r", "expr": 1}]}]});
    assert_eq!(pharos_config::load::parse::<Value>(file).unwrap().unwrap(), expected, "{file}");
}

#[tokio::test]
async fn a_cluster_is_asked_for_monitors_and_the_secrets_that_they_name() {
    let server = TestServer::start(|request| {
        let monitor = json!({
            "metadata": {"name": "m", "namespace": "n"},
            "spec": {"selector": {}, "endpoints": [{"port": "a", "basicAuth": {"username": {"name": "s", "key": "u"}, "password": {"name": "t", "key": "p"}}}]},
        });
        let answer = match (request.uri.path(), request.uri.query().unwrap_or_default().contains("continue=more")) {
            ("/apis/monitoring.coreos.com/v1/servicemonitors", false) => {
                json!({"kind": "ServiceMonitorList", "metadata": {"continue": "more"}, "items": []})
            }
            ("/apis/monitoring.coreos.com/v1/servicemonitors", true) => json!({"kind": "ServiceMonitorList", "items": [monitor]}),
            ("/api/v1/namespaces/n/secrets/s", _) => json!({"kind": "Secret", "metadata": {"name": "s", "namespace": "n"}, "data": {"u": "bWU="}}),
            ("/api/v1/namespaces/n/secrets/t", _) => json!({"kind": "Secret", "metadata": {"name": "t", "namespace": "n"}, "data": {"p": "bWU="}}),
            _ => json!({"kind": "PodMonitorList", "items": []}),
        };
        respond(200, "application/json", answer.to_string())
    })
    .await;
    let folder = tempfile::tempdir().unwrap();
    let kubeconfig = folder.path().join("config");
    let text = format!(
        "{{current-context: c, contexts: [{{name: c, context: {{cluster: c, user: u}}}}], users: [{{name: u, user: {{token: t}}}}], clusters: [{{name: c, cluster: {{server: '{}'}}}}]}}",
        server.url("")
    );
    std::fs::write(&kubeconfig, text).unwrap();
    let (options, _) = options(Default::default());
    let cluster =
        MonitorCluster::new(kubeconfig.display().to_string(), Vec::new(), "release=stack".into(), &options).unwrap();
    let converted = convert(&cluster.objects().await.unwrap());
    assert_eq!(converted.problems, [""; 0]);
    assert_eq!(jobs(&converted)[0]["basic_auth"], json!({"username": "me", "password": "me"}));
    let asked = server.requests();
    assert!(asked[0].uri.query().unwrap().contains("labelSelector=release%3Dstack"), "{:?}", asked[0].uri);
}
