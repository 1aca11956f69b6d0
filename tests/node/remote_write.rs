//! Tests of `remote_write`. Every acknowledged sample reaches the destination, even if the sender or the destination
//! dies.

use crate::harness::{NO_SCRAPES, Node, WrittenSeries, eventually, now_ms};

/// A queue configuration with short delays, which keeps the tests fast.
const QUEUE: &str = "queue_config: {batch_send_deadline: 200ms, max_backoff: 200ms}";

pub fn config(destination: &Node, options: &str) -> String {
    let url = destination.url("/api/v1/write");
    format!("global: {{external_labels: {{from: here}}}}\nremote_write:\n- {{url: '{url}', {QUEUE}{options}}}\n")
}

/// Writes the next sample of ten series, and appends its timestamp to `times`.
fn write(node: &Node, times: &mut Vec<i64>) {
    let number = times.len() as f64;
    let ts = now_ms().max(times.last().copied().unwrap_or_default() + 1);
    let names: Vec<String> = (0..10).map(|i| i.to_string()).collect();
    let labels: Vec<_> = names.iter().map(|i| [("__name__", "sent"), ("instance", i.as_str()), ("job", "j")]).collect();
    let samples = [(ts, number)];
    let series: Vec<WrittenSeries<'_>> = labels.iter().map(|labels| (labels.as_slice(), samples.as_slice())).collect();
    eventually("the node takes samples", || node.write(&series).0 == 204);
    times.push(ts);
}

/// Waits until all partitions send to the destination, which receives only the samples written from then on.
fn wait_begun(node: &Node, destination: &Node) -> Vec<i64> {
    let mut times = Vec::new();
    eventually("each series arrives", || {
        write(node, &mut times);
        destination.number("count(last_over_time(sent{from=\"here\"}[5m]))", None) == Some(10.0)
    });
    times
}

fn samples(node: &Node, from: i64) -> Option<f64> {
    let now = now_ms() + 1000;
    let window = now - from + 1;
    node.number(&format!("sum(count_over_time(sent[{window}ms]))"), Some(now as f64 / 1000.0))
}

#[test]
fn samples_get_to_another_store_though_both_die() {
    let mut destination = Node::start(NO_SCRAPES, &[]);
    let mut node = Node::start(&config(&destination, ""), &["--web.enable-lifecycle"]);
    let mut times = wait_begun(&node, &destination);
    let from = times.len();
    for round in 0..3 {
        destination.kill();
        (0..20).for_each(|_| write(&node, &mut times));
        if round > 0 {
            node.kill();
            node.restart();
            (0..20).for_each(|_| write(&node, &mut times));
        }
        destination.restart();
        let expected = (10 * (times.len() - from)) as f64;
        eventually("everything has arrived", || samples(&destination, times[from]) == Some(expected));
    }
    let metrics = node.get("/metrics").1;
    assert!(metrics.contains("prometheus_remote_storage_samples_total{"), "{metrics}");
    node.reconfigure(NO_SCRAPES);
    eventually("its metrics go with it", || {
        !node.get("/metrics").1.contains("prometheus_remote_storage_samples_total{")
    });
}

#[test]
fn a_node_does_not_take_its_own_samples() {
    let mut node = Node::start(NO_SCRAPES, &["--web.enable-lifecycle"]);
    // With this relabelling, each pass through the loop would create a new series.
    let grow = "write_relabel_configs: [{source_labels: [__name__], regex: (.*), target_label: __name__, replacement: '${1}x'}]";
    node.reconfigure(&config(&node, &format!(", {grow}")));
    let mut times = Vec::new();
    eventually("the request is refused", || {
        write(&node, &mut times);
        node.get("/metrics").1.contains("pharos_remote_write_refused_requests_total{code=\"508\"}")
    });
    node.wait_for_log("its configured url points back to this cluster");
    assert_eq!(node.number("count({__name__=~\"sentx+\"})", None), None);
    // Writing to another tenant of the same cluster is allowed.
    node.reconfigure(&config(&node, ", headers: {X-Scope-OrgID: copy}"));
    node.terminate();
}
