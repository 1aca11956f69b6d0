//! Clusters that have lost a quorum for good: `pharos cluster recover` and `pharos cluster restart-partitions`.

mod lost_partitions;
mod one_survivor;

use std::path::Path;

use serde_json::Value;

use super::Cluster;
use crate::harness::{NO_SCRAPES, Node, POLL, aligned_past_ms, binary, eventually, eventually_some};

const MINUTE_MS: i64 = 60_000;
const FLAGS: [&str; 2] = ["--storage.seal-interval=1m", "--object-store.ship-interval=1s"];
/// The number of series of each metric, which is enough for every partition to get some.
const SERIES: usize = 32;

/// Starts a cluster that ships its WAL every second. It seals a sample once it has another that is 67 minutes later,
/// and accepts a new series that is up to an hour behind.
fn sealing_cluster(nodes: usize) -> (Cluster, i64) {
    let flags = |_| FLAGS.map(str::to_owned).to_vec();
    (Cluster::with(tempfile::tempdir().unwrap(), nodes, NO_SCRAPES, flags), aligned_past_ms(12))
}

/// Runs `pharos` with nothing on its standard input. Returns whether it succeeded, and all that it printed.
fn pharos(arguments: &[&str]) -> (bool, String) {
    let output = binary().args(arguments).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn status(node: &Node) -> Value {
    node.data("/api/v1/status/cluster")
}

fn id(node: &Node) -> String {
    status(node)["node"].as_str().unwrap().to_owned()
}

/// Sends one sample of each series of a metric, with the number of the series as its value.
fn try_write(node: &Node, metric: &str, ts: i64) -> (u16, String) {
    let numbers: Vec<String> = (0..SERIES).map(|number| number.to_string()).collect();
    let labels: Vec<_> = numbers.iter().map(|number| [("__name__", metric), ("number", number.as_str())]).collect();
    let samples: Vec<_> = (0..SERIES).map(|number| [(ts, number as f64)]).collect();
    node.write(&labels.iter().zip(&samples).map(|(labels, sample)| (&labels[..], &sample[..])).collect::<Vec<_>>())
}

/// Writes like a real sender, which retries while partitions elect their leaders.
fn write(node: &Node, metric: &str, ts: i64) {
    eventually("the samples are accepted", || {
        let (status, body) = try_write(node, metric, ts);
        assert_ne!(status, 400, "{body}");
        status == 204
    });
}

/// Returns how many series of a metric have a sample at `ts`, and checks that each has its own value.
fn count(node: &Node, metric: &str, ts: i64) -> usize {
    let path = format!("/api/v1/query?query={metric}%5B1ms%5D&time={}", ts as f64 / 1000.0);
    let body = eventually_some("the query succeeds", || Some(node.get(&path)).filter(|(status, _)| *status == 200)).1;
    let result = serde_json::from_str::<Value>(&body).unwrap()["data"]["result"].take();
    for series in result.as_array().unwrap() {
        assert_eq!(series["values"][0][1], series["metric"]["number"], "{series}");
    }
    result.as_array().unwrap().len()
}

/// Waits until the object store in `parent` has `metrics` metrics in data files, as its manifests show.
fn wait_sealed(parent: &Path, metrics: usize) {
    let store = parent.join("objects").display().to_string();
    eventually("the samples are sealed", || {
        // Each check starts a process, which would take the CPU from the nodes.
        std::thread::sleep(POLL * 10);
        let output = binary().args(["store", "ls", &store, "--json"]).output().unwrap();
        let files: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"));
        let raw =
            files["files"].as_array().unwrap().iter().filter(|file| file["resolution_ms"].as_i64().unwrap_or(0) == 0);
        raw.map(|file| file["samples"].as_u64().unwrap()).sum::<u64>() >= (metrics * SERIES) as u64
    });
}
