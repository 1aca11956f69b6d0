//! Tests of notifications in a cluster. Receivers are notified once when an alert fires, and again when it resolves,
//! whichever node sends.

use super::Cluster;
use crate::harness::{Node, eventually, eventually_some};
use crate::webhook::Webhook;

const RULES: &str = "
groups:
  - name: g
    interval: 1s
    rules: [{alert: Down, expr: vector(1)}]
";

/// Returns the value of a node's counter or gauge.
fn metric(node: &Node, series: &str) -> Option<f64> {
    let metrics = node.get("/metrics").1;
    metrics.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
}

#[test]
fn receivers_are_notified_once_and_get_the_resolution_although_a_node_dies() {
    let webhook = Webhook::start();
    let own = tempfile::tempdir().unwrap();
    std::fs::write(own.path().join("my.rules"), RULES).unwrap();
    let config = format!(
        "route: {{receiver: team, group_wait: 0s, group_interval: 1s}}\n\
         receivers: [{{name: team, webhook_configs: [{{url: 'http://{}'}}]}}]\n",
        webhook.address
    );
    let file = own.path().join("alertmanager.yml");
    std::fs::write(&file, config).unwrap();
    let flags = [format!("--alertmanager.config.file={}", file.display()), "--web.enable-lifecycle".to_owned()];
    let mut cluster = Cluster::with(own, 3, "rule_files: [../my.rules]\n", |_| flags.to_vec());
    webhook.wait_for("firing Down");
    eventually("every node has the alert", || {
        cluster.nodes.iter().all(|node| metric(node, "alertmanager_alerts{state=\"active\"}") == Some(1.0))
    });
    // A notification that only its sender knows about would be forgotten when that node dies (ADR 7).
    eventually("every node knows of the notification", || {
        cluster.nodes.iter().all(|node| metric(node, "pharos_notification_log_entries ") == Some(1.0))
    });

    let evaluates = |node: &Node| node.get("/metrics").1.contains("prometheus_rule_group_rules{");
    let leader = eventually_some("a node evaluates the group", || cluster.nodes.iter().position(evaluates));
    let has_notified = metric(&cluster.nodes[leader], "alertmanager_notifications_total{integration=\"webhook\"}");
    cluster.nodes[leader].kill();
    let others = [&cluster.nodes[(leader + 1) % 3], &cluster.nodes[(leader + 2) % 3]];
    eventually("another node evaluates the group", || others.iter().any(|node| evaluates(node)));

    std::fs::write(cluster.own.path().join("my.rules"), RULES.replace("vector(1)", "vector(1) > 1")).unwrap();
    others.iter().for_each(|node| assert_eq!(node.post("/-/reload", &[], b"").0, 200));
    webhook.wait_for("resolved Down");
    // A duplicate is allowed only if the killed node was the sender, because the others cannot know what it delivered.
    let twice = usize::from(has_notified == Some(1.0));
    assert!(webhook.count("firing Down") <= 1 + twice, "{:?}", webhook.notes.lock().unwrap());
}

#[test]
fn without_a_quorum_the_watchdog_stops_and_an_alert_names_the_missing_nodes() {
    let webhook = Webhook::start();
    let own = tempfile::tempdir().unwrap();
    std::fs::write(own.path().join("my.rules"), RULES.replace("Down", "Watchdog")).unwrap();
    let config = format!(
        "route: {{receiver: team, group_by: [alertname], group_wait: 0s, group_interval: 1s, repeat_interval: 1s}}\n\
         receivers: [{{name: team, webhook_configs: [{{url: 'http://{}'}}]}}]\n",
        webhook.address
    );
    let file = own.path().join("alertmanager.yml");
    std::fs::write(&file, config).unwrap();
    let flags = [format!("--alertmanager.config.file={}", file.display())];
    let mut cluster = Cluster::with(own, 3, "rule_files: [../my.rules]\n", |_| flags.to_vec());
    eventually("the watchdog is repeated", || webhook.count("firing Watchdog") > 2);

    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    let missing = || webhook.count("firing PharosNodeMissing+PharosNodeMissing");
    eventually("both nodes are reported", || missing() > 1);
    let heartbeats = webhook.count("firing Watchdog");
    let reports = missing();
    eventually("the report is repeated", || missing() > reports + 2);
    assert_eq!((webhook.count("firing Watchdog"), webhook.count("resolved Watchdog")), (heartbeats, 0));
    let alerts = cluster.nodes[0].get("/api/v2/alerts").1;
    for port in &cluster.peers[1..] {
        assert!(alerts.contains(&format!(r#""address":"127.0.0.1:{port}""#)), "{alerts}");
    }

    cluster.nodes[1].restart();
    eventually("the watchdog resumes", || webhook.count("firing Watchdog") > heartbeats);
}
