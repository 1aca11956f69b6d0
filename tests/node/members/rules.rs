//! Tests of rules in a cluster. One node evaluates each group, and evaluation fails over when that node dies.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use serde_json::Value;

use super::Cluster;
use crate::harness::{Node, eventually, eventually_some, now_ms};

const RULES: &str = "
groups:
  - name: g
    interval: 1s
    rules:
      - {record: one, expr: vector(1)}
      - {alert: Waiting, expr: one == 1, for: 1h}
      - {alert: Firing, expr: one == 1}
";

fn evaluates(node: &Node) -> bool {
    node.get("/metrics").1.contains("prometheus_rule_group_rules{")
}

/// Returns the rule group if its last evaluation succeeded.
fn group(node: &Node) -> Option<Value> {
    let (status, body) = node.get("/api/v1/rules");
    let group = serde_json::from_str::<Value>(&body).ok().filter(|_| status == 200)?["data"]["groups"][0].take();
    let is_good = group["rules"].as_array()?.iter().all(|rule| rule["health"] == "ok");
    is_good.then_some(group)
}

/// Returns the state and the activation time of each alert.
fn alerts(group: &Value) -> Vec<(Value, Value)> {
    let rules = group["rules"].as_array().unwrap().iter().filter(|rule| rule["type"] == "alerting");
    rules.map(|rule| (rule["alerts"][0]["state"].clone(), rule["alerts"][0]["activeAt"].clone())).collect()
}

#[test]
fn for_goes_on_when_the_node_dies_that_evaluates_a_group() {
    let own = tempfile::tempdir().unwrap();
    std::fs::write(own.path().join("my.rules"), RULES).unwrap();
    let mut cluster = Cluster::with(own, 3, "rule_files: [../my.rules]\n", |_| Vec::new());
    eventually("all nodes tell of the alerts", || cluster.nodes.iter().all(|node| group(node).is_some()));
    let before = eventually_some("a good evaluation", || group(&cluster.nodes[0]));
    assert_eq!([&alerts(&before)[0].0, &alerts(&before)[1].0], ["pending", "firing"]);
    let leader = eventually_some("one node evaluates the group", || {
        let evaluating: Vec<usize> = (0..3).filter(|at| evaluates(&cluster.nodes[*at])).collect();
        (evaluating.len() == 1).then(|| evaluating[0])
    });

    cluster.nodes[leader].kill();
    let others = [&cluster.nodes[(leader + 1) % 3], &cluster.nodes[(leader + 2) % 3]];
    eventually("another node evaluates the group", || others.iter().any(|node| evaluates(node)));
    let since = before["lastEvaluation"].as_str().unwrap();
    for node in others {
        let later = eventually_some("a later evaluation", || {
            group(node).filter(|group| group["lastEvaluation"].as_str().unwrap() > since)
        });
        assert_eq!(alerts(&later), alerts(&before), "state and start are the same");
    }
}

/// A fake Alertmanager that records the alerts that it receives.
struct Alertmanager {
    port: u16,
    alerts: Arc<Mutex<Vec<Value>>>,
}

impl Alertmanager {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let alerts = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&alerts);
        std::thread::spawn(move || {
            for mut connection in listener.incoming().flatten() {
                let mut request = Vec::new();
                let mut piece = [0; 4096];
                while let Ok(read @ 1..) = connection.read(&mut piece) {
                    request.extend_from_slice(&piece[..read]);
                    let text = String::from_utf8_lossy(&request);
                    let body = text.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str(body).ok());
                    if let Some(Value::Array(alerts)) = body {
                        noted.lock().unwrap().extend(alerts);
                        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
                        let _ = connection.write_all(response);
                        break;
                    }
                }
            }
        });
        Self { port, alerts }
    }

    /// Returns the start and end time of an alert, as last sent.
    fn course(&self, name: &str) -> Option<(Value, Value)> {
        let alerts = self.alerts.lock().unwrap();
        let alert = alerts.iter().rev().find(|alert| alert["labels"]["alertname"] == name)?;
        Some((alert["startsAt"].clone(), alert["endsAt"].clone()))
    }
}

const ENDING: &str = "
groups:
  - name: g
    interval: 1s
    rules:
      - alert: Kept
        expr: trigger == 1
        keep_firing_for: 1h
        annotations: {summary: 'was {{ $value }}'}
      - {alert: Over, expr: trigger == 1}
";

#[test]
fn alerts_that_nobody_could_find_again_outlive_the_node_that_evaluated_them() {
    let alertmanager = Alertmanager::start();
    let own = tempfile::tempdir().unwrap();
    std::fs::write(own.path().join("my.rules"), ENDING).unwrap();
    let notified =
        format!("{{alertmanagers: [{{static_configs: [{{targets: ['127.0.0.1:{}']}}]}}]}}", alertmanager.port);
    let config = format!("rule_files: [../my.rules]\nalerting: {notified}\n");
    let mut cluster = Cluster::with(own, 3, &config, |_| Vec::new());
    let set = |node: &Node, value: f64| {
        let series: [(&str, &str); 1] = [("__name__", "trigger")];
        assert_eq!(node.write(&[(&series, &[(now_ms(), value)])]).0, 204);
    };
    let alerts = |node: &Node| group(node).map(|group| group["rules"][0]["alerts"].clone());
    eventually("all nodes tell of the group", || cluster.nodes.iter().all(|node| group(node).is_some()));
    set(&cluster.nodes[0], 1.0);
    eventually("both alerts fire", || ["Kept", "Over"].iter().all(|name| alertmanager.course(name).is_some()));
    set(&cluster.nodes[0], 0.0);
    let kept = eventually_some("one is kept firing", || {
        alerts(&cluster.nodes[0]).filter(|kept| kept[0]["keepFiringSince"].is_string())
    });
    assert_eq!(kept[0]["annotations"]["summary"], "was 1");
    let over = eventually_some("the other one is over", || {
        let over = alertmanager.course("Over")?;
        // A firing alert has an end time far in the future.
        let ends_at = over.1.as_str()?.parse::<chrono::DateTime<chrono::Utc>>().ok()?;
        (ends_at.timestamp_millis() <= now_ms()).then_some(over)
    });

    let evaluating = eventually_some("a node evaluates the group", || cluster.nodes.iter().position(evaluates));
    cluster.nodes[evaluating].kill();
    alertmanager.alerts.lock().unwrap().clear();
    let other = &cluster.nodes[(evaluating + 1) % 3];
    eventually("another node tells of what is over", || alertmanager.course("Over").is_some());
    assert_eq!(alertmanager.course("Over"), Some(over));
    let resumed = eventually_some("the other node has evaluated the group", || alerts(other));
    assert_eq!(resumed, kept, "annotations and times are those of before");
}
