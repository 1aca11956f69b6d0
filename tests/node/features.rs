//! End-to-end tests of the `--enable-feature` options that change what is stored. They cover scraping, the head, data
//! files, a kill and the query results.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use crate::harness::{Node, aligned_past_ms, eventually};

const STEP_MS: i64 = 15_000;
/// The number of samples. They span more than the out-of-order window, so that blocks are sealed.
const SAMPLES: i64 = 400;

/// Serves an OpenMetrics body for every request, and returns the address.
fn expose(body: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            let request = BufReader::new(stream.try_clone().unwrap()).lines();
            let _ = request.map_while(Result::ok).take_while(|line| !line.is_empty()).count();
            let _ = write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Type: application/openmetrics-text; version=1.0.0\r\n\
                 Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
                body.len()
            );
        }
    });
    address
}

/// Returns the exposition of a counter with a start timestamp, and an explicit timestamp on each sample.
fn counter(start_ms: i64) -> String {
    let seconds = |ms: i64| ms as f64 / 1000.0;
    let sample = |i: i64| format!("a_seconds_total {i} {}\n", seconds(start_ms + i * STEP_MS));
    let samples: String = (0..SAMPLES).map(sample).collect();
    let created = format!("a_seconds_created {}\n", seconds(start_ms - 7_000));
    format!("# TYPE a_seconds counter\n# UNIT a_seconds seconds\n{samples}{created}# EOF\n")
}

/// Returns a scrape configuration with a long timeout. The first scrape must succeed, because the `up` sample of a
/// failed one would make the exposed samples permanently too old.
fn scraping(address: &str) -> String {
    format!(
        "global: {{scrape_interval: 10s, scrape_timeout: 10s}}\nscrape_configs:\n  - job_name: j\n    static_configs:\n      \
         - targets: ['{address}']\n"
    )
}

#[test]
fn start_timestamps_types_and_units_are_kept() {
    let start = aligned_past_ms(3);
    let features = "--enable-feature=st-storage,use-start-timestamps,type-and-unit-labels";
    let arguments = ["--storage.checkpoint-interval=1s", "--storage.seal-interval=1m", features];
    let mut node = Node::start(&scraping(&expose(counter(start))), &arguments);
    let time = |i: i64| Some((start + i * STEP_MS) as f64 / 1000.0);
    let began = Some((start - 7_000) as f64 / 1000.0);
    let series = "a_seconds_total{__type__=\"counter\", __unit__=\"seconds\"}";
    let check = |node: &Node| {
        for i in [0, 100, SAMPLES - 1] {
            assert_eq!(node.number(series, time(i)), Some(i as f64));
            assert_eq!(node.number(&format!("start_timestamp({series})"), time(i)), began, "sample {i}");
        }
        assert_eq!(node.number("a_seconds_created", time(SAMPLES - 1)), None);
    };
    eventually("the target is scraped", || node.number(series, time(SAMPLES - 1)).is_some());
    check(&node);
    eventually("blocks are sealed", || node.data_files() >= 20);
    check(&node);
    node.kill();
    node.restart();
    check(&node);
}

#[test]
fn a_zero_sample_is_where_a_counter_began() {
    let start = aligned_past_ms(3);
    let node = Node::start(&scraping(&expose(counter(start))), &["--enable-feature=created-timestamp-zero-ingestion"]);
    let time = |ms: i64| Some(ms as f64 / 1000.0);
    eventually("the target is scraped", || node.number("a_seconds_total", time(start)).is_some());
    assert_eq!(node.number("a_seconds_total", time(start - 1)), Some(0.0));
    assert_eq!(node.number("timestamp(a_seconds_total)", time(start - 1)), time(start - 7_000));
    assert_eq!(node.number("a_seconds_total", time(start - 7_001)), None);
    assert_eq!(node.number("count_over_time(a_seconds_total[1m])", time(start + 1)), Some(2.0));
}
