//! Tests responses of the kinds that real exporters produce, against the samples or error messages that Prometheus
//! yields for them.

use http::header::CONTENT_TYPE;
use pharos_model::MetricType;
use pharos_test_server::respond;

use super::*;

/// Returns what one scrape stores, with one series and its value per line.
async fn stored(body: &'static [u8], keys: &str) -> Vec<String> {
    let server = TestServer::start(move |_| metrics(body)).await;
    let world = World::scraping(&server, keys).await;
    world.sink.wait_for("scraped", |sink| !sink.exposed_series().is_empty()).await;
    let with_value = |series: String| format!("{series} {}", world.sink.samples(&series)[0].value);
    world.sink.exposed_series().into_iter().map(with_value).collect()
}

#[tokio::test]
async fn unusual_responses_are_parsed() {
    for (body, expected) in [
        (
            &b"probe_ok{site=\"a\"} 1\nprobe_seconds 0.25"[..],
            vec![
                r#"{__name__="probe_ok", instance="x", job="j", site="a"} 1"#,
                r#"{__name__="probe_seconds", instance="x", job="j"} 0.25"#,
            ],
        ),
        (
            b"{\"jvm.threads.count\",\"pool.name\"=\"http 1\"} 12\n",
            vec![r#"{__name__="jvm.threads.count", instance="x", job="j", "pool.name"="http 1"} 12"#],
        ),
        (b"# only a comment ends so\r\na 1\n", vec![r#"{__name__="a", instance="x", job="j"} 1"#]),
        (
            b"# TYPE h histogram\nh_bucket{le=\"1\"} 1\nh_bucket{le=\"1e+06\"} 2\n# TYPE q summary\nq{quantile=\"1\"} 3\n\
              # TYPE g gauge\ng{le=\"1\"} 4\n",
            vec![
                r#"{__name__="g", instance="x", job="j", le="1"} 4"#,
                r#"{__name__="h_bucket", instance="x", job="j", le="1.0"} 1"#,
                r#"{__name__="h_bucket", instance="x", job="j", le="1e+06"} 2"#,
                r#"{__name__="q", instance="x", job="j", quantile="1.0"} 3"#,
            ],
        ),
    ] {
        assert_eq!(stored(body, "").await, expected, "{}", String::from_utf8_lossy(body));
    }
}

#[tokio::test]
async fn unparsable_responses_are_rejected_with_the_cause() {
    for (body, error) in [
        (
            &b"\xef\xbb\xbf# TYPE queue_length gauge\nqueue_length 3\n"[..],
            r#"expected a valid start token, got "\xef" ("INVALID") while parsing: "\xef""#,
        ),
        (
            b"net_baudrate_byte / second{instance=\"0\"} 1.25e+08\n",
            r#"strconv.ParseFloat: parsing "/": invalid syntax while parsing: "net_baudrate_byte /""#,
        ),
        (b"interface_up{comment=\"B\xfcro\"} 1\n", r#"invalid UTF-8 label value: "\"B\xfcro\"""#),
        (
            b"room_celsius{place=\"attic\"} 25.88\r\n",
            r#"strconv.ParseFloat: parsing "25.88\r": invalid syntax while parsing: "room_celsius{place=\"attic\"} 25.88\r""#,
        ),
    ] {
        let server = TestServer::start(move |_| metrics(body)).await;
        let world = World::scraping(&server, "").await;
        assert_eq!(world.error().await, error);
        assert!(world.sink.exposed_series().is_empty(), "{error}");
    }
}

#[tokio::test]
async fn a_type_may_be_repeated_before_each_device() {
    let body = "# TYPE port_bits summary\nport_bits_in{device=\"r1\",port=\"eth0\",} 11\n\
                # TYPE port_bits summary\nport_bits_in{device=\"r1\",port=\"eth1\",} 1477\n";
    let (server, _) = serving(body).await;
    let world = World::scraping(&server, "").await;
    world.sink.wait_for("up", |sink| sink.last(UP) == Some(1.0)).await;
    assert_eq!(world.sink.exposed_series().len(), 2);
    assert_eq!(world.target().metadata_of("port_bits").unwrap().metric_type, MetricType::Summary);
}

#[tokio::test]
async fn a_response_without_a_content_type_needs_a_fallback() {
    let server = TestServer::start(|_| {
        let mut response = respond(200, "text/plain", "level 4\n");
        response.headers_mut().remove(CONTENT_TYPE);
        response
    })
    .await;
    assert_eq!(
        World::scraping(&server, "").await.error().await,
        "non-compliant scrape target sending blank Content-Type and no fallback_scrape_protocol specified for target"
    );
    let world = World::scraping(&server, "fallback_scrape_protocol: PrometheusText0.0.4").await;
    world.sink.wait_for("up", |sink| sink.last(&series("level")) == Some(4.0)).await;
}

#[tokio::test]
async fn labels_of_a_push_gateway_stay_where_they_are_honoured() {
    let body = b"backup_done{job=\"nightly\",instance=\"\",zone=\"b\"} 1\n";
    let zone = "relabel_configs: [{target_label: zone, replacement: a}]";
    assert_eq!(
        stored(body, &format!("honor_labels: true, {zone}")).await,
        [r#"{__name__="backup_done", job="nightly", zone="b"} 1"#]
    );
    assert_eq!(
        stored(body, zone).await,
        [r#"{__name__="backup_done", exported_job="nightly", exported_zone="b", instance="x", job="j", zone="a"} 1"#]
    );
}

/// Backup jobs and similar exporters expose the time of their last run as the timestamp, which may be too old for the
/// store.
#[tokio::test]
async fn a_line_of_yesterday_is_left_out_alone() {
    let now = Clock::now_ms(&SystemClock::default());
    let day = 86_400_000;
    let body = format!("backup_size 5 {}\nnode_load1 0.5\nclock_ahead 6 {}\n", now - day, now + day);
    let (server, _) = serving(&body).await;
    let sink = Arc::new(Recorder::default());
    sink.kept.lock().refuse.push(("backup_size", RejectReason::TooOld));
    let world = World::within(Setting { sink, ..Setting::default() });
    world.discover(&[("j", &server.address.to_string())]);
    world.apply(&[job("j", "")]).await;
    world.sink.wait_for("up", |sink| sink.last(UP) == Some(1.0)).await;
    let count = |name: &str| world.sink.count(&series(name));
    assert_eq!((count("backup_size"), count("clock_ahead")), (0, 0));
    assert_eq!(world.sink.last(&series("node_load1")), Some(0.5));
    assert_eq!(world.sink.last(&series("scrape_samples_scraped")), Some(3.0));
}

/// A discovered label that is not part of the target's series may change at any time.
#[tokio::test]
async fn a_changed_meta_label_is_seen_and_relabelled_by() {
    let (server, _) = serving("a 1\n").await;
    let world = World::new();
    let discover = |task: &str| {
        let labels = [("instance", "x"), ("__meta_task", task)].map(|(name, value)| (name.into(), value.into()));
        let group = TargetGroup {
            targets: vec![server.address.to_string()],
            labels: BTreeMap::from(labels),
            ..TargetGroup::default()
        };
        world.targets.send_replace(Arc::new([("j".to_owned(), vec![Arc::new(group)])].into()));
    };
    discover("db");
    let keys = "relabel_configs: [{source_labels: [__meta_task], regex: web, target_label: job, replacement: w}]";
    world.apply(&[job("j", keys)]).await;
    let is_task = |task: &'static str| {
        move |pools: &status::Pools| {
            let mut active = pools.values().flat_map(|pool| &pool.active);
            active.any(|status| status.target.discovered.get("__meta_task") == Some(task))
        }
    };
    world.wait_for_status(is_task("db")).await;
    discover("cache");
    world.wait_for_status(is_task("cache")).await;
    discover("web");
    let relabelled = r#"{__name__="a", instance="x", job="w"}"#;
    world.sink.wait_for("relabelled", |sink| sink.last(relabelled) == Some(1.0)).await;
}
