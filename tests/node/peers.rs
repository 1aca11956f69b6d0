//! Interoperability tests with real programs: Pharos scrapes what they expose, stores what they send, and serves their
//! queries.

mod alertmanager;
mod alertmanager_api;
mod alertmanager_routes;
mod alertmanager_takeover;
mod pushgateway;
mod remote_read;
mod sql;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use pharos_test_skip::{installed, skip};
use serde_json::Value;

use crate::harness::{NO_SCRAPES, Node, eventually, eventually_some, free_port, send};

/// A peer process, which is killed when this value is dropped.
struct Peer {
    child: Child,
    address: String,
}

impl Peer {
    fn start(command: &mut Command, port: u16) -> Self {
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        Self { child, address: format!("127.0.0.1:{port}") }
    }

    fn get(&self, path: &str) -> Option<(u16, String)> {
        send(&format!("GET {path} HTTP/1.1"), &self.address, &[], b"")
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn node_exporter() -> Peer {
    let port = free_port();
    Peer::start(Command::new("prometheus-node-exporter").arg(format!("--web.listen-address=127.0.0.1:{port}")), port)
}

fn prometheus(folder: &Path, config: &str) -> Peer {
    let port = free_port();
    std::fs::create_dir_all(folder).unwrap();
    std::fs::write(folder.join("config.yml"), config).unwrap();
    Peer::start(
        Command::new("prometheus")
            .arg(format!("--config.file={}", folder.join("config.yml").display()))
            .arg(format!("--storage.tsdb.path={}", folder.join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}")),
        port,
    )
}

fn job(name: &str, address: &str, more: &str) -> String {
    format!("  - job_name: {name}\n    static_configs: [{{targets: ['{address}']}}]\n{more}")
}

fn scraping(jobs: &[String]) -> String {
    format!("global: {{scrape_interval: 1s, scrape_timeout: 1s}}\nscrape_configs:\n{}", jobs.concat())
}

#[test]
fn node_exporter_and_prometheus_are_scraped() {
    if !installed("prometheus-node-exporter") || !installed("prometheus") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let exporter = node_exporter();
    let prometheus = prometheus(folder.path(), NO_SCRAPES);
    let node =
        Node::start(&scraping(&[job("node", &exporter.address, ""), job("prometheus", &prometheus.address, "")]), &[]);
    eventually("both are up", || node.number("sum(up)", None) == Some(2.0));
    eventually("rates can be taken", || {
        node.query("rate(node_cpu_seconds_total[30s])", None).as_array().is_some_and(|list| !list.is_empty())
    });
    // A scrape that exceeds its one-second timeout marks the target's series stale until the next scrape.
    for expr in ["count(node_uname_info)", "prometheus_build_info{job=\"prometheus\"}"] {
        eventually(expr, || node.number(expr, None) == Some(1.0));
    }
    assert_eq!(node.data("/api/v1/metadata?metric=node_load1")["node_load1"][0]["type"], "gauge");
}

const QUERY_PATH: &str = "/api/v1/query?";

/// A time range whose bounds lie between scrapes, so that it does not matter whether they are inclusive.
struct Window {
    end: f64,
    seconds: u64,
}

/// Writes through a real sender while the node is killed, then compares the samples in a window that both sides have
/// completed.
fn survives_kills_under(sender: impl Fn(&Path, &str, &str) -> Peer, compare: impl Fn(&Node, &Peer, &Window)) {
    let folder = tempfile::tempdir().unwrap();
    let exporter = node_exporter();
    let mut node = Node::start(NO_SCRAPES, &["--storage.checkpoint-interval=1s"]);
    let sender = sender(folder.path(), &exporter.address, &node.address);
    for _ in 0..3 {
        let newest = || node.number("max(timestamp(up{job=\"sent\"}))", None);
        let first = eventually_some("samples arrive", newest);
        eventually("more samples arrive", || newest() > Some(first + 3.0));
        node.kill();
        node.restart();
    }
    let newest = || node.number("max(timestamp(up{job=\"sent\"}))", None);
    let after_kill = newest();
    eventually("the sender goes on after the last kill", || newest() > after_kill.map(|at| at + 5.0));
    let last = newest().unwrap();
    eventually("the queues are past the end of the window", || newest() > Some(last + 10.0));
    let scrapes = samples_of(&node, "up{job=\"sent\"}", last);
    let window = Window { end: last + 0.5, seconds: (last - scrapes[0].0) as u64 };
    assert!(window.seconds > 10, "{scrapes:?}");
    no_scrape_is_missing(&node, &scrapes, last);
    compare(&node, &sender, &window);
}

/// Returns the timestamps and values, up to `end`, of the only series that matches a selector.
fn samples_of(node: &Node, selector: &str, end: f64) -> Vec<(f64, f64)> {
    let result = node.query(&format!("{selector}[1h]"), Some(end));
    let point = |point: &Value| (point[0].as_f64().unwrap(), point[1].as_str().unwrap().parse().unwrap());
    result[0]["values"].as_array().unwrap_or_else(|| panic!("no {selector}")).iter().map(point).collect()
}

/// Asserts that no scrape was lost on the way. Each scrape contains the exporter's count of completed and in-flight
/// scrapes, and the node must have at least as many as the exporter served. The scrape frequency is not checked,
/// because a busy machine may delay the sender.
fn no_scrape_is_missing(node: &Node, scrapes: &[(f64, f64)], end: f64) {
    let ended = samples_of(node, "promhttp_metric_handler_requests_total{job=\"sent\",code=\"200\"}", end);
    let under_way = samples_of(node, "promhttp_metric_handler_requests_in_flight{job=\"sent\"}", end);
    assert_eq!(ended.len(), under_way.len());
    let begun: Vec<_> = ended.iter().zip(&under_way).map(|((at, ended), (_, now))| (*at, ended + now)).collect();
    let (first, before) = begun[0];
    for (at, number) in begun {
        let here = scrapes.iter().filter(|(scraped, _)| first < *scraped && *scraped <= at).count();
        assert!(number - before <= here as f64, "{here} scrapes of {} until {at}: {scrapes:?}", number - before);
    }
}

/// Asserts that every series has the same samples on the node as on the sender.
fn as_the_sender_has_them(node: &Node, sender: &Peer, window: &Window) {
    let expr = format!("{{job=\"sent\"}}[{}s]", window.seconds);
    let path = form_urlencoded::Serializer::for_suffix(QUERY_PATH.to_owned(), QUERY_PATH.len())
        .append_pair("query", &expr)
        .append_pair("time", &window.end.to_string())
        .finish();
    let (_, body) = sender.get(&path).expect("the sender answers");
    let at_sender: Value = serde_json::from_str(&body).unwrap();
    let theirs = samples_by_series(&at_sender["data"]["result"]);
    let ours = samples_by_series(&node.query(&expr, Some(window.end)));
    assert!(ours.len() > 100, "{}", ours.len());
    assert_eq!(ours.keys().collect::<Vec<_>>(), theirs.keys().collect::<Vec<_>>());
    for (series, samples) in &ours {
        assert_eq!(samples, &theirs[series], "{series}");
    }
}

/// Returns the samples of a matrix, keyed by the text of their series' labels.
fn samples_by_series(result: &Value) -> BTreeMap<String, Vec<Value>> {
    let series = result.as_array().expect("a matrix").iter();
    series
        .map(|series| {
            let labels: BTreeMap<_, _> = series["metric"].as_object().unwrap().iter().collect();
            (format!("{labels:?}"), series["values"].as_array().unwrap().clone())
        })
        .collect()
}

/// Asserts that every series that occurs in all scrapes has one sample per scrape. A scrape that timed out on a busy
/// machine has no samples.
fn one_for_each_scrape(node: &Node, _: &Peer, window: &Window) {
    let samples =
        |selector: &str| samples_by_series(&node.query(&format!("{selector}[{}s]", window.seconds), Some(window.end)));
    let tried = samples("up{job=\"sent\"}").into_values().next().expect("there were scrapes");
    let scrapes = tried.iter().filter(|sample| sample[1] == "1").count();
    let lasting =
        samples("{job=\"sent\",__name__=~\"node_cpu_seconds_total|node_memory_.+|node_uname_info|go_.+|process_.+\"}");
    assert!(lasting.len() > 50, "{}", lasting.len());
    for (series, samples) in lasting {
        assert_eq!(samples.len(), scrapes, "{series}");
    }
}

#[test]
fn prometheus_remote_write_survives_our_kills() {
    if !installed("prometheus-node-exporter") || !installed("prometheus") {
        return;
    }
    let sender = |folder: &Path, exporter: &str, node: &str| {
        let config = scraping(&[job("sent", exporter, "")])
            + &format!(
                "remote_write:\n  - url: http://{node}/api/v1/write\n    queue_config: {{batch_send_deadline: 500ms, min_backoff: 30ms, max_backoff: 500ms}}\n"
            );
        prometheus(folder, &config)
    };
    survives_kills_under(sender, as_the_sender_has_them);
}

#[test]
fn vmagent_remote_write_survives_our_kills() {
    if !installed("prometheus-node-exporter") || !installed("vmagent") {
        return;
    }
    let sender = |folder: &Path, exporter: &str, node: &str| {
        let port = free_port();
        std::fs::write(folder.join("scrape.yml"), scraping(&[job("sent", exporter, "")])).unwrap();
        Peer::start(
            Command::new("vmagent")
                .arg(format!("-promscrape.config={}", folder.join("scrape.yml").display()))
                .arg(format!("-remoteWrite.url=http://{node}/api/v1/write"))
                .arg(format!("-remoteWrite.tmpDataPath={}", folder.join("queue").display()))
                .arg("-remoteWrite.flushInterval=500ms")
                .arg(format!("-httpListenAddr=127.0.0.1:{port}")),
            port,
        )
    };
    survives_kills_under(sender, one_for_each_scrape);
}

#[test]
fn prometheus_scrapes_our_metrics_and_federates() {
    if !installed("prometheus") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(NO_SCRAPES, &[]);
    let now = crate::harness::now_ms();
    assert_eq!(node.write(&[(&[("__name__", "fed"), ("job", "a")], &[(now, 42.0)])]).0, 204);
    let federate =
        "    metrics_path: /federate\n    honor_labels: true\n    params: {'match[]': ['{__name__=\"fed\"}']}\n";
    let jobs = [job("metrics", &node.address, ""), job("federate", &node.address, federate)];
    let prometheus = prometheus(folder.path(), &scraping(&jobs));
    let query = |expr: &str| -> Option<Value> {
        let (_, body) = prometheus.get(&format!("/api/v1/query?query={expr}"))?;
        let mut response: Value = serde_json::from_str(&body).ok()?;
        Some(response["data"]["result"].take())
    };
    eventually("both scrapes succeed", || query("sum(up)").is_some_and(|result| result[0]["value"][1] == "2"));
    eventually("the federated sample is there", || {
        query("fed").is_some_and(|result| result[0]["metric"]["job"] == "a" && result[0]["value"][1] == "42")
    });
}

#[test]
fn promtool_can_query_a_node() {
    if !installed("promtool") {
        return;
    }
    let node = Node::start(NO_SCRAPES, &[]);
    let now = crate::harness::now_ms();
    assert_eq!(node.write(&[(&[("__name__", "asked"), ("job", "a")], &[(now - 1000, 1.0)])]).0, 204);
    let run = |arguments: &[&str]| {
        let output = Command::new("promtool").args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let url = node.url("");
    assert!(run(&["query", "instant", &url, "asked"]).contains("asked{job=\"a\"} => 1"));
    assert!(run(&["query", "range", &url, "asked"]).contains("asked{job=\"a\"} =>"));
    assert!(run(&["query", "series", "--match=asked", &url]).contains("asked"));
    assert!(run(&["query", "labels", &url, "job"]).contains('a'));
    let metrics = node.get("/metrics").1;
    let mut check = Command::new("promtool").args(["check", "metrics"]).stdin(Stdio::piped()).spawn().unwrap();
    std::io::Write::write_all(&mut check.stdin.take().unwrap(), metrics.as_bytes()).unwrap();
    let code = check.wait().unwrap().code();
    // Exit code 3 means lint findings, which are names that its newer rules disapprove of. Code 1 would mean a parse
    // error.
    assert!(matches!(code, Some(0 | 3)), "{code:?}");
}

/// Returns the Python that `make test` prepares, or else the system one, provided that it has the client library.
fn python_with_client() -> Option<String> {
    let works = |python: &String| {
        let import = Command::new(python).args(["-c", "import prometheus_api_client.metric"]).output();
        import.is_ok_and(|output| output.status.success())
    };
    std::env::var("PYTHON").into_iter().chain(["python3".to_owned()]).find(works)
}

#[test]
fn the_python_client_can_query_a_node() {
    let Some(python) = python_with_client() else {
        return skip("neither PYTHON nor python3 has the package prometheus-api-client");
    };
    let node = Node::start(NO_SCRAPES, &[]);
    let now = crate::harness::now_ms();
    assert_eq!(node.write(&[(&[("__name__", "asked"), ("job", "a")], &[(now - 2000, 1.0), (now - 1000, 2.0)])]).0, 204);
    let script = format!(
        "from prometheus_api_client import PrometheusConnect, MetricsList\n\
         import datetime\n\
         c = PrometheusConnect(url='{}', disable_ssl=True)\n\
         assert c.check_prometheus_connection()\n\
         assert c.all_metrics() == ['asked'], c.all_metrics()\n\
         assert c.custom_query('asked')[0]['value'][1] == '2'\n\
         end = datetime.datetime.fromtimestamp({})\n\
         r = c.custom_query_range('asked', end - datetime.timedelta(minutes=1), end, '1s')\n\
         assert r[0]['metric']['job'] == 'a'\n\
         m = MetricsList(c.get_metric_range_data('asked', start_time=end - datetime.timedelta(minutes=1), end_time=end))\n\
         assert len(m) == 1\n",
        node.url(""),
        now as f64 / 1000.0
    );
    let output = Command::new(&python).arg("-c").arg(script).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
