//! Tests that a real Pushgateway and a node give equal responses and equal metrics for the same random requests.

use std::process::Command;

use pharos_test_skip::first_installed;

use super::Peer;
use crate::harness::{NO_SCRAPES, Node, eventually, free_port, send};
use crate::pushgateway::push;

const REQUESTS: usize = 600;

/// A random number generator that gives the same sequence in each run.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn of<'a>(&mut self, list: &[&'a str]) -> &'a str {
        list[self.below(list.len())]
    }
}

fn request(numbers: &mut Numbers) -> (&'static str, String, String) {
    let groups =
        ["/job/a", "/job/b", "/job/a/instance/x", "/job/a/zone/1/instance/y", "/job@base64/YS9i", "/job/b/odd"];
    let lines = [
        "m 1\n",
        "m{a=\"1\"} 2\nm{a=\"2\"} 2.5\n",
        "# TYPE m gauge\nm 3\n",
        "# HELP c it counts\n# TYPE c counter\nc 1e9\n",
        "# TYPE c counter\nc{a=\"b\\\"\\\\\\n\"} NaN\n",
        "# TYPE s summary\ns{quantile=\"0.5\"} 1\ns_sum 2\ns_count 3\n",
        "# TYPE h histogram\nh_bucket{le=\"1\"} 1\nh_bucket{le=\"+Inf\"} 2\nh_sum 2\nh_count 2\n",
        "s_count 1\n",
        "h_bucket 1\n",
        "m 1 1000\n",
        "m x\n",
        "i{instance=\"own\",job=\"own\"} 1\n",
        "",
    ];
    let body = (0..=numbers.below(2)).map(|_| numbers.of(&lines)).collect::<String>();
    (numbers.of(&["PUT", "POST", "POST", "PUT", "DELETE"]), format!("/metrics{}", numbers.of(&groups)), body)
}

/// Returns the pushed samples, without the gateway's own metrics. Push times are reduced to whether they are set.
fn pushed(text: &str) -> Vec<String> {
    let samples = text.lines().filter(|line| !line.starts_with('#') && line.contains("job=\""));
    let samples = samples.map(|line| match line.split_once("} ") {
        Some((series, value)) if line.starts_with("push_") => format!("{series}}} {}", value != "0"),
        _ => line.to_owned(),
    });
    samples.collect()
}

#[test]
fn the_pushgateway_and_we_keep_the_same() {
    let Some(program) = first_installed(&["pushgateway", "prometheus-pushgateway"]) else { return };
    let port = free_port();
    let peer = Peer::start(Command::new(program).arg(format!("--web.listen-address=127.0.0.1:{port}")), port);
    let node = Node::start(NO_SCRAPES, &["--web.enable-pushgateway"]);
    eventually("the Pushgateway is ready", || peer.get("/-/ready").is_some_and(|(status, _)| status == 200));
    let mut numbers = Numbers(1);
    let mut taken = 0;
    for at in 0..REQUESTS {
        let (method, path, body) = request(&mut numbers);
        let theirs = send(&format!("{method} {path} HTTP/1.1"), &peer.address, &[], body.as_bytes()).unwrap();
        let ours = push(&node, method, &path, &body);
        assert_eq!(ours.0, theirs.0, "request {at}: {method} {path} {body:?}: {} {}", ours.1, theirs.1);
        taken += usize::from(ours.0 == 200);
        let metrics = |text: String| pushed(&text);
        // The real Pushgateway deletes asynchronously, after it has responded.
        let expected = metrics(node.get("/pushgateway/metrics").1);
        eventually("both have the same", || {
            peer.get("/metrics").map(|(_, text)| metrics(text)) == Some(expected.clone())
        });
    }
    assert!(taken > REQUESTS / 4, "{taken} pushes were taken");
}
