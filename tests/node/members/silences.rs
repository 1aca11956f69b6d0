//! Tests that the silences of a cluster are visible on every node, and that writing one needs a quorum.

use serde_json::{Value, json};

use super::Cluster;
use crate::harness::{Node, eventually, send};

fn request(node: &Node, line: &str, body: &Value) -> (u16, String) {
    let headers = [("content-type", "application/json")];
    send(&format!("{line} HTTP/1.1"), &node.address, &headers, body.to_string().as_bytes()).unwrap()
}

fn silence(comment: &str) -> Value {
    json!({
        "matchers": [{"name": "job", "value": "api", "isRegex": false}], "startsAt": "2026-01-01T00:00:00Z",
        "endsAt": "2099-01-01T00:00:00Z", "createdBy": "ann", "comment": comment
    })
}

fn comments(node: &Node) -> Vec<String> {
    let silences: Value = serde_json::from_str(&node.get("/api/v2/silences").1).unwrap_or_default();
    let comment = |silence: &Value| silence["comment"].as_str().unwrap_or_default().to_owned();
    let mut comments: Vec<String> = silences.as_array().into_iter().flatten().map(comment).collect();
    comments.sort();
    comments
}

#[test]
fn silences_are_on_every_node_and_outlive_a_minority_and_a_full_restart() {
    let own = tempfile::tempdir().unwrap();
    let file = own.path().join("alertmanager.yml");
    std::fs::write(&file, "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n").unwrap();
    let flag = format!("--alertmanager.config.file={}", file.display());
    let mut cluster = Cluster::with(own, 3, "global: {}\n", |_| vec![flag.clone()]);
    eventually("silences can be written", || {
        request(&cluster.nodes[0], "POST /api/v2/silences", &silence("one")).0 == 200
    });
    eventually("every node has it", || cluster.nodes.iter().all(|node| comments(node) == ["one"]));

    cluster.nodes[0].kill();
    eventually("the others go on", || request(&cluster.nodes[1], "POST /api/v2/silences", &silence("two")).0 == 200);
    eventually("both have it", || comments(&cluster.nodes[2]).contains(&"two".to_owned()));
    let known = comments(&cluster.nodes[1]);
    cluster.nodes[1].kill();
    let (status, reason) = request(&cluster.nodes[2], "POST /api/v2/silences", &silence("three"));
    assert!(status == 503 && reason.contains("requires a quorum"), "{status} {reason}");
    assert_eq!(comments(&cluster.nodes[2]), known, "reading needs nobody");

    cluster.nodes[2].kill();
    cluster.nodes.iter_mut().for_each(Node::relaunch);
    eventually("all have all of them again", || cluster.nodes.iter().all(|node| comments(node) == known));
}
