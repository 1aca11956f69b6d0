//! Tests of samples that arrive after their block was sealed, and of requests that span a long time.

use crate::harness::{NO_SCRAPES, Node, eventually, now_ms};
use crate::remote_write;

pub const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

pub fn window(window: &str) -> String {
    format!("storage: {{tsdb: {{out_of_order_time_window: {window}}}}}\n")
}

/// Returns the start of the minute that is `age_ms` ago.
pub fn minute_ago(age_ms: i64) -> i64 {
    (now_ms() - age_ms) / MINUTE_MS * MINUTE_MS
}

/// Writes samples of value 1 to a series of one instance. All such series are in the same partition.
fn write(node: &Node, site: &str, times: impl Iterator<Item = i64>) -> (u16, String) {
    let samples: Vec<_> = times.map(|ts| (ts, 1.0)).collect();
    node.write(&[(&[("__name__", "m"), ("instance", "i"), ("job", "j"), ("site", site)], &samples)])
}

fn every_minute(start_ms: i64, count: i64) -> impl Iterator<Item = i64> {
    (0..count).map(move |at| start_ms + at * MINUTE_MS)
}

fn count(node: &Node, site: &str) -> Option<f64> {
    node.number(&format!("sum(count_over_time(m{{site=~'{site}'}}[2d]))"), None)
}

pub fn metric(node: &Node, name: &str) -> f64 {
    let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    node.get("/metrics").1.lines().find_map(value).unwrap()
}

#[test]
fn a_wider_window_admits_samples_of_sealed_blocks_and_they_are_forwarded() {
    let destination = Node::start(&window("1d"), &[]);
    let forwarding = remote_write::config(&destination, "");
    let mut node =
        Node::start(&(forwarding.clone() + &window("1h")), &["--storage.seal-interval=2m", "--web.enable-lifecycle"]);
    let start_ms = minute_ago(5 * HOUR_MS);
    assert_eq!(write(&node, "a", every_minute(start_ms, 300)).0, 204);
    eventually("blocks are sealed", || node.data_files() >= 5);
    eventually("the partition is being forwarded", || {
        assert_eq!(write(&node, "now", [now_ms()].into_iter()).0, 204);
        count(&destination, "now").is_some()
    });

    let (status, body) = write(&node, "b", every_minute(start_ms, 1));
    assert!(status == 400 && body.contains("too old sample") && body.contains("out_of_order_time_window"), "{body}");
    node.reconfigure(&(forwarding + &window("1d")));
    for _ in 0..2 {
        assert_eq!(write(&node, "b", every_minute(start_ms, 300)), (204, String::new()));
        assert_eq!(count(&node, "b"), Some(300.0));
    }
    assert!(metric(&node, "pharos_storage_late_samples_total") > 0.0);
    eventually("the late samples are forwarded", || count(&destination, "b") == Some(300.0));
    node.kill();
    node.restart();
    assert_eq!((count(&node, "a"), count(&node, "b")), (Some(300.0), Some(300.0)));
}

#[test]
fn a_wide_window_does_not_delay_sealing() {
    let node = Node::start(&window("30d"), &["--storage.seal-interval=2m"]);
    let start_ms = minute_ago(80 * MINUTE_MS);
    assert_eq!(write(&node, "ended", every_minute(start_ms, 2)).0, 204);
    assert_eq!(write(&node, "a", every_minute(start_ms, 80)).0, 204);
    eventually("the ended series leaves the head", || metric(&node, "prometheus_tsdb_head_series") == 1.0);
    assert!(node.data_files() > 0);
    assert_eq!(count(&node, ".+"), Some(82.0));
}

#[test]
fn a_request_is_not_judged_against_itself() {
    let node = Node::start(&window("1h"), &[]);
    let start_ms = minute_ago(24 * HOUR_MS);
    let samples: Vec<_> = (0..24 * 240).map(|at| (start_ms + at * 15_000, 1.0)).collect();
    let sites: Vec<_> = (0..20).map(|site| site.to_string()).collect();
    let labels: Vec<_> = sites
        .iter()
        .map(|site| [("__name__", "m"), ("instance", "i"), ("job", "j"), ("site", site.as_str())])
        .collect();
    let series: Vec<_> = labels.iter().map(|labels| (&labels[..], &samples[..])).collect();
    assert_eq!(node.write(&series), (204, String::new()));
    assert_eq!(count(&node, ".+"), Some(115_200.0));

    // The next request is judged against the first: only its sample of the last hour is accepted.
    let (status, body) = write(&node, "next", [start_ms, start_ms + 24 * HOUR_MS].into_iter());
    assert_eq!((status, count(&node, "next")), (400, Some(1.0)), "{body}");
}

#[test]
fn the_status_shows_the_window_in_effect() {
    let node = Node::start(NO_SCRAPES, &["--web.enable-lifecycle"]);
    let shown = || node.data("/api/v1/status/config")["yaml"].as_str().unwrap().to_owned();
    assert!(shown().contains("outofordertimewindow: 86400000\n    out_of_order_time_window: 1d\n"), "{}", shown());
    node.reconfigure(&window("0s"));
    assert!(shown().contains("outofordertimewindow: 0\n"), "{}", shown());
}
