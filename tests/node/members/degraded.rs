//! Clusters in which a node is running but sick, or that are not complete yet.

use serde_json::Value;

use super::{Cluster, write};
use crate::full_disk::{large_request, nearly_full_disk};
use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, binary, eventually, now_ms};

/// Runs `pharos cluster …` against a node. Returns whether it succeeded, and all that it printed.
fn cluster_command(node: &Node, arguments: &[&str]) -> (bool, String) {
    let output = binary().arg("cluster").args(arguments).arg(format!("--url={}", node.url(""))).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn nodes_with_a_full_disk(node: &Node) -> Vec<Value> {
    let status = node.data("/api/v1/status/cluster");
    status["nodes"].as_array().unwrap().iter().filter(|node| node["disk_error"].is_string()).cloned().collect()
}

fn problems(node: &Node) -> String {
    let status = node.data("/api/v1/status/cluster");
    let sentences = status["problems"].as_array().unwrap().iter().map(|problem| problem.as_str().unwrap());
    sentences.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_node_with_a_full_disk_gives_up_its_leaderships_until_there_is_room() {
    let own = tempfile::tempdir().unwrap();
    let Some((_disk, filler)) = nearly_full_disk(&own.path().join("0")) else { return };
    let cluster = Cluster::launch(own, 3, NO_SCRAPES, |_| Vec::new());
    let healthy = &cluster.nodes[1];
    eventually(
        "the node reports its disk and leads nothing",
        || matches!(&nodes_with_a_full_disk(healthy)[..], [full] if full["leaders"] == 0),
    );
    let (_, status) = cluster_command(healthy, &["status"]);
    assert!(status.contains("its disk is full") && !status.contains("all well"), "{status}");
    assert!(problems(&cluster.nodes[0]).contains("its disk is full"));

    // This is more than the node's WAL segment can hold.
    for number in 0..12 {
        let node = &cluster.nodes[number % 3];
        let body = large_request(number, 1000);
        eventually("a write succeeds", || node.post("/api/v1/write", &WRITE_HEADERS, &body).0 == 204);
    }
    assert_eq!(healthy.number("count(filling)", None), Some(12_000.0));
    std::fs::write(filler.with_extension("more"), vec![1; 1 << 20]).expect("the node has left some space");

    std::fs::remove_file(filler).unwrap();
    eventually("the disk recovers", || nodes_with_a_full_disk(healthy).is_empty());
    cluster.wait_at_rest(healthy, 3);
    write(&cluster.nodes[0], "after", now_ms());
    assert_eq!(cluster.nodes[0].number("count(filling)", None), Some(12_000.0));
}

#[test]
fn the_first_write_to_a_new_cluster_survives_the_loss_of_a_node() {
    let mut cluster = Cluster::launch(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, |_| Vec::new());
    write(&cluster.nodes[0], "first", now_ms());
    for partition in cluster.nodes[0].data("/api/v1/status/cluster")["partitions"].as_array().unwrap() {
        assert_eq!(partition["replicas"].as_array().unwrap().len(), 3, "{partition}");
    }
    cluster.nodes[0].kill();
    let survivor = &cluster.nodes[1];
    eventually("the others serve queries", || survivor.get("/api/v1/query?query=first").0 == 200);
    assert_eq!(survivor.number("count(first)", None), Some(12.0));
}

#[test]
fn a_second_node_cannot_stop_while_one_is_down() {
    let mut cluster = Cluster::of(3);
    assert!(cluster_command(&cluster.nodes[0], &["can-stop", "--timeout=1m"]).0);

    cluster.nodes[2].kill();
    eventually("the node is seen to be down", || cluster_command(&cluster.nodes[0], &["status"]).1.contains("silent"));
    let (can_stop, printed) = cluster_command(&cluster.nodes[0], &["can-stop", "--timeout=3s"]);
    assert!(!can_stop && printed.contains("would cost a quorum"), "{printed}");
    assert!(cluster_command(&cluster.nodes[2], &["can-stop"]).0, "the node that is down does not wait");

    cluster.nodes[2].restart();
    assert!(cluster_command(&cluster.nodes[0], &["can-stop", "--timeout=1m"]).0);
}

#[test]
fn without_a_quorum_requests_name_the_unreachable_nodes() {
    let own = tempfile::tempdir().unwrap();
    let config = own.path().join("alertmanager.yml");
    std::fs::write(&config, "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n").unwrap();
    let flag = format!("--alertmanager.config.file={}", config.display());
    let mut cluster = Cluster::with(own, 3, NO_SCRAPES, |_| vec![flag.clone()]);
    eventually("there are no problems", || problems(&cluster.nodes[0]).is_empty());
    let id = |node: &Node| node.data("/api/v1/status/cluster")["node"].as_str().unwrap().to_owned();
    let ids: Vec<String> = cluster.nodes[1..].iter().map(id).collect();
    cluster.nodes[1..].iter_mut().for_each(Node::kill);

    let node = &cluster.nodes[0];
    let silence = br#"{"matchers": [{"name": "job", "value": "api", "isRegex": false}], "createdBy": "ann",
        "startsAt": "2026-01-01T00:00:00Z", "endsAt": "2099-01-01T00:00:00Z", "comment": "maintenance"}"#;
    for (status, body) in [
        node.get("/api/v1/query?query=up"),
        node.get("/api/v1/query_range?query=up&start=1000&end=9000&step=10"),
        node.get("/api/v1/labels"),
        node.write(&[(&[("__name__", "up")], &[(now_ms(), 1.0)])]),
        node.post("/api/v2/silences", &[("content-type", "application/json")], silence),
    ] {
        assert!(status == 503 && body.contains("no quorum") && ids.iter().all(|id| body.contains(id)), "{body}");
    }
    eventually("the status shows it", || problems(node).contains("4 partitions have no quorum"));
    let (_, status) = cluster_command(node, &["status"]);
    assert!(status.contains("no quorum") && !status.contains("all well"), "{status}");
}
