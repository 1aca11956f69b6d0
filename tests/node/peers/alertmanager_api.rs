//! Tests that a real Alertmanager and a node give the same responses to the same requests, and that the real `amtool`
//! works with a node.

use std::path::Path;
use std::process::Command;

use pharos_test_skip::installed;
use serde_json::{Value, json};

use super::Peer;
use crate::command_line::text;
use crate::harness::{NO_SCRAPES, Node, eventually, free_port, send};

const CONFIG: &str = "
route:
  receiver: all
  group_by: [alertname]
  group_wait: 1h
  routes:
  - {matchers: ['job=\"db\"'], receiver: db, continue: true}
  - {matchers: ['job=\"db\"'], receiver: other, group_by: [job]}
receivers: [{name: all}, {name: db}, {name: other}]
inhibit_rules:
- {source_matchers: ['severity=\"page\"'], target_matchers: ['severity=\"warn\"'], equal: [job]}
";

const JSON: &[(&str, &str)] = &[("content-type", "application/json")];

fn both(folder: &Path) -> (Peer, Node) {
    let port = free_port();
    let config = folder.join("alertmanager.yml");
    std::fs::write(&config, CONFIG).unwrap();
    let real = Peer::start(
        Command::new("prometheus-alertmanager")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.path={}", folder.join("alertmanager").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .arg("--cluster.listen-address="),
        port,
    );
    eventually("the Alertmanager answers", || real.get("/api/v2/status").is_some_and(|(status, _)| status == 200));
    let node = Node::start(NO_SCRAPES, &[&format!("--alertmanager.config.file={}", config.display())]);
    (real, node)
}

/// Removes the times and ids that differ between servers, and the fields that the installed release does not have.
fn comparable(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for newer in ["mutedBy", "routeLabels"] {
                fields.remove(newer);
            }
            if fields.keys().eq(["labels", "name"]) {
                fields.remove("labels");
            }
            for (name, value) in fields {
                if ["endsAt", "startsAt", "updatedAt", "id", "silenceID"].contains(&&**name) {
                    let text = value.as_str().unwrap_or_default();
                    *value = json!(text.split(|c: char| !c.is_alphanumeric()).map(str::len).collect::<Vec<_>>());
                } else if name == "silencedBy" {
                    *value = json!(value.as_array().map(Vec::len));
                } else {
                    comparable(value);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(comparable),
        _ => {}
    }
}

fn fetch_response(address: &str, line: &str, body: &str) -> (u16, Value) {
    let (status, text) = send(&format!("{line} HTTP/1.1"), address, JSON, body.as_bytes()).unwrap();
    let mut value = serde_json::from_str(&text).unwrap_or(json!(text));
    comparable(&mut value);
    (status, value)
}

const SILENCE: &str = r#"{"matchers":[{"name":"job","value":"w.*","isRegex":true}],"startsAt":"2026-01-01T00:00:00Z","endsAt":"2099-01-01T00:00:00Z","createdBy":"me","comment":"c"}"#;

/// The requests, in order. Later ones see the effects of earlier ones.
const REQUESTS: &[(&str, &str)] = &[
    ("GET /api/v2/alerts", ""),
    ("GET /api/v2/receivers", ""),
    ("GET /api/v2/silences", ""),
    (
        "POST /api/v2/alerts",
        r#"[{"labels":{"alertname":"Down","job":"db","severity":"page"},"annotations":{"summary":"s"},"generatorURL":"http://p/graph"},
            {"labels":{"alertname":"Slow","job":"db","severity":"warn","empty":""}},
            {"labels":{"alertname":"Slow","job":"web"},"endsAt":"2099-01-01T00:00:00Z"},
            {"labels":{"alertname":"Old"},"endsAt":"2020-01-01T00:00:00Z"}]"#,
    ),
    ("POST /api/v2/silences", SILENCE),
    ("GET /api/v2/silences", ""),
    ("GET /api/v2/alerts", ""),
    ("GET /api/v2/alerts/groups", ""),
    ("GET /api/v2/alerts/", ""),
    ("GET /api/v2/alerts?active=false", ""),
    ("GET /api/v2/alerts?silenced=false&inhibited=no", ""),
    ("GET /api/v2/alerts?filter=job%3D%22db%22&filter=severity!%3Dpage", ""),
    ("GET /api/v2/alerts?receiver=o.*", ""),
    ("GET /api/v2/alerts/groups?receiver=d.", ""),
    ("GET /api/v2/alerts/groups?inhibited=false", ""),
    ("GET /api/v2/silences?filter=job%3D~%22w.*%22", ""),
    ("GET /api/v2/silences?filter=job%3Dweb", ""),
    ("GET /api/v2/alerts?filter=x", ""),
    ("GET /api/v2/alerts?receiver=(", ""),
    ("GET /api/v2/silence/abc", ""),
    ("GET /api/v2/silence/5c3a9f2e-6a0e-4f0b-9d52-0b8c1f6e7a11", ""),
    ("DELETE /api/v2/silence/abc", ""),
    ("GET /api/v2/nothing", ""),
    ("POST /api/v2/alerts", ""),
    ("POST /api/v2/alerts", "[{}]"),
    ("POST /api/v2/alerts", r#"[{"labels":{"a":""}}]"#),
    (
        "POST /api/v2/alerts",
        r#"[{"labels":{"a":"b"},"startsAt":"2027-01-01T00:00:00Z","endsAt":"2026-01-01T00:00:00Z"}]"#,
    ),
    ("POST /api/v2/alerts", r#"[{"labels":{"a":"b"},"generatorURL":"no url"}]"#),
    ("POST /api/v2/silences", "{}"),
    (
        "POST /api/v2/silences",
        r#"{"comment":"","createdBy":"","startsAt":"2026-01-01T00:00:00Z","endsAt":"2027-01-01T00:00:00Z","matchers":[]}"#,
    ),
];

/// Waits until the real Alertmanager has grouped and inhibited the alerts, which it does after it responds. The last
/// firing alert that was posted is the only one for the receiver `all`.
fn wait_dispatched(real: &Peer) {
    for path in ["/api/v2/alerts/groups?receiver=all", "/api/v2/alerts?active=false"] {
        eventually(path, || real.get(path).is_some_and(|(_, body)| body.contains("Slow")));
    }
}

#[test]
fn a_node_responds_like_an_alertmanager() {
    if !installed("prometheus-alertmanager") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (real, node) = both(folder.path());
    for request in REQUESTS {
        let expected = fetch_response(&real.address, request.0, request.1);
        assert_eq!(fetch_response(&node.address, request.0, request.1), expected, "{} {}", request.0, request.1);
        if request.0 == "POST /api/v2/alerts" && expected.0 == 200 {
            wait_dispatched(&real);
        }
    }
    let (head, _) = crate::harness::exchange("GET /api/v2/status HTTP/1.1", &node.address, &[], b"").unwrap();
    assert!(head.contains("cache-control: no-store"), "{head}");
}

#[test]
fn amtool_works_with_a_node() {
    if !installed("amtool") || !installed("prometheus-alertmanager") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (_real, node) = both(folder.path());
    let amtool = |arguments: &[&str]| {
        let output = Command::new("amtool")
            .env("HOME", folder.path())
            .arg(format!("--alertmanager.url=http://{}", node.address))
            .args(arguments)
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
        text(&output.stdout)
    };
    amtool(&["alert", "add", "Down", "job=db", "--annotation=summary=s"]);
    assert!(amtool(&["alert"]).contains("Down"));
    let id = amtool(&["silence", "add", "Down", "--comment=works", "--author=ann", "--duration=1h"]);
    assert!(amtool(&["silence"]).contains(id.trim()));
    assert!(!amtool(&["alert"]).contains("Down"), "it is silenced");
    amtool(&["silence", "expire", id.trim()]);
    assert!(amtool(&["alert", "query", "alertname=Down"]).contains("Down"));
    assert!(amtool(&["cluster", "show"]).contains("disabled"));
    assert!(amtool(&["config", "show"]).contains("group_by:"));
}
