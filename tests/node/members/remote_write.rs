//! Tests remote write from a cluster. Every acknowledged sample reaches the destination, whichever node dies.

use std::cell::Cell;

use super::Cluster;
use crate::harness::{NO_SCRAPES, Node, WrittenSeries, eventually, now_ms};
use crate::remote_write::config;

const INSTANCES: usize = 20;

#[test]
fn another_node_goes_on_sending_when_one_dies() {
    let destination = Node::start(NO_SCRAPES, &[]);
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, &config(&destination, ""), |_| Vec::new());
    let names: Vec<String> = (0..INSTANCES).map(|i| i.to_string()).collect();
    let newest = Cell::new(0);
    let write = |node: &Node, value: f64| {
        newest.set(now_ms().max(newest.get() + 1));
        let samples = [(newest.get(), value)];
        let labels: Vec<_> =
            names.iter().map(|i| [("__name__", "sent"), ("instance", i.as_str()), ("job", "j")]).collect();
        let series: Vec<WrittenSeries<'_>> =
            labels.iter().map(|labels| (labels.as_slice(), samples.as_slice())).collect();
        eventually("the cluster takes samples", || node.write(&series).0 == 204);
        samples[0].0
    };
    eventually("each series arrives", || {
        write(&cluster.nodes[0], 0.0);
        destination.number("count(last_over_time(sent[5m]))", None) == Some(INSTANCES as f64)
    });
    let mut written = 0;
    let start = write(&cluster.nodes[0], 1.0);
    for dies in 0..3 {
        let next = (dies + 1) % 3;
        (0..10).for_each(|_| _ = write(&cluster.nodes[next], 1.0));
        cluster.nodes[dies].kill();
        (0..10).for_each(|_| _ = write(&cluster.nodes[next], 1.0));
        written += 20;
        let query = |node: &Node| {
            let now = now_ms() + 1000;
            node.number(&format!("sum(sum_over_time(sent[{}ms]))", now - start + 1), Some(now as f64 / 1000.0))
        };
        let expected = Some(((written + 1) * INSTANCES) as f64);
        eventually("everything has arrived", || query(&destination) == expected);
        cluster.nodes[dies].restart();
        cluster.wait_at_rest(&cluster.nodes[0], 3);
    }
}
