//! Tests of backfills in a cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use pharos_test_server::{TestServer, respond};
use serde_json::Value;

use super::Cluster;
use crate::backfill::PATH;
use crate::backtest::data;
use crate::harness::{Node, compress, eventually, eventually_some, now_ms};
use crate::late_samples::metric;

const SLOTS: i64 = 200;
const INTERVAL_MS: i64 = 500;
/// A remote read response with one result and no series.
const EMPTY_RESULT: &[u8] = &[0x0a, 0];
/// Each instance comes and goes, which takes staleness markers.
const SPARSE: &str = "input % 3 > 0";

/// The last rule reads itself, which shows if a slot is lost or repeated.
fn rules(prefix: &str) -> String {
    format!(
        "groups: [{{name: g, interval: {INTERVAL_MS}ms, query_offset: 130ms, rules: [
           {{record: {prefix}_remote, expr: 'remote{{reader=\"{prefix}\"}}'}},
           {{record: {prefix}_sparse, expr: '{SPARSE}'}},
           {{record: {prefix}_rate, expr: 'rate(input[5s])'}},
           {{record: {prefix}_sum, expr: 'sum({prefix}_sparse * input)'}},
           {{record: {prefix}_steps, expr: '{prefix}_steps + 1 or vector(1)'}}]}}]"
    )
}

/// Returns the instance, the time and the value of each sample in a matrix.
fn samples(matrix: &Value) -> Vec<[Value; 3]> {
    let mut samples = Vec::new();
    for series in matrix.as_array().unwrap() {
        let values = series["values"].as_array().unwrap().iter();
        samples.extend(values.map(|pair| [&series["metric"]["instance"], &pair[0], &pair[1]].map(Value::clone)));
    }
    samples
}

#[test]
fn backfilled_series_equal_the_live_ones_although_the_node_of_the_job_is_killed() {
    let own = tempfile::tempdir().unwrap();
    let file = own.path().join("rules.yml");
    std::fs::write(&file, rules("live")).unwrap();
    // Each slice of the job reads from this store, so the test can hold the job between two slices.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let reads_left = Arc::new(AtomicUsize::new(1));
    let left = reads_left.clone();
    let store = runtime.block_on(TestServer::start(move |_| {
        let is_up = left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
        respond(if is_up { 200 } else { 503 }, "application/x-protobuf", compress(EMPTY_RESULT))
    }));
    let config = format!(
        "rule_files: ['{}']\nremote_read: [{{url: '{}', read_recent: true, required_matchers: {{reader: filled}}}}]",
        file.display(),
        store.url("/")
    );
    let mut cluster = Cluster::with(own, 3, &config, |_| Vec::new());
    // The input reaches into the future, so that no live evaluation races with a write.
    let node = &cluster.nodes[0];
    let written_ms = now_ms();
    for (offset, instance) in [(0, "a"), (1, "b"), (2, "c")] {
        let input: Vec<_> =
            (0..900).map(|at| (written_ms + (at - 450) * INTERVAL_MS, (at * 7 + offset) as f64)).collect();
        eventually("the input is stored", || {
            node.write(&[(&[("__name__", "input"), ("instance", instance)], &input)]).0 == 204
        });
    }
    let complete_ms = now_ms();
    let live_ms = || now_ms() - complete_ms + 1;
    eventually("the rules have run", || {
        node.number(&format!("count_over_time(live_sum[{}ms])", live_ms()), None) >= Some(6.0)
    });

    let end_ms = now_ms() - INTERVAL_MS;
    let [start, end] = [end_ms - SLOTS * INTERVAL_MS + 1, end_ms].map(|ms| (ms as f64 / 1000.0).to_string());
    let job = data(node.post_form(PATH, &[("rules", &rules("filled")), ("start", &start), ("end", &end)]));
    let path = format!("{PATH}/{}", job["id"].as_str().unwrap());
    eventually("a slice is stored, and the next one has failed", || {
        let job = node.data(&path);
        job["samples"] != 0 && job["error"].as_str().is_some_and(|error| error.contains("remote_read"))
    });
    let ran_it = |node: &Node| metric(node, "pharos_backfill_samples_total") > 0.0;
    let owner = eventually_some("a node has run the job", || cluster.nodes.iter().position(ran_it));
    cluster.nodes.remove(owner).kill();
    reads_left.store(usize::MAX, Ordering::Relaxed);
    let node = &cluster.nodes[0];
    eventually("the job is done", || node.get(&path).1.contains(r#""state":"done""#));
    assert!(cluster.nodes.iter().any(ran_it));

    for name in ["sparse", "rate", "sum"] {
        let until_ms = end_ms - 130;
        let [live, mut filled] = ["live", "filled"].map(|prefix| {
            samples(
                &node.query(&format!("{prefix}_{name}[{}ms]", until_ms - complete_ms), Some(until_ms as f64 / 1000.0)),
            )
        });
        // A busy node skips live evaluations.
        filled.retain(|sample| live.iter().any(|other| other[1] == sample[1]));
        assert!(live.len() >= 3, "{name}: {live:?}");
        assert_eq!(filled, live, "{name}");
    }
    let steps = samples(&node.query("filled_steps[1h]", None));
    let counted: Vec<i64> = steps.iter().map(|sample| sample[2].as_str().unwrap().parse().unwrap()).collect();
    assert_eq!(counted, (1..=SLOTS).collect::<Vec<_>>());
    let [first, last] = [0, steps.len() - 1].map(|at| steps[at][1].to_string());
    let [filled, expected] = ["filled_sparse", SPARSE].map(|query| {
        let form = [("query", query), ("start", first.as_str()), ("end", last.as_str()), ("step", "500ms")];
        samples(&data(node.post_form("/api/v1/query_range", &form))["result"])
    });
    assert_eq!(filled, expected);
}
