//! Tests scrape targets that `__tenant_id__` maps to tenants.

use pharos_test_server::{TestServer, metrics};
use serde_json::{Value, json};

use super::Cluster;
use crate::harness::{Node, eventually, send};

fn data(node: &Node, tenant: &str, path: &str) -> Value {
    let line = format!("GET /api/v1/{path} HTTP/1.1");
    let (_, body) = send(&line, &node.address, &[("x-scope-orgid", tenant)], b"").unwrap();
    serde_json::from_str::<Value>(&body).unwrap()["data"].take()
}

/// Starts an exporter whose only metric is named after the path.
fn exporter(runtime: &tokio::runtime::Runtime) -> TestServer {
    runtime
        .block_on(TestServer::start(|request| metrics(format!("# TYPE {0} gauge\n{0} 1\n", &request.uri.path()[1..]))))
}

/// Returns a job with a target for each tenant and metric. All targets have the same labels.
fn config(exporter: &TestServer, targets: &[(&str, &str)]) -> String {
    let group = |(tenant, metric): &(&str, &str)| {
        let labels = json!({"__tenant_id__": tenant, "__metrics_path__": format!("/{metric}")});
        json!({"targets": [exporter.address], "labels": labels})
    };
    let groups: Vec<_> = targets.iter().map(group).collect();
    json!({"scrape_configs": [{"job_name": "j", "scrape_interval": "1s", "static_configs": groups}]}).to_string()
}

/// Removes the target that is down because of its tenant ID from a list. Returns whether it was there.
fn take_invalid_target(list: &mut Value) -> bool {
    let is_invalid = |target: &mut Value| {
        target["health"] == "down"
            && target["lastError"].as_str().is_some_and(|it| it.contains("invalid __tenant_id__"))
    };
    list["activeTargets"].as_array_mut().is_some_and(|targets| targets.extract_if(.., is_invalid).count() == 1)
}

#[test]
fn a_tenant_sees_only_its_own_samples_targets_and_metadata_on_every_node() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let exporter = exporter(&runtime);
    let targets = [("a", "of_a"), ("b", "of_b"), ("twin", "of_b"), ("", "of_default"), ("in/valid", "of_invalid")];
    let cluster = Cluster::scraping(3, &config(&exporter, &targets));
    for node in &cluster.nodes {
        for path in ["label/__name__/values", "targets", "targets/metadata", "metadata"] {
            for (tenant, own) in &targets[..4] {
                eventually(&format!("{path} has {own}"), || {
                    let mut data = data(node, tenant, path);
                    if tenant.is_empty() && path == "targets" && !take_invalid_target(&mut data) {
                        return false;
                    }
                    let text = data.to_string();
                    assert!(targets.iter().all(|(_, metric)| metric == own || !text.contains(metric)), "{text}");
                    text.contains(own)
                });
            }
        }
        let jobs = ["a", "c"].map(|tenant| data(node, tenant, "scrape_pools")["scrapePools"].take());
        assert_eq!(jobs, [json!(["j"]), json!([])]);
        node.wait_for_log("invalid __tenant_id__");
    }
}

#[test]
fn a_target_that_changes_its_tenant_goes_stale_in_the_old_one() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let exporter = exporter(&runtime);
    let node = Node::start(&config(&exporter, &[("", "moved")]), &["--web.enable-lifecycle"]);
    assert_eq!(data(&node, "a", "scrape_pools")["scrapePools"], json!(["j"]), "the header has no effect yet");
    let tenants = ["", "a", "b"];
    for owner in tenants {
        node.reconfigure(&config(&exporter, &[(owner, "moved")]));
        let is_live = |tenant| data(&node, tenant, "query?query=moved")["result"][0].is_object();
        eventually("only the owner has the series", || tenants.map(is_live) == tenants.map(|it| it == owner));
    }
}
