//! Tests of downsampled files through the API, and of the limit on what a query reads from the object store.

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, eventually};

/// Starts a node with a counter whose first 24 minutes are sealed, compacted and downsampled. Also returns the
/// counter's start time in seconds and the object store directory.
fn node_with_copies(flags: &[&str]) -> (Node, i64, TempDir) {
    // Prefer a memory file system, because compaction does not run on a disk that is 90% full.
    let store = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap();
    let url = format!("--object-store=file://{}", store.path().display());
    let node = Node::start(
        NO_SCRAPES,
        &[&[url.as_str(), "--storage.seal-interval=1m", "--storage.downsampling"], flags].concat(),
    );
    let start_ms = aligned_past_ms(3);
    let labels = [("__name__", "m_total"), ("instance", "a"), ("job", "b")];
    // A block is sealed once the newest sample is 65 minutes later.
    let samples: Vec<_> = (0..95 * 6).map(|at| (start_ms + at * 10_000, (at * at) as f64)).collect();
    assert_eq!(node.write(&[(&labels, &samples)]), (204, String::new()));
    eventually("there are copies", || {
        node.get("/metrics").1.contains("pharos_storage_downsampled_files{resolution=\"5m\"} 2\n")
    });
    (node, start_ms / 1000, store)
}

fn path(query: &str, start: i64, more: &str) -> String {
    format!("/api/v1/query_range?query={query}&start={}&end={}&step=10m&{more}", start + 600, start + 1800)
}

#[test]
fn the_response_names_the_resolution_that_was_read() {
    let (node, start, _store) = node_with_copies(&[]);
    let exact = "rate(m_total[10m10s])";
    let near = "rate(m_total[32m])";
    for (query, requested, read) in [
        (exact, "", Some("5m")),
        ("max_over_time(m_total[10m])", "", Some("5m")),
        (exact, "resolution=raw", None),
        (near, "", None),
        (near, "resolution=step", Some("5m")),
        (near, "resolution=1h", Some("1h")),
        (near, "max_source_resolution=5m", Some("5m")),
    ] {
        let data = node.data(&path(query, start, requested));
        assert_eq!(data.get("resolution").and_then(Value::as_str), read, "{query} with {requested}");
    }
    let result = |requested| node.data(&path(exact, start, requested))["result"].take();
    assert_eq!(result("resolution=auto"), result("resolution=raw"));
    let (status, response) = node.get(&path(near, start, "resolution=fine"));
    assert!(status == 400 && response.contains("must be raw, auto, step, 5m or 1h"), "{response}");
}

#[test]
fn a_query_that_reads_too_much_from_the_store_fails_with_advice() {
    let (node, start, _store) = node_with_copies(&["--query.max-store-bytes=10B"]);
    let (status, response) = node.get(&path("rate(m_total[30m])", start, ""));
    assert!(status == 422 && response.contains("--query.max-store-bytes"), "{status}: {response}");
}
