//! Tests against loopback stores that send every kind of response.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use pharos_config::Config;
use pharos_config::load::parse;
use pharos_fs::Disk;
use pharos_http_client::{ClientContext, EnvironmentProxies};
use pharos_model::clock::SystemClock;
use pharos_model::{LabelSet, MatchOp, Matcher, Sample, TimeRange};
use pharos_test_server::{TestServer, respond};
use pharos_tsdb_block::crc32c;
use prometheus::Registry;
use prost::Message;

use crate::message::*;
use crate::*;

/// A memory budget with an optional limit.
#[derive(Default)]
struct Budget {
    held: AtomicUsize,
    max: Option<usize>,
}

impl Memory for Budget {
    fn grow(&self, bytes: usize) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let held = self.held.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if self.max.is_some_and(|max| held > max) { Err("no memory".into()) } else { Ok(()) }
    }

    fn shrink(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Ordering::Relaxed);
    }
}

fn stores(config: &str) -> Result<Arc<[Store]>, String> {
    let context = ClientContext {
        fs: Arc::new(Disk),
        clock: Arc::new(SystemClock::default()),
        proxies: EnvironmentProxies::default(),
        user_agent: HeaderValue::from_static("Pharos/test"),
        servers: None,
    };
    let config: Config = parse(config).unwrap().unwrap();
    let metrics = Metrics::register(&Registry::new()).unwrap();
    RemoteRead::new(context, metrics).open(&config).map_err(|error| error.to_string())
}

/// Builds a store with `external_labels: {zone: z}`.
fn store(server: &TestServer, options: &str) -> Arc<[Store]> {
    let entry = format!("{{url: '{}', {options}}}", server.url("/read"));
    stores(&format!("global: {{external_labels: {{zone: z}}}}\nremote_read: [{entry}]")).unwrap()
}

const RANGE: TimeRange = TimeRange { start_ms: 1000, end_ms: 5000 };

async fn read(stores: &Arc<[Store]>, memory: &Budget) -> Result<Vec<Series>, String> {
    let query = stores[0].query(&[Matcher::equal("__name__", "up")], RANGE).unwrap();
    stores[0].read(&query, memory).await.map_err(|error| match error {
        ReadError::Aborted(text) => format!("aborted: {text}"),
        other => other.to_string(),
    })
}

fn labels(pairs: &[(&str, &str)]) -> Vec<Label> {
    pairs.iter().map(|(name, value)| Label { name: (*name).into(), value: (*value).into() }).collect()
}

fn up(job: &str, samples: &[(i64, f64)]) -> Series {
    let samples = samples.iter().map(|(ts, value)| Sample { ts: *ts, value: *value }).collect();
    Series { labels: LabelSet::from_pairs([("__name__", "up"), ("job", job)]), samples, ..Series::default() }
}

/// Builds a frame with one single-sample chunk per timestamp. Prometheus' chunk encoding is simple to write for a
/// single sample.
fn frame(job: &str, times: &[i64]) -> Vec<u8> {
    let chunk = |ts: &i64| {
        let mut data = vec![0, 1];
        prost::encoding::encode_varint((ts << 1) as u64, &mut data);
        data.extend((*ts as f64).to_be_bytes());
        Chunk { min_time_ms: *ts, max_time_ms: *ts, r#type: 1, data }
    };
    let labels = labels(&[("__name__", "up"), ("job", job), ("zone", "z")]);
    let series = ChunkedSeries { labels, chunks: times.iter().map(chunk).collect() };
    let message = ChunkedReadResponse { chunked_series: vec![series], query_index: 0 }.encode_to_vec();
    let mut frame = Vec::new();
    prost::encoding::encode_varint(message.len() as u64, &mut frame);
    frame.extend(crc32c(&message).to_be_bytes());
    frame.extend(message);
    frame
}

async fn streaming(body: Vec<u8>) -> TestServer {
    let body = Bytes::from(body);
    let content_type = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
    TestServer::start(move |_| respond(200, content_type, body.clone())).await
}

#[tokio::test]
async fn a_read_request_matches_that_of_prometheus() {
    let requests = Arc::<Mutex<Vec<(HeaderMap, ReadRequest)>>>::default();
    let noting = requests.clone();
    let server = TestServer::start_reading(move |request, body| {
        let message = snap::raw::Decoder::new().decompress_vec(body).unwrap();
        noting.lock().push((request.headers.clone(), ReadRequest::decode(message.as_slice()).unwrap()));
        let series = |job: &str, zone: &str| TimeSeries {
            labels: labels(&[("__name__", "up"), ("job", job), ("zone", zone)]),
            samples: vec![message::Sample { value: 1.0, timestamp: 2000 }],
            histograms: Vec::new(),
        };
        let results = vec![QueryResult { timeseries: vec![series("a", "z"), series("b", "z")] }];
        let message = ReadResponse { results }.encode_to_vec();
        respond(200, "application/x-protobuf", snap::raw::Encoder::new().compress_vec(&message).unwrap())
    })
    .await;
    let stores = store(&server, "headers: {X-Scope-OrgID: me}");
    let memory = Budget::default();
    let series = read(&stores, &memory).await.unwrap();
    assert_eq!(series, [up("a", &[(2000, 1.0)]), up("b", &[(2000, 1.0)])]);
    assert!(memory.held.load(Ordering::Relaxed) < 1000, "what is decoded is not paid for any more");
    let (headers, request) = requests.lock().remove(0);
    for (name, value) in [
        ("accept-encoding", "snappy"),
        ("content-encoding", "snappy"),
        ("content-type", "application/x-protobuf"),
        ("x-prometheus-remote-read-version", "0.1.0"),
        ("x-scope-orgid", "me"),
    ] {
        assert_eq!(headers[name], value, "{name}");
    }
    assert_eq!(request.accepted_response_types, [1, 0]);
    let query = &request.queries[0];
    assert_eq!((query.start_timestamp_ms, query.end_timestamp_ms), (1000, 5000));
    let matchers: Vec<_> = query.matchers.iter().map(|own| (own.r#type, &*own.name, &*own.value)).collect();
    assert_eq!(matchers, [(0, "__name__", "up"), (0, "zone", "z")]);
}

#[tokio::test]
async fn the_configuration_decides_which_selectors_are_sent_to_a_store() {
    let server = streaming(Vec::new()).await;
    let matchers = |stores: &Arc<[Store]>, selector: &[Matcher]| {
        let query = stores[0].query(selector, RANGE)?;
        Some(format!("{query:?}").matches("LabelMatcher {").count())
    };
    let job = Matcher::equal("job", "a");
    let zone = Matcher::equal("zone", "other");
    let not_job = Matcher::new(MatchOp::Regex, "job", "a").unwrap();
    let any = store(&server, "");
    assert_eq!(matchers(&any, std::slice::from_ref(&job)), Some(2));
    assert_eq!(matchers(&any, &[job.clone(), zone]), Some(2), "who names an external label means another value");
    assert_eq!(matchers(&store(&server, "filter_external_labels: false"), std::slice::from_ref(&job)), Some(1));
    let some = store(&server, "required_matchers: {job: a}");
    assert_eq!((matchers(&some, &[job]), matchers(&some, &[not_job])), (Some(2), None));
}

#[tokio::test]
async fn streamed_chunks_are_trimmed_to_the_requested_range() {
    let server = streaming([frame("a", &[500, 1000, 2000]), frame("a", &[5000, 6000]), frame("b", &[3000])].concat());
    let server = server.await;
    let stores = store(&server, "");
    let a = up("a", &[(1000, 1000.0), (2000, 2000.0), (5000, 5000.0)]);
    assert_eq!(read(&stores, &Budget::default()).await.unwrap(), [a, up("b", &[(3000, 3000.0)])]);
    let poor = Budget { max: Some(300), ..Budget::default() };
    assert_eq!(read(&stores, &poor).await.unwrap_err(), "no memory");
}

#[tokio::test]
async fn a_damaged_response_fails_as_a_whole() {
    let first = frame("a", &[1000]);
    let second = frame("b", &[1000]);
    let mut flipped = first.clone();
    *flipped.last_mut().unwrap() ^= 1;
    let length = second[0];
    for (body, options, expected) in [
        (first[..9].to_vec(), "", "remote_read: unexpected EOF".to_owned()),
        (flipped.clone(), "", "remote_read: corrupted frame; checksum mismatch".into()),
        ([first.clone(), second[..9].to_vec()].concat(), "", "aborted: unexpected EOF".into()),
        ([first, flipped].concat(), "", "aborted: corrupted frame; checksum mismatch".into()),
        (
            second,
            "chunked_read_limit: 10",
            format!("remote_read: message size exceeded the limit 10 bytes; got: {length} bytes"),
        ),
    ] {
        let server = streaming(body).await;
        assert_eq!(read(&store(&server, options), &Budget::default()).await.unwrap_err(), expected);
    }
}

#[tokio::test]
async fn a_store_that_hangs_up_is_named() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/read", listener.local_addr().unwrap());
    let hanging_up = tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let stores = stores(&format!("remote_read: [{{url: '{url}'}}]")).unwrap();
    let error = read(&stores, &Budget::default()).await.unwrap_err();
    assert!(error.starts_with(&format!("remote_read: error sending request: Post \"{url}\": ")), "{error}");
    hanging_up.abort();
}

#[tokio::test]
async fn a_rejection_is_reported_as_by_prometheus() {
    let server = TestServer::start(|_| respond(500, "text/plain", "out of order\n")).await;
    let url = server.url("/read");
    let expected =
        format!("remote_read: remote server {url} returned http status 500 Internal Server Error: out of order");
    assert_eq!(read(&store(&server, ""), &Budget::default()).await.unwrap_err(), expected);
    let server = TestServer::start(|_| respond(200, "text/html", "hello")).await;
    let error = read(&store(&server, ""), &Budget::default()).await.unwrap_err();
    assert_eq!(error, "remote_read: unsupported content type: text/html");
}

#[test]
fn a_store_is_configured_once() {
    let entry = "{url: 'http://me:secret@h/read'}";
    let error = stores(&format!("remote_read: [{entry}, {entry}]")).unwrap_err();
    let text = "duplicate remote read configs are not allowed, found duplicate for URL: http://me:xxxxx@h/read";
    assert_eq!(error, text);
}
