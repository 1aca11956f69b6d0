//! Tests that a tenant gets its share of a node, and no more.

use std::io::Write as _;
use std::net::TcpStream;

use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, eventually, now_ms, send, write_request};

#[test]
fn samples_of_a_failed_request_count_against_the_rate_but_cause_no_429() {
    let node = Node::start(NO_SCRAPES, &["--web.enable-admin-api"]);
    let put = "PUT /api/v1/config/documents/limits.yml?expected=0 HTTP/1.1";
    let limits = b"default: {ingestion_rate: 0.0001, ingestion_burst_size: 2}";
    assert_eq!(send(put, &node.address, &[], limits).unwrap().0, 200);
    eventually("the node applies the limits", || node.get("/api/v1/user_limits").1.contains("0.0001"));

    // A node that has seen no current sample doubts its clock. It stores the old samples and asks for a retry.
    let past = now_ms() - 1_200_000;
    let future = now_ms() + 3_600_000;
    let samples = [past - 2, past - 1, past, future].map(|ts| (ts, 1.0));
    let (status, body) = node.write(&[(&[("__name__", "partly")], &samples)]);
    assert!(status == 503 && body.contains("too far in the future"), "{status} {body}");
    assert_eq!(node.number("count_over_time(partly[1h])", None), Some(3.0));

    let (status, body) = node.write(&[(&[("__name__", "refused")], &[(now_ms(), 1.0)])]);
    assert!(status == 503 && body.contains("a burst of 2, of which 3 are used"), "{status} {body}");
}

#[test]
fn stalled_uploads_of_one_tenant_block_neither_its_other_writes_nor_those_of_another() {
    let node = Node::start(NO_SCRAPES, &[]);
    let head = "POST /api/v1/write HTTP/1.1\r\nhost: localhost\r\nx-scope-orgid: noisy\r\ncontent-length: 1\r\n\r\n";
    let stalled = [(); 256].map(|()| {
        let mut stream = TcpStream::connect(&node.address).unwrap();
        stream.write_all(head.as_bytes()).unwrap();
        stream
    });
    eventually("all permits are taken", || node.get("/metrics").1.contains("write_in_flight_requests 256\n"));
    let body = write_request(&[(&[("__name__", "a")], &[(now_ms(), 1.0)])]);
    let write =
        |tenant| node.post("/api/v1/write", &[&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat(), &body).0;
    assert_eq!(write("quiet"), 204);
    eventually("the stalled uploads give up their permits", || write("noisy") == 204);
    drop(stalled);
}
