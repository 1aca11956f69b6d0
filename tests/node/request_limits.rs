//! Tests that requests which are small on the wire and huge in memory are refused, and of other guards of the HTTP
//! server.

use std::io::Write as _;

use serde_json::{Value, json};

use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, binary, compress, exchange, field, now_ms, send};

const JSON: (&str, &str) = ("content-type", "application/json");
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");
const PROTOBUF: (&str, &str) = ("content-type", "application/x-protobuf");
const OVER_BUDGET: &str = "the regular expressions would take more than 67108864 bytes";

/// Starts a node with all optional routes. The directory holds its `alertmanager.yml`.
fn start(arguments: &[&str]) -> (Node, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("alertmanager.yml");
    std::fs::write(&file, "route: {receiver: all}\nreceivers: [{name: all}]\n").unwrap();
    let config = format!("--alertmanager.config.file={}", file.display());
    let always = [config.as_str(), "--web.enable-pushgateway", "--web.enable-admin-api"];
    (Node::start(NO_SCRAPES, &[&always[..], arguments].concat()), folder)
}

#[track_caller]
fn check((status, body): (u16, String), expected: u16, text: &str) {
    assert!(status == expected && body.contains(text), "{status}: {body:.300}");
}

/// Wraps a protobuf message in fields with the given tags, from the outermost to the innermost.
fn nested(tags: &[u8], inner: Vec<u8>) -> Vec<u8> {
    tags.iter().rev().fold(inner, |inner, tag| {
        let mut out = Vec::new();
        field(&mut out, *tag, &inner);
        out
    })
}

fn empty_fields(tag: u8, count: usize) -> Vec<u8> {
    [tag, 0].repeat(count)
}

fn encoded(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn silence(pattern: &str, matchers: usize) -> Vec<u8> {
    let matcher = |at| json!({"name": format!("l{at}"), "value": pattern, "isRegex": true});
    let silence = json!({
        "matchers": (0..matchers).map(matcher).collect::<Vec<_>>(), "startsAt": "2026-01-01T00:00:00Z",
        "endsAt": "2099-01-01T00:00:00Z", "createdBy": "ann", "comment": "\u{1b}[2J"
    });
    silence.to_string().into_bytes()
}

#[test]
fn entries_are_counted_while_a_body_is_decoded() {
    let (node, _folder) = start(&[]);
    let v2 = [WRITE_HEADERS[0], ("content-type", "application/x-protobuf;proto=io.prometheus.write.v2.Request")];
    let write = |headers: &[(&str, &str)], message: Vec<u8>| node.post("/api/v1/write", headers, &compress(&message));
    check(write(&WRITE_HEADERS, nested(&[0x0a], empty_fields(0x12, 1_000_001))), 413, "1000000 samples");
    check(write(&WRITE_HEADERS, nested(&[0x0a], empty_fields(0x22, 100_001))), 413, "100000 histograms");
    check(write(&WRITE_HEADERS, nested(&[0x0a, 0x22, 0x62], vec![0; 4_000_001])), 413, "4000000 counts");
    check(write(&v2, nested(&[0x2a], empty_fields(0x22, 100_001))), 413, "100000 exemplars");

    let export = |message: Vec<u8>| {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&message).unwrap();
        node.post("/otlp/v1/metrics", &[PROTOBUF, ("content-encoding", "gzip")], &gzip.finish().unwrap())
    };
    check(export(nested(&[0x0a, 0x0a], empty_fields(0x0a, 70_000))), 413, "65536 attributes");
    let points = |name: &str, kind: u8, point: Vec<u8>| {
        nested(&[0x0a, 0x12, 0x12], [nested(&[0x0a], name.into()), nested(&[kind, 0x0a], point)].concat())
    };
    check(export(points("gauge", 0x2a, empty_fields(0x3a, 70_000))), 413, "65536 attributes");
    check(export(points(&"n".repeat(10_000), 0x5a, empty_fields(0x32, 10_000))), 413, "after expanding its labels");

    let read = |message: Vec<u8>| node.post("/api/v1/read", &[PROTOBUF], &compress(&message));
    check(read(empty_fields(0x0a, 1_001)), 413, "1000 queries");
    check(read(nested(&[0x0a], empty_fields(0x1a, 100_001))), 413, "100000 matchers");

    let alerts = |body: String| node.post("/api/v2/alerts", &[JSON], body.as_bytes());
    check(alerts(format!("[{}{{}}]", "{},".repeat(100_000))), 413, "100000 alerts");
    check(alerts(format!(r#"[{{"x": [{}0]}}]"#, "0,".repeat(1_000_000))), 413, "1000000 JSON values");
    check(node.post("/api/v1/query", &[FORM], "&a".repeat(100_001).as_bytes()), 400, "100000 parameters");

    let series: String = (0..100_000).map(|i| format!("m{{i=\"{i}\"}} 1\n")).collect();
    check(node.post("/pushgateway/metrics/job/a", &[], series.as_bytes()), 400, "more than 1048576 bytes");
    let line = format!("POST /api/v1/import HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n", 65 << 20);
    let mut stream = std::net::TcpStream::connect(&node.address).unwrap();
    stream.write_all(line.as_bytes()).unwrap();
    let mut status = [0; 12];
    std::io::Read::read_exact(&mut stream, &mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 413");
}

#[test]
fn a_request_within_the_fixed_limits_is_refused_if_it_does_not_fit_a_small_node() {
    let (node, _folder) = start(&["--memory.limit=128MB"]);
    let samples = compress(&nested(&[0x0a], empty_fields(0x12, 500_000)));
    check(node.post("/api/v1/write", &WRITE_HEADERS, &samples), 413, "raise --memory.limit");
    let alerts = format!("[{}{{}}]", "{},".repeat(99_000));
    check(node.post("/api/v2/alerts", &[JSON], alerts.as_bytes()), 413, "raise --memory.limit");

    // This request exceeds the share of the bodies, and borrows the rest.
    let now_ms = now_ms();
    let samples: Vec<_> = (now_ms - 60_000..now_ms).map(|ts| (ts, 1.0)).collect();
    assert_eq!(node.write(&[(&[("__name__", "m")], &samples)]).0, 204);
    check(node.get("/metrics"), 200, "pharos_query_memory_lent_bytes 0\n");
}

#[test]
fn every_route_has_one_budget_for_its_patterns() {
    let (node, _folder) = start(&[]);
    let selector = r"m{a=~`\pL{1000}`}";
    for path in ["query", "explain", "query_exemplars", "format_query", "parse_query"] {
        check(node.post_form(&format!("/api/v1/{path}"), &[("query", selector)]), 400, OVER_BUDGET);
    }
    let replace = r"label_replace(m, `a`, ``, `b`, `\pL{1000}`)";
    check(node.post_form("/api/v1/query", &[("query", replace)]), 400, OVER_BUDGET);
    let matcher = r#"a=~"\\pL{1000}""#;
    let query = encoded(&[
        ("match[]", selector),
        ("match_target", selector),
        ("filter", matcher),
        ("receiver_matchers", matcher),
    ]);
    for path in ["/api/v1/series", "/api/v1/labels", "/api/v1/rules", "/api/v1/targets/metadata", "/federate"] {
        check(node.get(&format!("{path}?{query}")), 400, OVER_BUDGET);
    }
    for path in ["alerts", "alerts/groups", "silences", "receivers"] {
        check(node.get(&format!("/api/v2/{path}?{query}")), 400, OVER_BUDGET);
    }
    check(node.post_form("/api/v1/admin/tsdb/delete_series", &[("match[]", selector)]), 400, OVER_BUDGET);
    let matcher = [vec![0x08, 2], nested(&[0x1a], br"\pL{1000}".to_vec())].concat();
    check(node.post("/api/v1/read", &[PROTOBUF], &compress(&nested(&[0x0a, 0x1a], matcher))), 400, OVER_BUDGET);

    // These selectors fit one by one, and are matched without being compiled.
    let product = format!("m{{a=~`[a-p][a-p]{}`}}", "x".repeat(20_000));
    assert_eq!(node.post_form("/api/v1/series", &[("match[]", product.as_str())]).0, 200);
    check(node.post_form("/api/v1/series", &[("match[]", product.as_str()); 20]), 400, OVER_BUDGET);

    check(node.post("/api/v2/silences", &[JSON], &silence(r"\pL{100}", 10)), 400, "(limit: 16777216 bytes)");
    assert_eq!(node.post("/api/v2/silences", &[JSON], &silence("db-[0-9]+", 1)).0, 200);
    let alert = json!([{"Labels": {"alertname": "A", "l0": "db-1"}}]).to_string();
    assert_eq!(node.post("/api/v2/alerts", &[JSON], alert.as_bytes()).0, 200);
    check(node.get(&format!("/api/v2/alerts?{}", encoded(&[("filter", "l0=~db.*")]))), 200, "suppressed");
    assert_eq!(node.get(&format!("/api/v2/alerts?{}", encoded(&[("filter", "l0=~web.*")]))).1.trim(), "[]");
}

#[test]
fn alerts_beyond_the_total_size_are_not_acknowledged() {
    let (node, _folder) = start(&["--alerts.max-total-size=150KB"]);
    let post = |name: &str, bytes: usize| {
        let alerts = json!([{"labels": {"alertname": name}, "annotations": {"note": "x".repeat(bytes)}}]);
        node.post("/api/v2/alerts", &[JSON], alerts.to_string().as_bytes())
    };
    check(post("A", 300_000), 400, "(limit: 262144 bytes)");
    assert_eq!((post("A", 100_000).0, post("A", 100_000).0), (200, 200));
    check(post("B", 100_000), 503, "--alerts.max-total-size");
}

#[test]
fn a_foreign_page_cannot_change_state() {
    let (node, _folder) = start(&[]);
    let foreign = ("origin", "http://other.example");
    assert_eq!(node.post("/pushgateway/metrics/job/a", &[foreign], b"m 1\n").0, 403);
    assert_eq!(node.get("/pushgateway/metrics"), (200, String::new()));
    assert_eq!(node.post("/api/v1/query", &[foreign, FORM], b"query=1").0, 200);
    let own = format!("http://{}", node.address);
    assert_eq!(node.post("/pushgateway/metrics/job/a", &[("origin", own.as_str())], b"m 1\n").0, 200);
    check(node.get("/metrics"), 200, "pharos_http_cross_origin_refused_total 1\n");
}

#[test]
fn a_url_of_half_a_megabyte_is_served() {
    let node = Node::start(NO_SCRAPES, &[]);
    assert_eq!(node.write(&[(&[("__name__", "m"), ("pod", "pod-39999")], &[(now_ms(), 7.0)])]).0, 204);
    let selectors: Vec<_> = (0..4)
        .map(|part| (part * 10_000..(part + 1) * 10_000).map(|pod| format!("pod-{pod}")).collect::<Vec<_>>())
        .map(|pods| format!("m{{pod=~\"{}\"}}", pods.join("|")))
        .collect();
    let path = format!("/api/v1/query?{}", encoded(&[("query", &selectors.join(" or "))]));
    assert!(path.len() > 460_000);
    for version in ["HTTP/1.1", "HTTP/1.0"] {
        let (head, body) = exchange(&format!("GET {path} {version}"), &node.address, &[], b"").unwrap();
        assert!(head.starts_with(&format!("{} 200", version.to_lowercase())), "{head}");
        let response: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(response["data"]["result"][0]["value"][1], "7");
    }
    // The line is broken at a fixed length, which may fall anywhere in the last parameter or just behind it.
    for padding in 64_955..64_985 {
        let line = format!("GET /api/v1/query?x={}&query=3>bool%202 HTTP/1.1", "x".repeat(padding));
        check(send(&line, &node.address, &[], b"").unwrap(), 200, r#","1"]"#);
    }
}

#[test]
fn commands_print_no_terminal_escapes() {
    let (node, _folder) = start(&[]);
    assert_eq!(node.write(&[(&[("__name__", "m\u{1b}[2J"), ("job", "a")], &[(now_ms(), 1.0)])]).0, 204);
    assert_eq!(node.post("/api/v2/silences", &[JSON], &silence("a", 1)).0, 200);
    let (url, flag) = (node.url(""), format!("--alertmanager.url={}", node.url("")));
    let query = ["query", "instant", url.as_str(), "{job='a'}"];
    let silences = ["silence", "query", flag.as_str()];
    for (arguments, escaped) in [(&query[..], r#"{__name__="m\x1b[2J", job="a"}"#), (&silences[..], r"\u001b[2J")] {
        let output = binary().args(arguments).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains(escaped) && !printed.contains('\u{1b}'), "{output:?}");
    }
}

#[test]
fn a_redirect_keeps_a_query_of_any_length() {
    let node = Node::start(NO_SCRAPES, &[]);
    let query = format!("x={}&query=up", "y".repeat(70_000));
    for (from, to) in [("/graph", "/query"), ("//api/v1/query", "/api/v1/query")] {
        assert!(node.redirect(&format!("{from}?{query}")) == format!("{to}?{query}"), "{from}");
    }
}
