//! Tests that metrics pushed to any node are visible on all nodes, including those without a replica of them, and
//! survive the loss of a node.

use super::Cluster;
use crate::harness::{NO_SCRAPES, eventually, eventually_some};
use crate::pushgateway::push;

#[test]
fn pushed_groups_survive_the_death_of_a_node() {
    let flags = |_| vec!["--web.enable-pushgateway".to_owned()];
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 4, NO_SCRAPES, flags);
    for (i, node) in cluster.nodes.iter().enumerate() {
        assert_eq!(push(node, "PUT", &format!("/metrics/job/{i}"), "x 1\n"), (200, String::new()));
        // All groups are checked for consistency together, whichever node receives the push.
        let (status, text) = push(node, "PUT", "/metrics/job/other", "# TYPE x gauge\nx 1\n");
        assert!(status == 400 && text.contains("is not a UNTYPED"), "{status} {text}");
    }
    let series = |text: &str| text.lines().filter(|line| line.starts_with("x{")).count();
    let first = cluster.nodes[0].get("/pushgateway/metrics").1;
    assert_eq!(series(&first), 4);
    for node in &cluster.nodes {
        assert_eq!(node.get("/pushgateway/metrics").1, first);
    }
    let leader = eventually_some("partition 0 has a leader", || {
        let status = cluster.nodes[1].data("/api/v1/status/cluster");
        status["nodes"].as_array()?.iter().find(|node| node["id"] == status["partitions"][0]["leader"]).cloned()
    });
    let at = cluster.nodes.iter().position(|node| leader["http"].as_str().unwrap().contains(&node.address)).unwrap();
    cluster.nodes[at].kill();
    for node in cluster.nodes.iter().enumerate().filter(|(i, _)| *i != at).map(|(_, node)| node) {
        eventually("the others have all of it", || node.get("/pushgateway/metrics") == (200, first.clone()));
    }
    let other = &cluster.nodes[(at + 1) % 4];
    eventually("and take more", || push(other, "PUT", "/metrics/job/late", "x 1\n").0 == 200);
}
