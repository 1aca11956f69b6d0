//! Tests of late samples in a cluster.

use super::Cluster;
use crate::harness::{Node, eventually};
use crate::late_samples::{MINUTE_MS, metric, minute_ago, window};

const INSTANCES: usize = 12;

/// Writes samples of value 1 to a series of each instance, and retries as a sender does.
fn write(node: &Node, name: &str, times: &[i64]) {
    let samples: Vec<_> = times.iter().map(|ts| (*ts, 1.0)).collect();
    let instances: Vec<_> = (0..INSTANCES).map(|at| format!("i{at}")).collect();
    let labels: Vec<_> =
        instances.iter().map(|instance| [("__name__", name), ("instance", instance.as_str()), ("job", "j")]).collect();
    let series: Vec<_> = labels.iter().map(|labels| (&labels[..], &samples[..])).collect();
    eventually("the samples are acknowledged", || {
        let (status, body) = node.write(&series);
        assert!(status == 204 || status == 503, "{status}: {body}");
        status == 204
    });
}

/// Returns the number of samples that each instance has, on average.
fn count(node: &Node, name: &str) -> Option<f64> {
    node.number(&format!("sum(count_over_time({name}[1d])) / {INSTANCES}"), None)
}

#[test]
fn a_backlog_is_stored_once_although_a_node_is_killed_during_its_replay() {
    let flags = |_| vec!["--storage.seal-interval=30s".to_owned(), "--storage.checkpoint-interval=1s".to_owned()];
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, &window("1d"), flags);
    let start_ms = minute_ago(70 * MINUTE_MS);
    write(&cluster.nodes[0], "ended", &[start_ms + 2 * MINUTE_MS]);
    write(&cluster.nodes[0], "current", &[start_ms + 69 * MINUTE_MS]);
    assert_eq!(count(&cluster.nodes[1], "current"), Some(1.0));
    eventually("the first blocks are sealed", || {
        metric(&cluster.nodes[1], "prometheus_tsdb_head_series") == INSTANCES as f64
    });

    let backlog: Vec<_> = (0..12).map(|at| start_ms + at * 10_000).collect();
    write(&cluster.nodes[0], "ended", &backlog[..6]);
    assert_eq!(count(&cluster.nodes[2], "ended"), Some(7.0));
    cluster.nodes[0].kill();
    write(&cluster.nodes[1], "ended", &backlog[3..]);
    write(&cluster.nodes[1], "current", &[start_ms + 70 * MINUTE_MS]);
    assert_eq!(count(&cluster.nodes[2], "ended"), Some(13.0));
    assert!(metric(&cluster.nodes[1], "pharos_storage_late_samples_total") >= (12 * INSTANCES) as f64);

    cluster.nodes[0].restart();
    for node in &cluster.nodes {
        assert_eq!((count(node, "ended"), count(node, "current")), (Some(13.0), Some(2.0)));
        eventually("the late samples are in data files", || metric(node, "pharos_storage_late_head_samples") == 0.0);
        assert_eq!(count(node, "ended"), Some(13.0));
    }
}
