//! The requests that nodes of two releases with the same protocol version must exchange in both directions.

use serde_json::Value;

use crate::harness::{Node, eventually, send};

/// The routes that collect a response from every node, and warn of each node that has not given one.
const BROADCASTS: [&str; 8] = [
    "targets",
    "targets/metadata",
    "metadata",
    "status/active_queries",
    "status/slow_queries",
    "status/metric_usage?metric=m",
    "status/shipping",
    "status/tenants",
];

/// Checks a node of a cluster in which the tenant `team-b` has one rule group.
pub(crate) fn assert_served(node: &Node) {
    for path in BROADCASTS {
        eventually(&format!("all nodes respond for {path}"), || {
            let (status, body) = node.get(&format!("/api/v1/{path}"));
            status == 200 && serde_json::from_str::<Value>(&body).unwrap().get("warnings").is_none()
        });
    }
    eventually("all nodes report their configuration", || {
        let status = node.data("/api/v1/status/cluster");
        status["nodes"].as_array().unwrap().iter().all(|node| node["config"].is_object())
    });
    eventually("the node that evaluates the group reports it", || {
        let (_, body) =
            send("GET /mimir/prometheus/api/v1/rules HTTP/1.1", &node.address, &[("x-scope-orgid", "team-b")], b"")
                .unwrap();
        serde_json::from_str::<Value>(&body).unwrap()["data"]["groups"][0]["name"] == "g"
    });
    assert_eq!(node.data("/api/v1/label/instance/values?match[]=m").as_array().unwrap().len(), crate::SERIES);
    assert_eq!(node.post_form("/api/v1/admin/tsdb/delete_series", &[("match[]", "none")]), (204, String::new()));
}
