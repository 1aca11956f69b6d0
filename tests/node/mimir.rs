//! Tests of the API below `/mimir`. The requests have the paths, headers and YAML layout of mimirtool's.

mod alertmanager;
mod ruler;

use serde_json::{Value, json};

use crate::harness::{NO_SCRAPES, Node, eventually, send};
use crate::restore::push;

pub const MIMIR_API: &str = "--web.enable-mimir-api";
pub const RULES: &str = "/prometheus/config/v1/rules";
/// Limits that allow short intervals, rules without a delay, and receivers on loopback.
pub const LOOSE_LIMITS: &str = "default:
  ruler_min_rule_evaluation_interval: 1s
  ruler_evaluation_delay_duration: 0s
  alertmanager_receivers_firewall_block_private_addresses: false
";

/// A client of one tenant on one node.
#[derive(Clone, Copy)]
pub struct Tenant<'a>(pub &'a Node, pub &'a str);

impl Tenant<'_> {
    pub fn send(self, method: &str, path: &str, body: &str) -> (u16, String) {
        let mut headers = vec![("x-scope-orgid", self.1)];
        headers.extend(path.starts_with("/alertmanager").then_some(("content-type", "application/json")));
        send(&format!("{method} /mimir{path} HTTP/1.1"), &self.0.address, &headers, body.as_bytes()).unwrap()
    }

    pub fn get(self, path: &str) -> String {
        self.send("GET", path, "").1
    }

    pub fn json(self, path: &str) -> Value {
        serde_json::from_str(&self.get(path)).unwrap()
    }

    pub fn set_group(self, namespace: &str, group: &str) -> (u16, String) {
        self.send("POST", &format!("{RULES}/{namespace}"), group)
    }

    pub fn set_alertmanager(self, config: &str) -> (u16, String) {
        self.send("POST", "/api/v1/alerts", &upload(config))
    }

    pub fn post_alert(self, name: &str) -> (u16, String) {
        self.send("POST", "/alertmanager/api/v2/alerts", &json!([{"labels": {"alertname": name}}]).to_string())
    }

    pub fn silence(self, name: &str) -> (u16, String) {
        let silence = json!({
            "matchers": [{"name": "alertname", "value": name, "isRegex": false}], "startsAt": "2026-01-01T00:00:00Z",
            "endsAt": "2099-01-01T00:00:00Z", "createdBy": "ann", "comment": "planned"
        });
        self.send("POST", "/alertmanager/api/v2/silences", &silence.to_string())
    }
}

pub fn alerting_group(name: &str, expr: &str) -> String {
    format!("name: {name}\ninterval: 1s\nrules:\n    - alert: {name}\n      expr: {expr}\n")
}

pub fn webhook_config(address: &str) -> String {
    format!(
        "route: {{receiver: team, group_by: [alertname], group_wait: 0s, group_interval: 1s}}\n\
         receivers: [{{name: team, webhook_configs: [url: 'http://{address}']}}]"
    )
}

fn upload(config: &str) -> String {
    format!("template_files: {{}}\nalertmanager_config: |\n    {}\n", config.replace('\n', "\n    "))
}

/// Pushes [`LOOSE_LIMITS`] followed by `more`, and waits until they are in effect on all `nodes`.
pub fn set_limits(nodes: &[Node], more: &str) {
    let is_upgraded = |node: &Node| !node.get("/metrics").1.contains("\npharos_cluster_protocol_version 1\n");
    eventually("the newest protocol is in effect", || nodes.iter().all(is_upgraded));
    push(&nodes[0], "limits.yml", &format!("{LOOSE_LIMITS}{more}"));
    nodes.iter().for_each(|node| drop(node.wait_for_log("using the limits of the cluster's document")));
}

fn start(more_limits: &str) -> Node {
    let node = Node::start(NO_SCRAPES, &[MIMIR_API, "--web.enable-admin-api"]);
    set_limits(std::slice::from_ref(&node), more_limits);
    node
}

#[track_caller]
fn assert_error((status, body): (u16, String), expected: u16, text: &str) {
    assert!(status == expected && body.contains(text), "{status} {body}");
}

#[test]
fn the_api_is_off_by_default() {
    let node = Node::start(NO_SCRAPES, &[]);
    for path in [RULES, "/api/v1/alerts", "/alertmanager/api/v2/status", "/prometheus/api/v1/rules"] {
        assert_error(Tenant(&node, "a").send("GET", path, ""), 404, MIMIR_API);
    }
}

#[test]
fn an_upload_without_the_prefix_gets_an_error_that_names_it() {
    let node = Node::start(NO_SCRAPES, &[MIMIR_API]);
    assert_error(node.post("/api/v1/alerts", &[], b"alertmanager_config: ''"), 405, "/mimir/api/v1/alerts");
}

#[test]
fn grafana_finds_the_editors_only_below_the_prefix() {
    let node = start("");
    assert_eq!(node.data("/mimir/prometheus/api/v1/status/buildinfo")["features"]["ruler_config_api"], "true");
    assert_eq!(node.data("/mimir/api/v1/status/buildinfo")["features"]["alertmanager_config_api"], "true");
    assert_eq!(node.data("/prometheus/api/v1/status/buildinfo").get("features"), None);
    assert_error(Tenant(&node, "a").send("GET", &format!("{RULES}/test/test"), ""), 404, "group does not exist");
}
