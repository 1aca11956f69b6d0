//! Tests of the memory guard: a cardinality explosion is refused before it exhausts the memory of any replica.

use std::ops::Range;

use super::Cluster;
use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, WrittenSeries, eventually, now_ms, write_request};

/// A budget for about 5,000 series of the explosion.
const SMALL_HEADS: &str = "--storage.head.max-memory=2MB";
const CAUSE: &str = r#"label "request_id" of metric "http_requests_total""#;

/// Writes one sample for each of the given request IDs, spread over several targets.
fn explode_as(node: &Node, tenant: &str, ids: Range<u32>, ts: i64) -> (u16, String) {
    let values: Vec<_> = ids.map(|id| (format!("i{}", id % 12), format!("{id:032x}"))).collect();
    let labels: Vec<_> = values
        .iter()
        .map(|(instance, id)| {
            [("__name__", "http_requests_total"), ("instance", &**instance), ("job", "api"), ("request_id", &**id)]
        })
        .collect();
    let sample = [(ts, 1.0)];
    let series: Vec<WrittenSeries<'_>> = labels.iter().map(|labels| (&labels[..], &sample[..])).collect();
    let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat();
    node.post("/api/v1/write", &headers, &write_request(&series))
}

/// Writes like [`explode_as`], and retries as a sender does.
fn explode(node: &Node, ids: Range<u32>, ts: i64) -> (u16, String) {
    let mut response = (0, String::new());
    eventually("the write is accepted or refused", || {
        response = explode_as(node, "anonymous", ids.clone(), ts);
        response.0 != 503
    });
    response
}

fn write_one(node: &Node, metric: &str, ts: i64) -> (u16, String) {
    node.write(&[(&[("__name__", metric), ("instance", "a"), ("job", "steady")], &[(ts, 1.0)])])
}

fn metric(node: &Node, series: &str) -> f64 {
    let text = node.get("/metrics").1;
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.map_or(0.0, |value| value.parse().unwrap())
}

fn delete_explosion(node: &Node) {
    let deleted = node.post_form("/api/v1/admin/tsdb/delete_series", &[("match[]", "http_requests_total")]);
    assert_eq!(deleted, (204, String::new()));
}

#[test]
fn an_explosion_stops_below_the_budget_of_the_smallest_replica_and_spares_everything_else() {
    let only_the_last = |at| if at == 2 { vec![SMALL_HEADS.to_owned()] } else { Vec::new() };
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, only_the_last);
    let start = now_ms() - 60_000;
    let large = &cluster.nodes[0];
    assert_eq!(write_one(large, "steady", start).0, 204);
    for node in &cluster.nodes {
        // One head of 8 KiB is 0.4% of the smallest budget.
        eventually("the smallest budget is known", || metric(node, "pharos_memory_head_usage_ratio") > 0.0039);
    }

    // A single request would fill the budget twice. Only the ceilings in its records can stop it.
    let (status, body) = explode(large, 0..12_000, start);
    assert!(status == 400 && body.contains("not enough memory for new series") && body.contains(CAUSE), "{body}");
    let stored = large.number("count(http_requests_total)", None).unwrap();
    assert!((4_000.0..6_000.0).contains(&stored), "{stored}");
    let offender = r#"pharos_memory_offender{label="request_id",metric="http_requests_total",tenant="anonymous"}"#;
    for (round, node) in (1..).zip(&cluster.nodes) {
        eventually("the offender is known", || metric(node, offender) == 1.0);
        assert!(metric(node, "pharos_memory_head_usage_ratio") < 0.9);
        let (status, body) = explode(node, round * 20_000..round * 20_000 + 500, start);
        assert!(status == 400 && body.contains("500 of 500 samples refused"), "{body}");
        assert!(node.data("/api/v1/notifications")[0]["text"].as_str().unwrap().contains(CAUSE));
        // Two of the nodes have no handles for these series, and must not take them for new ones.
        assert_eq!(explode(node, 0..100, start + i64::from(round)), (204, String::new()));
        assert_eq!(write_one(node, "steady", start + i64::from(round)).0, 204);
        assert_eq!(write_one(node, &format!("innocent_{round}"), start).0, 204);
    }
    assert_eq!(explode_as(large, "other", 0..1, start).0, 204, "another tenant may use the same name");

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::relaunch);
    for node in &cluster.nodes {
        cluster.wait_ready(node);
    }
    cluster.wait_at_rest(&cluster.nodes[0], 3);
    for node in &cluster.nodes {
        assert_eq!(node.number("count_over_time(steady[1h])", None), Some(4.0));
        eventually("the replica has the same series", || metric(node, "prometheus_tsdb_head_series") == stored + 5.0);
    }

    delete_explosion(&cluster.nodes[1]);
    for node in &cluster.nodes {
        eventually("the memory is freed", || metric(node, "pharos_memory_head_usage_ratio") < 0.2);
        // A follower may apply the deletion in its last partition after the ratio has fallen.
        eventually("only the other series remain", || metric(node, "prometheus_tsdb_head_series") == 5.0);
        assert_eq!(metric(node, offender), 0.0);
    }
    assert_eq!(explode(&cluster.nodes[0], 90_000..90_100, start), (204, String::new()));
}

#[test]
fn a_node_whose_head_exceeds_its_budget_starts_and_recovers_by_a_deletion() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--cluster.partitions=2", "--web.enable-admin-api"];
    let start = now_ms() - 60_000;
    let mut node = Node::start_in(folder.path(), NO_SCRAPES, &flags);
    assert_eq!((write_one(&node, "steady", start).0, explode(&node, 0..12_000, start).0), (204, 204));
    assert_eq!(node.terminate(), 0);

    let routes = folder.path().join("alertmanager.yml");
    std::fs::write(&routes, "route: {receiver: all}\nreceivers: [{name: all}]\n").unwrap();
    let alertmanager = format!("--alertmanager.config.file={}", routes.display());
    let node = Node::start_in(folder.path(), NO_SCRAPES, &[flags[0], flags[1], SMALL_HEADS, &alertmanager]);
    assert!(metric(&node, "pharos_memory_head_usage_ratio") > 1.5);
    let appended = || metric(&node, "pharos_log_written_bytes_total");
    let before = appended();
    let (status, body) = explode(&node, 20_000..25_000, start);
    assert!(status == 400 && body.contains(CAUSE), "{body}");
    assert!(appended() - before < 5_000.0, "refused series are not written to the WAL");
    let (status, body) = write_one(&node, "innocent", start);
    assert!(status == 400 && body.contains("all new series are refused") && body.contains(CAUSE), "{body}");
    for continuing in ["steady", "up", "ALERTS"] {
        assert_eq!(write_one(&node, continuing, start + 1), (204, String::new()), "{continuing}");
    }
    let naming_the_cause = "/api/v2/alerts?filter=metric%3Dhttp_requests_total&filter=label%3Drequest_id";
    eventually("the built-in alert fires", || node.get(naming_the_cause).1.contains("PharosMemoryShort"));

    delete_explosion(&node);
    assert!(appended() > before);
    eventually("the memory is freed", || metric(&node, "pharos_memory_head_usage_ratio") < 0.2);
    assert_eq!(write_one(&node, "innocent", start).0, 204);
    assert_eq!(node.number("count({job=~'.+'})", None), Some(4.0));
    assert_eq!(node.data("/api/v1/notifications"), serde_json::json!([]));
}

#[test]
fn a_burst_into_one_partition_is_accepted_while_it_fits_the_budget() {
    let node = Node::start(NO_SCRAPES, &["--cluster.partitions=4", SMALL_HEADS]);
    let ids: Vec<_> = (0..3_000).map(|id| format!("{id:032x}")).collect();
    let labels: Vec<_> =
        ids.iter().map(|id| [("__name__", "m"), ("id", &**id), ("instance", "a"), ("job", "j")]).collect();
    let sample = [(now_ms(), 1.0)];
    let series: Vec<WrittenSeries<'_>> = labels.iter().map(|labels| (&labels[..], &sample[..])).collect();
    assert_eq!(node.write(&series), (204, String::new()));
    assert_eq!(node.number("count(m)", None), Some(3_000.0));
    assert!(metric(&node, "pharos_memory_delayed_samples_total") > 0.0, "the burst exceeds the first ceiling");
}
