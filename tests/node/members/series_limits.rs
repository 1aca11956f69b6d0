//! Tests of the cluster-wide series limits in `limits.yml`, and of the usage that they are compared with.

use std::ops::Range;

use serde_json::Value;

use super::Cluster;
use crate::harness::{Node, WRITE_HEADERS, eventually, eventually_some, now_ms, send, write_request};
use crate::mimir::set_limits;

const LIMITS: &str = "tenants:
  skewed: {max_global_series_per_user: 200}
  burst: {max_global_series_per_user: 300}
  wide: {max_global_series_per_metric: 20}
  late: {out_of_order_time_window: 2d}
  strict: {out_of_order_time_window: 0s}
";

/// Writes one sample to each of these series, which are spread over `targets` targets.
pub(super) fn write(
    node: &Node,
    tenant: &str,
    metric: &str,
    series: Range<u32>,
    targets: u32,
    ts: i64,
) -> (u16, String) {
    let values: Vec<_> = series.map(|at| ((at % targets).to_string(), at.to_string())).collect();
    let labels: Vec<_> = values
        .iter()
        .map(|(target, n)| [("__name__", metric), ("instance", &**target), ("job", "j"), ("n", &**n)])
        .collect();
    let samples = [(ts, 1.0)];
    let series: Vec<_> = labels.iter().map(|labels| (&labels[..], &samples[..])).collect();
    node.post("/api/v1/write", &[&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat(), &write_request(&series))
}

fn stats(node: &Node, tenant: &str) -> Value {
    eventually_some("all leaders report their series", || {
        let (status, body) = send("GET /api/v1/user_stats HTTP/1.1", &node.address, &[("x-scope-orgid", tenant)], b"")?;
        (status == 200).then(|| serde_json::from_str(&body).unwrap())
    })
}

#[track_caller]
fn assert_refused((status, body): (u16, String), expected: &str) {
    assert!(status == 400 && body.contains(expected), "{status} {body}");
}

#[test]
fn series_limits_hold_across_nodes_and_partitions_and_spare_existing_series() {
    let mut cluster = Cluster::of(3);
    set_limits(&cluster.nodes, LIMITS);
    let nodes = &cluster.nodes;
    let ts = now_ms();
    let stored = (204, String::new());

    // All series of one target are in one partition.
    assert_eq!(write(&nodes[0], "skewed", "m", 0..150, 1, ts), stored);
    let expected = "max_global_series_per_user of limits.yml: it allows 200 series, and the tenant has 180 (70 of 250";
    assert_refused(write(&nodes[1], "skewed", "m", 0..250, 1, ts + 1), expected);
    assert_eq!(write(&nodes[2], "skewed", "m", 0..180, 1, ts + 2), stored);
    // The metric that grows has left a tenth of the limit to the others.
    assert_refused(write(&nodes[1], "skewed", "rest", 0..25, 25, ts), "and the tenant has 200 (5 of 25");
    assert!(nodes[1].get("/metrics").1.contains("\npharos_storage_series_limit_refusals_total 75\n"));
    let usage = stats(&nodes[2], "skewed");
    assert!(usage["numSeries"] == 200 && usage["APIIngestionRate"].as_f64() > Some(0.0), "{usage}");

    let expected =
        "max_global_series_per_metric of limits.yml: it allows 20 series, and metric \"big\" has 20 (10 of 30";
    assert_refused(write(&nodes[0], "wide", "big", 0..30, 30, ts), expected);
    assert_eq!(write(&nodes[1], "wide", "small", 0..19, 19, ts), stored);
    let tenants = nodes[0].data("/api/v1/status/tenants");
    let wide = tenants.as_array().unwrap().iter().find(|row| row["tenant"] == "wide").unwrap();
    assert!(wide["series"] == 39 && wide["largestMetric"] == "big" && wide["seriesPerMetricLimit"] == 20, "{wide}");

    std::thread::scope(|scope| {
        for (node, metric) in nodes.iter().zip(["a", "b", "c"]) {
            scope.spawn(move || assert_refused(write(node, "burst", metric, 0..600, 50, ts), "it allows 300 series"));
        }
    });
    let series = stats(&nodes[0], "burst")["numSeries"].as_u64().unwrap();
    assert!((270..=500).contains(&series), "each other node adds at most its share: {series}");

    for (tenant, minutes, status) in [("late", 1500, 204), ("usual", 1500, 400), ("usual", 1, 204), ("strict", 1, 400)]
    {
        assert_eq!([ts, ts - minutes * 60_000].map(|ts| write(&nodes[0], tenant, "m", 0..1, 1, ts).0), [204, status]);
    }

    cluster.nodes[0].kill();
    let survivor = &cluster.nodes[1];
    eventually("existing series take samples", || write(survivor, "skewed", "m", 0..180, 1, ts + 3) == stored);
    assert_refused(write(survivor, "skewed", "other", 0..1, 1, ts), "the tenant has 200");
    let deletion = "/api/v1/admin/tsdb/delete_series?match%5B%5D=m";
    eventually("the series are deleted", || survivor.post(deletion, &[("x-scope-orgid", "skewed")], b"").0 == 204);
    assert_eq!(write(survivor, "skewed", "other", 0..1, 1, ts), stored);
}
