//! Benchmarks OTLP ingestion, from the protobuf body to the sample batch, including the handling of the store's result.
//!
//! It measures the steady state, in which every series is found by the bytes of its labels. A request has 2,000 points
//! of one resource, with five attributes each. The points are counters, or histograms with 15 buckets. Throughput is
//! counted in samples.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use criterion::{Criterion, Throughput};
use pharos_append::{AppendError, AppendOutcome, SampleBatch, SeriesHandle, Sink};
use pharos_config::server::OtlpConfig;
use pharos_ingest::otlp::{Admission, ExportHeaders, Settings};
use pharos_ingest::receive::{MetadataStore, Metrics, Receiver, ReceiverConfig};
use pharos_model::TenantId;
use pharos_model::clock::ManualClock;
use tokio::runtime::Builder;

const POINTS: u64 = 2_000;
const BUCKETS: u64 = 15;
const NOW_MS: i64 = 1_700_000_000_000;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let mut group = criterion.benchmark_group("otlp");
    // A histogram point yields one sample per bucket, plus the sum and the count.
    for (name, request, samples) in
        [("counters", counters(), POINTS), ("histograms", histograms(), POINTS * (BUCKETS + 2))]
    {
        group.throughput(Throughput::Elements(samples));
        let runtime = Builder::new_current_thread().build().expect("a runtime without drivers");
        let receiver = receiver();
        let tenant = TenantId::anonymous();
        let settings = Arc::new(Settings::new(OtlpConfig::default(), Duration::from_secs(300)));
        let write = || {
            let headers = ExportHeaders { content_type: Some("application/x-protobuf"), content_encoding: None };
            let admission = Admission::in_turn(&receiver, &tenant, headers, Arc::clone(&settings));
            let admission = runtime.block_on(admission).expect("one request at a time");
            runtime.block_on(admission.write(request.clone())).expect("a request that we encoded")
        };
        assert_eq!(write().samples as u64, samples);
        group.bench_function(name, |bencher| bencher.iter(|| black_box(write())));
    }
    group.finish();
    criterion.final_summary();
}

fn receiver() -> Arc<Receiver> {
    let metrics = Metrics::register(&prometheus::Registry::new()).expect("a registry of its own");
    let clock = Arc::new(ManualClock::at(NOW_MS));
    let metadata = Arc::new(MetadataStore::new(100));
    Receiver::new(ReceiverConfig::new(1), Arc::new(NullSink), metadata, clock, metrics)
}

/// A sink that accepts and discards every sample.
#[derive(Debug)]
struct NullSink;

#[async_trait]
impl Sink for NullSink {
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        let handles = (0..batch.fresh.len() as u64).map(|at| Some(SeriesHandle(at))).collect();
        Ok(AppendOutcome { handles, ..AppendOutcome::default() })
    }
}

fn counters() -> Bytes {
    let points = (0..POINTS).map(|at| {
        let mut point = times();
        attributes(&mut point, 7, at);
        fixed(&mut point, 6, at);
        point
    });
    request(7, "http.server.requests", points)
}

fn histograms() -> Bytes {
    let points = (0..POINTS).map(|at| {
        let mut point = times();
        attributes(&mut point, 9, at);
        fixed(&mut point, 4, BUCKETS);
        fixed(&mut point, 5, 1.5f64.to_bits());
        field(&mut point, 6, &[1u64; BUCKETS as usize].map(u64::to_le_bytes).concat());
        let bounds: Vec<u8> = (1..BUCKETS).flat_map(|at| (at as f64 * 0.25).to_le_bytes()).collect();
        field(&mut point, 7, &bounds);
        point
    });
    request(9, "http.server.duration", points)
}

fn times() -> Vec<u8> {
    let mut point = Vec::new();
    fixed(&mut point, 2, (NOW_MS as u64 - 60_000) * 1_000_000);
    fixed(&mut point, 3, NOW_MS as u64 * 1_000_000);
    point
}

fn request(kind: u32, name: &str, points: impl Iterator<Item = Vec<u8>>) -> Bytes {
    let (mut data, mut metric, mut scope, mut resource, mut request) = Default::default();
    points.for_each(|point| field(&mut data, 1, &point));
    // These bytes set cumulative temporality and, for sums, the monotonic flag.
    data.extend(if kind == 7 { &[0x10, 2, 0x18, 1][..] } else { &[0x10, 2] });
    field(&mut metric, 1, name.as_bytes());
    field(&mut metric, kind, &data);
    field(&mut scope, 2, &metric);
    let mut attributes = Vec::new();
    attribute(&mut attributes, 1, "service.name", "shop");
    attribute(&mut attributes, 1, "service.instance.id", "shop-7f9c4-x2x1p");
    field(&mut resource, 1, &attributes);
    field(&mut resource, 2, &scope);
    field(&mut request, 1, &resource);
    request.into()
}

fn attributes(out: &mut Vec<u8>, number: u32, point: u64) {
    attribute(out, number, "http.request.method", "GET");
    attribute(out, number, "http.response.status_code", "200");
    attribute(out, number, "http.route", &format!("/api/v1/orders/{point}"));
    attribute(out, number, "network.protocol.version", "1.1");
    attribute(out, number, "url.scheme", "https");
}

fn attribute(out: &mut Vec<u8>, number: u32, key: &str, value: &str) {
    let mut text = Vec::new();
    let mut pair = Vec::new();
    field(&mut text, 1, value.as_bytes());
    field(&mut pair, 1, key.as_bytes());
    field(&mut pair, 2, &text);
    field(out, number, &pair);
}

fn field(out: &mut Vec<u8>, number: u32, bytes: &[u8]) {
    out.push((number << 3 | 2) as u8);
    let mut length = bytes.len();
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(bytes);
}

fn fixed(out: &mut Vec<u8>, number: u32, bits: u64) {
    out.push((number << 3 | 1) as u8);
    out.extend(bits.to_le_bytes());
}
