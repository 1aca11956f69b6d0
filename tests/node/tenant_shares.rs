//! Tests that a tenant gets its share of a node, and no more.

use crate::harness::{NO_SCRAPES, Node, eventually, now_ms, send};

#[test]
fn samples_of_a_failed_request_count_against_the_rate_but_cause_no_429() {
    let node = Node::start(NO_SCRAPES, &["--web.enable-admin-api"]);
    let put = "PUT /api/v1/config/documents/limits.yml?expected=0 HTTP/1.1";
    let limits = b"default: {ingestion_rate: 0.0001, ingestion_burst_size: 2}";
    assert_eq!(send(put, &node.address, &[], limits).unwrap().0, 200);
    eventually("the node applies the limits", || node.get("/api/v1/user_limits").1.contains("0.0001"));

    // A node that has seen no current sample doubts its clock. It stores the old samples and asks for a retry.
    let (past, future) = (now_ms() - 1_200_000, now_ms() + 3_600_000);
    let samples = [past - 2, past - 1, past, future].map(|ts| (ts, 1.0));
    let (status, body) = node.write(&[(&[("__name__", "partly")], &samples)]);
    assert!(status == 503 && body.contains("too far in the future"), "{status} {body}");
    assert_eq!(node.number("count_over_time(partly[1h])", None), Some(3.0));

    let (status, body) = node.write(&[(&[("__name__", "refused")], &[(now_ms(), 1.0)])]);
    assert!(status == 503 && body.contains("a burst of 2, of which 3 are used"), "{status} {body}");
}
