//! Exemplars from remote write, read back as Grafana's panels read them.

use crate::harness::{Node, compress, field, now_ms, varint};

/// Encodes a remote write request with one sample of `sold_total`, and exemplars with the given times and trace ids.
fn request(now: i64, exemplars: &[(i64, &str)]) -> Vec<u8> {
    let label = |name: &str, value: &str| {
        let mut label = Vec::new();
        field(&mut label, 0x0a, name.as_bytes());
        field(&mut label, 0x12, value.as_bytes());
        label
    };
    let mut series = Vec::new();
    let mut sample = vec![0x10];
    field(&mut series, 0x0a, &label("__name__", "sold_total"));
    varint(&mut sample, now as u64);
    field(&mut series, 0x12, &sample);
    for (ts, trace) in exemplars {
        let mut exemplar = Vec::new();
        field(&mut exemplar, 0x0a, &label("trace_id", trace));
        exemplar.push(0x18);
        varint(&mut exemplar, *ts as u64);
        field(&mut series, 0x1a, &exemplar);
    }
    let mut request = Vec::new();
    field(&mut request, 0x0a, &series);
    compress(&request)
}

#[test]
fn range_selectors_find_late_and_simultaneous_exemplars_once() {
    let node = Node::start("", &[]);
    let now = now_ms();
    let body = request(now, &[(now, "second"), (now, "third"), (now - 60_000, "first")]);
    let headers = [("content-encoding", "snappy"), ("content-type", "application/x-protobuf")];
    for _ in 0..2 {
        assert_eq!(node.post("/api/v1/write", &headers, &body).0, 204);
    }
    for query in ["sold_total", "rate(sold_total[1m])", "max_over_time(rate(sold_total[1m])[5m:])"] {
        let (_, body) = node.post_form("/api/v1/query_exemplars", &[("query", query)]);
        let response: serde_json::Value = serde_json::from_str(&body).unwrap();
        let exemplars = response["data"][0]["exemplars"].as_array().unwrap_or_else(|| panic!("{query}: {body}"));
        let traces: Vec<_> =
            exemplars.iter().map(|exemplar| exemplar["labels"]["trace_id"].as_str().unwrap()).collect();
        assert_eq!(traces, ["first", "second", "third"], "{query}");
    }
}
