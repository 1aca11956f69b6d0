//! Tests of the retention size on nodes that do not have a replica of every partition.

use super::{Cluster, write};
use crate::harness::{NO_SCRAPES, aligned_past_ms, eventually};
use crate::late_samples::metric;

#[test]
fn every_node_counts_each_file_of_the_cluster_once() {
    // With this size all files are in excess, and the notice keeps them for a day.
    let flags = ["--storage.tsdb.retention.size=1B", "--storage.seal-interval=1m"].map(str::to_owned);
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, |_| flags.to_vec());
    cluster.join_with(&flags);
    cluster.wait_at_rest(&cluster.nodes[3], 3);
    // The second sample only just closes the first block. Each further block would take two Raft entries to skip.
    let start_ms = aligned_past_ms(4);
    write(&cluster.nodes[0], "m", start_ms);
    write(&cluster.nodes[0], "m", start_ms + 67 * 60_000);

    let total = |name: &str| cluster.nodes.iter().map(|node| metric(node, name)).sum::<f64>();
    eventually("the old samples are sealed", || total("pharos_storage_samples_sealed_total") >= 12.0);
    eventually("all nodes count the bytes that the leaders have", || {
        let bytes = total("prometheus_tsdb_storage_blocks_bytes");
        bytes > 0.0 && cluster.nodes.iter().all(|node| metric(node, "pharos_storage_retention_notice_bytes") == bytes)
    });
}
