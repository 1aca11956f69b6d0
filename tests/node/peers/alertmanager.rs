//! Tests that alerts are sent to a real Alertmanager and are resolved there.

use std::path::Path;
use std::process::Command;

use pharos_test_skip::installed;
use serde_json::{Value, json};

use super::Peer;
use crate::harness::{Node, eventually, free_port, now_ms};

const RULES: &str = "
groups:
  - name: g
    interval: 1s
    rules:
      - alert: Broken
        expr: broken > 0
        labels: {severity: page}
        annotations: {summary: '{{ $labels.instance }} is broken'}
";

fn alertmanager(folder: &Path) -> Peer {
    let port = free_port();
    let config = folder.join("alertmanager.yml");
    std::fs::write(&config, "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n").unwrap();
    Peer::start(
        Command::new("prometheus-alertmanager")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.path={}", folder.join("alertmanager").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .arg("--cluster.listen-address="),
        port,
    )
}

/// Returns the alerts that the Alertmanager considers firing.
fn alerts(peer: &Peer) -> Option<Vec<Value>> {
    let (status, body) = peer.get("/api/v2/alerts")?;
    (status == 200).then(|| serde_json::from_str(&body).unwrap())
}

#[test]
fn an_alertmanager_hears_of_an_alert_and_of_its_end() {
    if !installed("prometheus-alertmanager") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let peer = alertmanager(folder.path());
    eventually("the Alertmanager answers", || alerts(&peer).is_some());
    std::fs::write(folder.path().join("my.rules"), RULES).unwrap();
    let config = format!(
        "global: {{external_labels: {{region: eu}}}}\nrule_files: ['*.rules']\nalerting:\n  alertmanagers:\n  - static_configs: [{{targets: ['{}', 'x:1']}}]\n    \
         relabel_configs: [{{source_labels: [__address__], regex: 'x:1', action: drop}}]\n",
        peer.address
    );
    let mut node = Node::start_in(folder.path(), &config, &["--web.external-url=http://x.org/"]);
    let url = |address: &str| json!([{"url": format!("http://{address}/api/v2/alerts")}]);
    let expected = json!({"activeAlertmanagers": url(&peer.address), "droppedAlertmanagers": url("x:1")});
    assert_eq!(node.data("/api/v1/alertmanagers"), expected);

    let write = |node: &Node, value: f64| {
        let labels = [("__name__", "broken"), ("instance", "a")];
        assert_eq!(node.write(&[(&labels, &[(now_ms(), value)])]).0, 204);
    };
    write(&node, 1.0);
    let mut found = Vec::new();
    eventually("the Alertmanager lists the alert", || {
        found = alerts(&peer).unwrap_or_default();
        !found.is_empty()
    });
    let [alert] = &found[..] else { panic!("{found:?}") };
    assert_eq!(alert["labels"], json!({"alertname": "Broken", "instance": "a", "region": "eu", "severity": "page"}));
    assert_eq!(alert["annotations"], json!({"summary": "a is broken"}));
    assert_eq!(alert["generatorURL"], "http://x.org/graph?g0.expr=broken+%3E+0&g0.tab=1");
    let sent =
        format!("prometheus_notifications_sent_total{{alertmanager=\"http://{}/api/v2/alerts\"}} 1", peer.address);
    eventually("the alert is counted", || node.get("/metrics").1.lines().any(|line| line == sent));

    write(&node, 0.0);
    eventually("the alert is over there", || alerts(&peer) == Some(Vec::new()));
    assert_eq!(node.terminate(), 0);
}
