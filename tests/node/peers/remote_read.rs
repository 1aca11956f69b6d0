//! Tests of remote read with a real Prometheus. Both give the same response to the same request, and Prometheus can
//! read from a node.

use std::process::Command;

use pharos_test_skip::installed;
use serde_json::Value;

use super::{Peer, prometheus};
use crate::harness::{
    NO_SCRAPES, Node, WRITE_HEADERS, compress, eventually, exchange, field, free_port, now_ms, send, varint,
    write_request,
};

/// Encodes a `ReadRequest` for all series whose name matches a pattern.
fn read_request(pattern: &str, start: i64, end: i64, response_type: u8) -> Vec<u8> {
    let mut matcher = vec![0x08, 2];
    field(&mut matcher, 0x12, b"__name__");
    field(&mut matcher, 0x1a, pattern.as_bytes());
    let mut query = Vec::new();
    for (tag, time) in [(0x08, start), (0x10, end)] {
        query.push(tag);
        varint(&mut query, time as u64);
    }
    field(&mut query, 0x1a, &matcher);
    let mut request = Vec::new();
    field(&mut request, 0x0a, &query);
    request.extend([0x10, response_type]);
    compress(&request)
}

fn read(address: &str, request: &[u8]) -> (String, Vec<u8>) {
    let headers = [("content-encoding", "snappy"), ("content-type", "application/x-protobuf")];
    exchange("POST /api/v1/read HTTP/1.1", address, &headers, request).expect("an answer")
}

fn receiving_prometheus(folder: &std::path::Path, config: &str) -> Peer {
    let port = free_port();
    std::fs::write(folder.join("config.yml"), config).unwrap();
    Peer::start(
        Command::new("prometheus")
            .arg(format!("--config.file={}", folder.join("config.yml").display()))
            .arg(format!("--storage.tsdb.path={}", folder.join("data").display()))
            .arg("--web.enable-remote-write-receiver")
            .arg(format!("--web.listen-address=127.0.0.1:{port}")),
        port,
    )
}

#[test]
fn remote_read_responses_equal_those_of_prometheus_byte_by_byte() {
    if !installed("prometheus") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let config = "global: {external_labels: {zone: z, replica: r}}\n";
    let peer = receiving_prometheus(folder.path(), config);
    let node = Node::start(config, &[]);
    eventually("Prometheus is ready", || peer.get("/-/ready").is_some_and(|(status, _)| status == 200));
    // Use few samples that do not cross a block boundary, so that Prometheus stores each series in one chunk.
    let start = now_ms() / 7_200_000 * 7_200_000 - 7_200_000;
    let stale = f64::from_bits(0x7ff0_0000_0000_0002);
    let values = [0.0, 1.0, 1.0, 2.5, 0.1, -3.75, 1e9, f64::INFINITY, 12.5, 12.25, stale];
    let samples = |shift: i64| -> Vec<_> {
        let at = |i: usize| start + i as i64 * 15_000 + [0, 1, shift, 0, 9_000][i % 5];
        values.iter().enumerate().map(|(i, value)| (at(i), *value)).collect()
    };
    let a = samples(0);
    let b = samples(8_190);
    let c = samples(-2);
    let request = write_request(&[
        (&[("__name__", "a"), ("zone", "own")], &a),
        (&[("__name__", "b"), ("job", "x")], &b),
        (&[("__name__", "b"), ("job", "y")], &c),
        // Use two samples. For a single one, the installed release writes one more insignificant byte than Prometheus
        // 3.16 and Pharos.
        (&[("__name__", "c")], &[(start, 7.0), (start + 15_000, 8.0)]),
    ]);
    for address in [&peer.address, &node.address] {
        let (status, text) = send("POST /api/v1/write HTTP/1.1", address, &WRITE_HEADERS, &request).unwrap();
        assert_eq!(status, 204, "{text}");
    }
    for response_type in [0, 1] {
        for (pattern, range) in [(".*", (0, start + 3_600_000)), ("b", (start, start + 60_000)), ("none", (0, start))] {
            // Prometheus returns whole chunks, while Pharos trims them to the range.
            let range = if response_type == 1 { (0, start + 3_600_000) } else { range };
            let request = read_request(pattern, range.0, range.1, response_type);
            let (head, theirs) = read(&peer.address, &request);
            let (our_head, ours) = read(&node.address, &request);
            for header in ["content-type: ", "content-encoding: "] {
                let value = |head: &str| head.lines().find_map(|line| line.strip_prefix(header).map(str::to_owned));
                assert_eq!(value(&our_head), value(&head), "{header}");
            }
            let plain = |body: Vec<u8>| match response_type {
                0 => snap::raw::Decoder::new().decompress_vec(&body).unwrap(),
                _ => body,
            };
            assert_eq!(plain(ours), plain(theirs), "{pattern} {range:?} as type {response_type}");
        }
    }
    for bad in [&b"no snappy"[..], &compress(&[0x0a, 200]), &compress(&[0x10, 9])] {
        let theirs = read(&peer.address, bad).0;
        let ours = read(&node.address, bad).0;
        assert!(theirs.starts_with("http/1.1 400") && ours.starts_with("http/1.1 400"), "{theirs} {ours}");
    }
}

#[test]
fn prometheus_queries_a_node_through_remote_read() {
    if !installed("prometheus") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(NO_SCRAPES, &[]);
    let now = now_ms();
    let samples: Vec<_> = (0..200).map(|i| (now - (200 - i) * 1000, i as f64)).collect();
    assert_eq!(node.write(&[(&[("__name__", "there"), ("job", "a")], &samples)]).0, 204);
    let remote = format!("remote_read: [{{url: 'http://{}/api/v1/read', read_recent: true}}]\n", node.address);
    let peer = prometheus(folder.path(), &remote);
    let query = |expr: &str| -> Option<Value> {
        let (_, body) = peer.get(&format!("/api/v1/query?query={expr}&time={}", now as f64 / 1000.0))?;
        let mut response: Value = serde_json::from_str(&body).ok()?;
        Some(response["data"]["result"].take())
    };
    eventually("it answers", || query("there").is_some_and(|result| result[0]["value"][1] == "199"));
    // The window bounds lie between samples, because their inclusiveness changed in Prometheus 3.
    for expr in ["count_over_time(there[60s500ms])", "sum_over_time(there[150s500ms])", "max_over_time(there[9s500ms])"]
    {
        let ours = node.query(expr, Some(now as f64 / 1000.0));
        assert_eq!(query(expr).unwrap(), ours, "{expr}");
    }
}

/// Returns the writes for both stores: local samples from 50 s on, remote samples up to 60 s, and one series that only
/// each store has.
fn samples_of_both(start: i64) -> [Vec<u8>; 2] {
    let count = |numbers: std::ops::Range<i64>| numbers.map(|i| (start + i * 1000, i as f64)).collect::<Vec<_>>();
    let own = count(50..100);
    let far = count(0..60);
    let own =
        write_request(&[(&[("__name__", "both"), ("job", "a")], &own), (&[("__name__", "own"), ("job", "a")], &own)]);
    let far = write_request(&[
        (&[("__name__", "both"), ("job", "a"), ("zone", "z")], &far),
        (&[("__name__", "far"), ("job", "b"), ("zone", "z")], &far),
        (&[("__name__", "far"), ("job", "b"), ("zone", "y")], &far),
    ]);
    [own, far]
}

#[test]
fn prometheus_and_we_read_another_store_alike() {
    if !installed("prometheus") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let there = Node::start(NO_SCRAPES, &[]);
    let url = there.url("/api/v1/read");
    let write = |address: &str, request: &[u8]| {
        let (status, text) = send("POST /api/v1/write HTTP/1.1", address, &WRITE_HEADERS, request).unwrap();
        assert_eq!(status, 204, "{text}");
    };
    // Start on a whole second, so that no window begins at a sample or a subquery step, which Prometheus 2 would
    // include.
    let start = now_ms() / 1000 * 1000 - 300_000;
    let [own, far] = samples_of_both(start);
    write(&there.address, &far);
    for options in ["read_recent: true", "filter_external_labels: false", "required_matchers: {job: b}"] {
        let config = format!("global: {{external_labels: {{zone: z}}}}\nremote_read: [{{url: '{url}', {options}}}]\n");
        let folder = folder.path().join(options.split(':').next().unwrap());
        std::fs::create_dir_all(&folder).unwrap();
        let peer = receiving_prometheus(&folder, &config);
        let node = Node::start(&config, &[]);
        eventually("Prometheus is ready", || peer.get("/-/ready").is_some_and(|(status, _)| status == 200));
        write(&peer.address, &own);
        write(&node.address, &own);
        let from = start as f64 / 1000.0 + 0.5;
        let until = start as f64 / 1000.0 + 99.5;
        for expr in [
            "{job=~\".+\"}",
            "both",
            "far",
            "far{job=\"b\"}",
            "far{zone=\"y\"}",
            "far{zone=~\"y|z\"}",
            "count_over_time(both[80s])",
            "rate(both[40s]) + on (job) own",
            "both offset 30s",
            "sum by (zone) (far{job=\"b\"}) / ignoring (zone) group_left () sum(own)",
            "max_over_time((both + 1)[60s:7s])",
        ] {
            let query = form_urlencoded::byte_serialize(expr.as_bytes()).collect::<String>();
            let path = format!("/api/v1/query_range?query={query}&start={from}&end={until}&step=9");
            let theirs = peer.get(&path).unwrap();
            let ours = node.get(&path);
            let value = |body: &str| serde_json::from_str::<Value>(body).unwrap()["data"].take();
            assert_eq!((ours.0, value(&ours.1)), (theirs.0, value(&theirs.1)), "{options}: {expr}");
        }
    }
}
