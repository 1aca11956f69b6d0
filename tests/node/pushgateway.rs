//! Tests of a node's Pushgateway. Acknowledged pushes are retained, and can be scraped like those of any Pushgateway.

use crate::harness::{NO_SCRAPES, Node, eventually, send};

/// Sends a request to a path below `/pushgateway`, and returns the status and body.
pub fn push(node: &Node, method: &str, path: &str, body: &str) -> (u16, String) {
    let line = format!("{method} /pushgateway{path} HTTP/1.1");
    send(&line, &node.address, &[], body.as_bytes()).expect("an answer")
}

#[test]
fn pushed_metrics_survive_a_crash_and_are_scraped() {
    let flags = ["--web.enable-pushgateway", "--web.enable-admin-api"];
    let mut node = Node::start(NO_SCRAPES, &flags);
    let job = "/metrics/job/backup/instance/db1";
    assert_eq!(push(&node, "PUT", job, "# TYPE bytes gauge\nbytes 42\nruns 1\n"), (200, String::new()));
    assert_eq!(push(&node, "POST", job, "runs 2\n"), (200, String::new()));
    let (status, text) = push(&node, "POST", job, "runs x\n");
    assert_eq!((status, text.lines().count()), (400, 1), "{text}");
    node.kill();
    node.restart();
    let (status, text) = node.get("/pushgateway/metrics");
    let bytes = "# TYPE bytes gauge\nbytes{instance=\"db1\",job=\"backup\"} 42\n";
    assert!(status == 200 && text.starts_with(bytes), "{text}");

    let scraped = format!(
        "global: {{scrape_interval: 1s, scrape_timeout: 1s}}\nscrape_configs:\n- job_name: pushgateway\n  honor_labels: true\n  \
         metrics_path: /pushgateway/metrics\n  static_configs: [{{targets: ['{}']}}]\n",
        node.address
    );
    let scraper = Node::start(&scraped, &[]);
    eventually("it is scraped with its labels", || {
        scraper.number("runs{job=\"backup\",instance=\"db1\"}", None) == Some(2.0)
    });

    let groups = node.data("/pushgateway/api/v1/metrics");
    assert_eq!(groups[0]["labels"]["instance"], "db1");
    assert_eq!(groups[0]["runs"]["metrics"][0]["value"], "2");
    assert_eq!(push(&node, "DELETE", job, ""), (202, String::new()));
    assert_eq!(node.get("/pushgateway/metrics"), (200, String::new()));
    push(&node, "PUT", "/metrics/job/a", "x 1\n");
    assert_eq!(push(&node, "PUT", "/api/v1/admin/wipe", ""), (202, String::new()));
    assert_eq!(node.get("/pushgateway/metrics"), (200, String::new()));
}

#[test]
fn it_has_to_be_switched_on() {
    let node = Node::start(NO_SCRAPES, &[]);
    let off = "the Pushgateway needs to be enabled with --web.enable-pushgateway\n";
    assert_eq!(push(&node, "PUT", "/metrics/job/a", "x 1\n"), (404, off.into()));
    assert_eq!(node.get("/pushgateway/metrics"), (404, off.into()));
}
