//! Tests discovery against real files, loopback servers and a mock DNS server. The tests wait for state changes, not
//! for fixed durations.

mod credentials;
pub(crate) mod mock_service;
pub(crate) mod promtool;
mod services;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ::http::HeaderValue;
use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::rdata::{A, AAAA, CNAME, MX, SRV};
use hickory_resolver::proto::rr::{Name, RData, Record};
use pharos_config::discovery::HttpSdConfig;
use pharos_config::load::parse;
use pharos_fs::Disk;
use pharos_http_client::EnvironmentProxies;
use pharos_model::clock::SystemClock;
use pharos_test_server::{TestServer, respond};
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::net::UdpSocket;

use super::discoverer::Poll as _;
use super::dns::DnsDiscovery;
use super::http::HttpDiscovery;
use super::mechanism::KEYS;
use super::*;

pub(crate) fn options() -> (DiscoveryOptions, Registry) {
    let registry = Registry::new();
    let options = DiscoveryOptions {
        context: ClientContext {
            fs: Arc::new(Disk),
            clock: Arc::new(SystemClock::default()),
            proxies: EnvironmentProxies::default(),
            user_agent: HeaderValue::from_static("Pharos/test"),
            servers: None,
        },
        resolver: None,
        service_account: ServiceAccount::default(),
        clouds: Clouds::default(),
        metrics: DiscoveryMetrics::new(&registry).unwrap(),
    };
    (options, registry)
}

pub(crate) fn job(yaml: &str) -> Arc<ScrapeConfig> {
    Arc::new(parse(yaml).unwrap_or_else(|e| panic!("{yaml}: {e}")).unwrap())
}

/// Waits until the addresses and labels of a job's targets, one target per line, equal `expected`.
pub(crate) async fn await_targets(targets: &mut watch::Receiver<Arc<TargetSets>>, job: &str, expected: &str) {
    let show = |sets: &Arc<TargetSets>| {
        let groups = sets.get(job).into_iter().flatten();
        groups
            .flat_map(|group| group.label_sets().collect::<Vec<_>>())
            .map(|l| l.to_string())
            .collect::<Vec<_>>()
            .join("\n")
    };
    let waited = targets.wait_for(|sets| show(sets) == expected);
    let found = tokio::time::timeout(Duration::from_secs(60), waited).await.map(|found| found.is_ok());
    assert_eq!(found, Ok(true), "expected\n{expected}\nbut there is\n{}", show(&targets.latest()));
}

pub(crate) fn sample(registry: &Registry, line: &str) -> bool {
    prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap().lines().any(|l| l == line)
}

/// Waits for two more failed refreshes, so that the second one is known to have started after this call.
pub(crate) async fn await_failures(registry: &Registry, mechanism: &str, job: &str) {
    let series = format!("prometheus_sd_refresh_failures_total{{config=\"{job}\",mechanism=\"{mechanism}\"}} ");
    await_increase(registry, &series, 2).await;
}

/// Waits for three more refreshes. The second one starts after this call and has reported before the third one.
pub(crate) async fn await_refreshes(registry: &Registry, mechanism: &str, job: &str) {
    let series = format!("prometheus_sd_refresh_duration_seconds_count{{mechanism=\"{mechanism}\",config=\"{job}\"}} ");
    await_increase(registry, &series, 3).await;
}

async fn await_increase(registry: &Registry, series: &str, by: u64) {
    let count = || {
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        text.lines().find_map(|line| line.strip_prefix(series)?.parse::<u64>().ok()).unwrap_or(0)
    };
    let before = count();
    while count() < before + by {
        tokio::task::yield_now().await;
    }
}

#[test]
fn every_mechanism_that_can_be_configured_is_run() {
    let mut keys: Vec<&str> = KEYS.iter().copied().chain(["static_configs"]).collect();
    keys.sort_unstable();
    assert_eq!(keys, DiscoveryConfigs::KEYS);
}

#[tokio::test]
async fn static_targets_are_there_once_applied() {
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    let a = job("{job_name: a, static_configs: [{targets: ['h:1', 'h:2'], labels: {x: '1'}}, {targets: ['h:3']}]}");
    let b = job("{job_name: b, static_configs: [{targets: ['h:4']}]}");
    discovery.apply(&[a.clone(), b]).await;
    let mut targets = discovery.targets();
    await_targets(
        &mut targets,
        "a",
        "{__address__=\"h:1\", x=\"1\"}\n{__address__=\"h:2\", x=\"1\"}\n{__address__=\"h:3\"}",
    )
    .await;
    assert!(sample(&registry, "prometheus_sd_discovered_targets{config=\"a\",name=\"scrape\"} 3"));
    discovery.apply(&[a]).await;
    assert_eq!(targets.latest().keys().collect::<Vec<_>>(), ["a"]);
    assert!(!sample(&registry, "prometheus_sd_discovered_targets{config=\"b\",name=\"scrape\"} 1"));
}

#[tokio::test]
async fn alertmanagers_are_found_beside_targets_to_scrape() {
    let (options, registry) = options();
    let metrics = options.metrics.of_alertmanagers();
    let scraped = Discovery::start(options.clone());
    let notified = Discovery::start(DiscoveryOptions { metrics, ..options });
    let a = job("{job_name: a, static_configs: [{targets: ['h:1']}]}");
    let b = job("{job_name: b, static_configs: [{targets: ['h:2', 'h:3']}]}");
    scraped.apply(&[a]).await;
    notified.look_for(vec![("config-0".to_owned(), b.discovery.clone())]).await;
    await_targets(&mut notified.targets(), "config-0", "{__address__=\"h:2\"}\n{__address__=\"h:3\"}").await;
    for line in ["config=\"a\",name=\"scrape\"} 1", "config=\"config-0\",name=\"notify\"} 2"] {
        assert!(sample(&registry, &format!("prometheus_sd_discovered_targets{{{line}")), "{line}");
    }
    assert!(sample(&registry, "prometheus_sd_updates_total{name=\"notify\"} 1"));
}

/// Writes a file as editors and operators do: creates a new file and renames it into place.
fn write(path: &Path, text: &str) {
    let temporary = path.with_extension("tmp");
    std::fs::write(&temporary, text).unwrap();
    std::fs::rename(temporary, path).unwrap();
}

#[tokio::test]
async fn files_are_watched_and_bad_ones_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    write(&at("a.yml"), "- targets: ['h:1']\n  labels: {x: '1'}\n");
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    let pattern = dir.path().display();
    discovery
        .apply(&[job(&format!(
            "{{job_name: f, file_sd_configs: [{{files: ['{pattern}/*.yml', '{pattern}/*.json']}}]}}"
        ))])
        .await;
    let mut targets = discovery.targets();
    let yml = at("a.yml").display().to_string();
    let json = at("b.json").display().to_string();
    let first = format!("{{__address__=\"h:1\", __meta_filepath=\"{yml}\", x=\"1\"}}");
    await_targets(&mut targets, "f", &first).await;

    write(&at("b.json"), r#"[{"targets": ["h:2"]}]"#);
    let second = format!("{{__address__=\"h:2\", __meta_filepath=\"{json}\"}}");
    await_targets(&mut targets, "f", &format!("{first}\n{second}")).await;

    // The invalid file keeps its group. Once the valid change to the other file is visible, the invalid file has been
    // read too.
    write(&at("a.yml"), "- target: ['h:3']\n");
    write(&at("b.json"), r#"[{"targets": ["h:4"]}]"#);
    let third = format!("{{__address__=\"h:4\", __meta_filepath=\"{json}\"}}");
    await_targets(&mut targets, "f", &format!("{first}\n{third}")).await;
    let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    assert!(text.contains("\nprometheus_sd_file_read_errors_total "), "{text}");
    assert!(!sample(&registry, "prometheus_sd_file_read_errors_total 0"));

    std::fs::remove_file(at("a.yml")).unwrap();
    await_targets(&mut targets, "f", &third).await;
}

#[tokio::test]
async fn labels_that_only_discovery_sees_are_news_and_empty_files_have_no_targets() {
    let dir = tempfile::tempdir().unwrap();
    let a = dir.path().join("a.yml");
    let b = dir.path().join("b.json");
    write(&a, "- targets: ['h:1']\n  labels: {__meta_task: db, rack: 7}\n");
    write(&b, r#"[{"targets": ["h:2"]}]"#);
    let discovery = Discovery::start(options().0);
    let files = format!("'{}', '{}'", a.display(), b.display());
    discovery.apply(&[job(&format!("{{job_name: f, file_sd_configs: [{{files: [{files}]}}]}}"))]).await;
    let mut targets = discovery.targets();
    let of_a = |task: &str| {
        let path = a.display();
        format!("{{__address__=\"h:1\", __meta_filepath=\"{path}\", __meta_task=\"{task}\", rack=\"7\"}}")
    };
    let of_b = format!("{{__address__=\"h:2\", __meta_filepath=\"{}\"}}", b.display());
    await_targets(&mut targets, "f", &format!("{}\n{of_b}", of_a("db"))).await;
    write(&a, "- targets: ['h:1']\n  labels: {__meta_task: web, rack: 7}\n");
    await_targets(&mut targets, "f", &format!("{}\n{of_b}", of_a("web"))).await;
    write(&b, "[]");
    await_targets(&mut targets, "f", &of_a("web")).await;
    std::fs::remove_file(&a).unwrap();
    await_targets(&mut targets, "f", "").await;
}

#[tokio::test]
async fn targets_are_fetched_from_an_http_server() {
    let body = r#"[{"targets": ["h:1", "h:2"], "labels": {"x": "1"}}]"#;
    let server = TestServer::start(move |_| respond(200, "application/json; charset=utf-8", body)).await;
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    let url = server.url("/targets");
    // The refresh interval is also the request timeout.
    let config =
        format!("{{job_name: h, http_sd_configs: [{{url: '{url}', refresh_interval: 1m500ms, bearer_token: t}}]}}");
    discovery.apply(&[job(&config)]).await;
    let mut targets = discovery.targets();
    let expected = format!(
        "{{__address__=\"h:1\", __meta_url=\"{url}\", x=\"1\"}}\n{{__address__=\"h:2\", __meta_url=\"{url}\", x=\"1\"}}"
    );
    await_targets(&mut targets, "h", &expected).await;
    assert_eq!(server.last_header("accept"), "application/json");
    assert_eq!(server.last_header("x-prometheus-refresh-interval-seconds"), "60.5");
    assert_eq!(server.last_header("authorization"), "Bearer t");
    for line in [
        "prometheus_sd_refresh_failures_total{config=\"h\",mechanism=\"http\"} 0",
        "prometheus_sd_discovered_targets{config=\"h\",name=\"scrape\"} 2",
    ] {
        assert!(sample(&registry, line), "{line}");
    }
    let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    for start in [
        "prometheus_sd_refresh_duration_seconds_count{mechanism=\"http\",config=\"h\"} ",
        "prometheus_sd_refresh_duration_histogram_seconds_count{mechanism=\"http\"} ",
        "prometheus_sd_last_update_timestamp_seconds{config=\"h\",name=\"scrape\"} ",
    ] {
        assert!(text.lines().any(|line| line.starts_with(start)), "{start} in {text}");
    }
}

#[tokio::test]
async fn failures_of_a_http_server_change_nothing() {
    let fails = Arc::new(AtomicBool::new(false));
    let failing = fails.clone();
    let server = TestServer::start(move |_| match failing.load(Ordering::SeqCst) {
        false => respond(200, "application/json", r#"[{"targets": ["h:1"]}]"#),
        true => respond(500, "application/json", "[]"),
    })
    .await;
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    let url = server.url("/targets");
    let config = format!("{{job_name: h, http_sd_configs: [{{url: '{url}', refresh_interval: 20ms}}]}}");
    discovery.apply(&[job(&config)]).await;
    let mut targets = discovery.targets();
    let expected = format!("{{__address__=\"h:1\", __meta_url=\"{url}\"}}");
    await_targets(&mut targets, "h", &expected).await;
    fails.store(true, Ordering::SeqCst);
    await_failures(&registry, "http", "h").await;
    assert!(!sample(&registry, "prometheus_sd_http_failures_total 0"));
    await_targets(&mut targets, "h", &expected).await;
}

#[tokio::test]
async fn responses_that_are_not_target_lists_are_rejected() {
    for (content_type, body, problem) in [
        ("text/plain", "[]", "unsupported content type \"text/plain\""),
        ("application/json", "{}", "line 1, column 1: invalid type: map, expected a sequence"),
        (
            "application/json",
            r#"[{"targets": [1]}]"#,
            "line 1, column 15: invalid type: integer `1`, expected a string",
        ),
        ("application/json", r#"[{"hosts": []}]"#, "line 1, column 9: json: unknown field \"hosts\""),
    ] {
        let server = TestServer::start(move |_| respond(200, content_type, body)).await;
        let config: HttpSdConfig = parse(&format!("{{url: '{}'}}", server.url("/"))).unwrap().unwrap();
        let error = HttpDiscovery::new(config, &options().0).unwrap().refresh().await.unwrap_err();
        assert_eq!(error.to_string().lines().next(), Some(problem));
    }
}

/// Starts a DNS server on loopback that responds according to the queried name. It returns a server failure while
/// `broken` is set.
async fn dns_server(broken: Arc<AtomicBool>) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
            let request = Message::from_vec(&buffer[..length]).unwrap();
            let mut response = Message::response(request.metadata.id, request.metadata.op_code);
            response.add_queries(request.queries.clone());
            let query = request.queries[0].clone();
            let name = query.name().to_utf8();
            let target = |text: &str| Name::from_str(text).unwrap();
            let records = match name.as_str() {
                _ if broken.load(Ordering::SeqCst) => {
                    response.metadata.response_code = ResponseCode::ServFail;
                    Vec::new()
                }
                "srv.test." => vec![
                    RData::SRV(SRV::new(0, 0, 9100, target("b.test."))),
                    RData::SRV(SRV::new(0, 0, 9101, target("a.test."))),
                ],
                "a.test." => vec![RData::CNAME(CNAME(target("c.test."))), RData::A(A(Ipv4Addr::new(10, 0, 0, 1)))],
                "aaaa.test." => vec![RData::AAAA(AAAA(Ipv6Addr::LOCALHOST))],
                "mx.test." => vec![RData::MX(MX::new(10, target("mail.test.")))],
                _ => {
                    response.metadata.response_code = ResponseCode::NXDomain;
                    Vec::new()
                }
            };
            response.add_answers(records.into_iter().map(|data| match data {
                RData::A(_) if name == "a.test." => Record::from_rdata(target("c.test."), 60, data),
                data => Record::from_rdata(query.name().clone(), 60, data),
            }));
            socket.send_to(&response.to_vec().unwrap(), peer).await.unwrap();
        }
    });
    address
}

fn resolver(server: SocketAddr) -> TokioResolver {
    let mut connection = ConnectionConfig::udp();
    connection.port = server.port();
    let servers = vec![NameServerConfig::new(server.ip(), true, vec![connection])];
    let config = ResolverConfig::from_parts(None, Vec::new(), servers);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    builder.options_mut().cache_size = 0;
    builder.build().unwrap()
}

#[tokio::test]
async fn dns_records_become_targets() {
    let (mut options, _) = options();
    options.resolver = Some(resolver(dns_server(Arc::default()).await));
    for (config, expected) in [
        (
            "{names: [srv.test.]}",
            "{__address__=\"a.test:9101\", __meta_dns_name=\"srv.test.\", __meta_dns_srv_record_port=\"9101\", __meta_dns_srv_record_target=\"a.test.\"}\n{__address__=\"b.test:9100\", __meta_dns_name=\"srv.test.\", __meta_dns_srv_record_port=\"9100\", __meta_dns_srv_record_target=\"b.test.\"}",
        ),
        ("{names: [a.test.], type: A, port: 80}", "{__address__=\"10.0.0.1:80\", __meta_dns_name=\"a.test.\"}"),
        ("{names: [aaaa.test.], type: AAAA, port: 80}", "{__address__=\"[::1]:80\", __meta_dns_name=\"aaaa.test.\"}"),
        (
            "{names: [mx.test.], type: MX, port: 25}",
            "{__address__=\"mail.test:25\", __meta_dns_mx_record_target=\"mail.test.\", __meta_dns_name=\"mx.test.\"}",
        ),
        ("{names: [nowhere.test.], type: A, port: 25}", ""),
    ] {
        let discovery = Discovery::start(options.clone());
        discovery.apply(&[job(&format!("{{job_name: d, dns_sd_configs: [{config}]}}"))]).await;
        await_targets(&mut discovery.targets(), "d", expected).await;
    }
}

#[tokio::test]
async fn a_name_that_cannot_be_resolved_keeps_its_targets() {
    let broken = Arc::new(AtomicBool::new(false));
    let (mut options, registry) = options();
    options.resolver = Some(resolver(dns_server(broken.clone()).await));
    let config = parse("{names: [a.test., nowhere.test.], type: A, port: 1}").unwrap().unwrap();
    let mut dns = DnsDiscovery::new(config, &options).unwrap();
    let before = dns.refresh().await.unwrap();
    assert_eq!(before.iter().map(|group| group.targets.len()).collect::<Vec<_>>(), [1, 0]);
    broken.store(true, Ordering::SeqCst);
    assert_eq!(dns.refresh().await.unwrap(), before);
    assert!(sample(&registry, "prometheus_sd_dns_lookup_failures_total 2"));
    assert!(sample(&registry, "prometheus_sd_dns_lookups_total 4"));
}

#[tokio::test]
async fn mechanisms_that_stay_configured_keep_running_and_replaced_ones_leave_no_gap() {
    let responses = Arc::new(AtomicBool::new(true));
    let answering = responses.clone();
    let server =
        TestServer::start(move |request| match answering.load(Ordering::SeqCst) || request.uri.path() == "/stays" {
            true => respond(200, "application/json", r#"[{"targets": ["h:1"]}]"#),
            false => respond(500, "text/plain", ""),
        })
        .await;
    let (options, _) = options();
    let discovery = Discovery::start(options);
    let config = |path: &str, extra: &str| {
        job(&format!(
            "{{job_name: h, {extra} http_sd_configs: [{{url: '{}'}}, {{url: '{}'}}]}}",
            server.url("/stays"),
            server.url(path)
        ))
    };
    discovery.apply(&[config("/one", "")]).await;
    let mut targets = discovery.targets();
    let shown = |path: &str| format!("{{__address__=\"h:1\", __meta_url=\"{}\"}}", server.url(path));
    await_targets(&mut targets, "h", &format!("{}\n{}", shown("/stays"), shown("/one"))).await;
    let requests = |path: &str| server.requests().iter().filter(|request| request.uri.path() == path).count();
    assert_eq!(requests("/stays"), 1);

    discovery.apply(&[config("/one", "scrape_interval: 5s,")]).await;
    assert_eq!((requests("/stays"), requests("/one")), (1, 1));

    responses.store(false, Ordering::SeqCst);
    discovery.apply(&[config("/two", "")]).await;
    while requests("/two") == 0 {
        tokio::task::yield_now().await;
    }
    await_targets(&mut targets, "h", &format!("{}\n{}", shown("/stays"), shown("/one"))).await;
    responses.store(true, Ordering::SeqCst);
    discovery.apply(&[config("/three", "")]).await;
    await_targets(&mut targets, "h", &format!("{}\n{}", shown("/stays"), shown("/three"))).await;
    assert_eq!(requests("/stays"), 1);
}

#[tokio::test]
async fn jobs_with_the_same_configuration_share_one_discoverer() {
    let server = TestServer::start(|_| respond(200, "application/json", r#"[{"targets": ["h:1"]}]"#)).await;
    let discovery = Discovery::start(options().0);
    let config = |name: &str| job(&format!("{{job_name: {name}, http_sd_configs: [{{url: '{}'}}]}}", server.url("/")));
    let mut targets = discovery.targets();
    let expected = format!("{{__address__=\"h:1\", __meta_url=\"{}\"}}", server.url("/"));
    discovery.apply(&[config("a"), config("b")]).await;
    await_targets(&mut targets, "a", &expected).await;
    await_targets(&mut targets, "b", &expected).await;
    // A job that joins a running mechanism gets its targets immediately, and keeps them when the first job is removed.
    discovery.apply(&[config("c")]).await;
    assert_eq!(targets.latest().keys().collect::<Vec<_>>(), ["c"]);
    await_targets(&mut targets, "c", &expected).await;
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn a_client_that_cannot_be_built_is_counted_and_harms_nothing_else() {
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    discovery
        .apply(&[job("{job_name: h, static_configs: [{targets: ['h:1']}], http_sd_configs: [{url: 'http://x', tls_config: {ca_file: /nowhere}}]}")])
        .await;
    await_targets(&mut discovery.targets(), "h", "{__address__=\"h:1\"}").await;
    assert!(sample(&registry, "prometheus_sd_failed_configs{name=\"scrape\"} 1"));
}
