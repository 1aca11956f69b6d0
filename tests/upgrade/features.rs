//! The features that are used during and after the upgrade.

use serde_json::{Value, json};

use crate::harness::{Node, WRITE_HEADERS, binary, eventually, eventually_within, now_ms, send, write_request};

const LIMITS: [&str; 9] = [
    "ingestion_rate: 1000000",
    "ingestion_tenant_shard_size: 1",
    "max_global_series_per_user: 1000",
    "max_global_series_per_metric: 1000",
    "out_of_order_time_window: 1h",
    "max_fetched_series_per_query: 1000",
    "max_label_names_per_series: 30",
    "accept_ha_samples: true",
    "ruler_max_rules_per_rule_group: 10",
];
const GROWTH_MAX: std::time::Duration = std::time::Duration::from_secs(180);
const GROUP: &str = "name: g\ninterval: 10s\nrules: [{record: recorded, expr: vector(7)}]\n";

fn request(node: &Node, line: &str, header: (&str, &str), body: &str) -> (u16, String) {
    send(&format!("{line} HTTP/1.1"), &node.address, &[header], body.as_bytes()).unwrap()
}

fn get(node: &Node, tenant: &str, path: &str) -> Value {
    serde_json::from_str(&request(node, &format!("GET /api/v1/{path}"), ("x-scope-orgid", tenant), "").1).unwrap()
}

fn push(node: &Node, name: &str, text: &str) -> (u16, String) {
    request(node, &format!("PUT /api/v1/config/documents/{name}?expected=0"), ("content-type", "text/yaml"), text)
}

fn upload_rules(node: &Node) -> (u16, String) {
    request(node, "POST /mimir/prometheus/config/v1/rules/team", ("x-scope-orgid", "team-b"), GROUP)
}

fn write_as_tenant(node: &Node) -> (u16, String) {
    let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", "team.a")]].concat();
    node.post("/api/v1/write", &headers, &write_request(&[(&[("__name__", "written")], &[(now_ms(), 7.0)])]))
}

fn grow(node: &Node) -> (u16, String) {
    node.post_form("/api/v1/admin/cluster/grow", &[("partitions", &(2 * crate::PARTITIONS).to_string())])
}

/// Doubles the partitions, and waits until new samples use them.
pub(crate) fn assert_growth_works(nodes: &[Node]) {
    assert_eq!(grow(&nodes[0]).0, 200);
    let from_ms = || nodes[1].data("/api/v1/status/cluster")["eras"][0]["from_ms"].as_i64();
    eventually_within(GROWTH_MAX, "the growth has taken effect", || {
        from_ms().is_some_and(|from_ms| from_ms < now_ms())
    });
}

/// Returns an `auth.yml`, and the `Authorization` header of its operator.
fn auth_document() -> (String, String) {
    let output = binary().args(["auth", "token"]).output().unwrap();
    let [token, line] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    let hash = line.trim().strip_prefix("token_sha256: ").unwrap();
    let identity = json!({"name": "operator", "token_sha256": hash, "grants": [{"roles": ["operator"]}]});
    (json!({"identities": [identity]}).to_string(), format!("Bearer {}", token.trim()))
}

/// Uses the features that leave the cluster open to other clients.
pub(crate) fn assert_tenants_work(nodes: &[Node]) {
    let limits = format!("default: {{{}}}", LIMITS.join(", "));
    eventually("the limits are accepted", || push(&nodes[0], "limits.yml", &limits).0 == 200);
    for node in nodes {
        node.wait_for_log("using the limits");
    }
    assert_eq!(upload_rules(&nodes[1]).0, 202);
    assert_eq!(write_as_tenant(&nodes[2]), (204, String::new()));
    for node in nodes {
        for (tenant, path) in [("team.a", "query?query=written"), ("team-b", "query?query=recorded")] {
            eventually(path, || get(node, tenant, path)["data"]["result"][0]["value"][1] == "7");
        }
    }
    let width = |tenant| get(&nodes[2], tenant, "user_limits")["partitions"].as_array().unwrap().len();
    assert_eq!(["team.a", "anonymous"].map(width), [1, crate::PARTITIONS]);
}

pub(crate) fn assert_auth_works(nodes: &[Node]) {
    let (document, authorization) = auth_document();
    assert_eq!(push(&nodes[0], "auth.yml", &document).0, 200);
    for node in nodes {
        eventually("the node asks for credentials", || node.get("/api/v1/status/cluster").0 == 401);
        assert_eq!(request(node, "GET /api/v1/status/cluster", ("authorization", &authorization), "").0, 200);
    }
}
