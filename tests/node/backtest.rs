//! Tests of backtests, through the API and the command line.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::Path;

use serde_json::{Value, json};

use crate::harness::{NO_SCRAPES, Node, binary, eventually, now_ms};
use crate::late_samples::{MINUTE_MS, metric, window};
use crate::mimir::{MIMIR_API, Tenant, set_limits, webhook_config};
use crate::webhook::Webhook;

const PATH: &str = "/api/v1/rules/backtest";
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

fn start(folder: &Path, config: &str, alertmanager: &str) -> Node {
    let file = folder.join("alertmanager.yml");
    std::fs::write(&file, alertmanager).unwrap();
    Node::start_in(folder, config, &[&format!("--alertmanager.config.file={}", file.display())])
}

pub fn post_as(node: &Node, tenant: &str, path: &str, form: &[(&str, &str)]) -> (u16, String) {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    node.post(
        path,
        &[("content-type", "application/x-www-form-urlencoded"), ("x-scope-orgid", tenant)],
        body.as_bytes(),
    )
}

pub fn data((status, body): (u16, String)) -> Value {
    assert_eq!(status, 200, "{body}");
    serde_json::from_str::<Value>(&body).unwrap()["data"].take()
}

/// Runs `pharos rules` in the node's folder, and returns its exit code and output.
pub fn rules_command(node: &Node, arguments: &str) -> (i32, String) {
    let mut command = binary();
    command.current_dir(&node.folder).arg("rules").args(arguments.split(' ')).arg(format!("--url={}", node.address));
    let output = command.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Describes a notification as [`Webhook`] does.
fn note(notification: &Value) -> String {
    let [firing, resolved] = ["firing", "resolved"].map(|key| notification[key].as_array().unwrap());
    let names: Vec<&str> = firing.iter().chain(resolved).map(|labels| labels["alertname"].as_str().unwrap()).collect();
    format!("{} {}", if firing.is_empty() { "resolved" } else { "firing" }, names.join("+"))
}

/// The first 400 minutes of yesterday.
struct Yesterday {
    node: Node,
    start_ms: i64,
}

impl Yesterday {
    fn on(node: Node) -> Self {
        Self { node, start_ms: now_ms() / DAY_MS * DAY_MS - DAY_MS }
    }

    /// Writes a sample for each minute, beginning an hour early.
    fn write(&self, name: &str, host: &str, value: impl Fn(i64) -> bool) {
        let samples: Vec<(i64, f64)> =
            (-60..400).map(|at| (self.start_ms + at * MINUTE_MS, value(at).into())).collect();
        assert_eq!(self.node.write(&[(&[("__name__", name), ("host", host)], &samples)]).0, 204);
    }

    fn backtest(&self, rules: &str) -> Value {
        let [start, end] = [0, 400].map(|at| ((self.start_ms + at * MINUTE_MS) / 1000).to_string());
        data(self.node.post_form(PATH, &[("rules", rules), ("start", &start), ("end", &end)]))
    }

    fn minute(&self, seconds: &Value) -> String {
        seconds.as_f64().map_or(String::new(), |it| ((it as i64 * 1000 - self.start_ms) / MINUTE_MS).to_string())
    }

    fn periods(&self, report: &Value) -> Vec<String> {
        let period = |it: &Value| {
            format!(
                "{} {}-{}",
                it["rule"].as_str().unwrap(),
                self.minute(&it["firedAt"]),
                self.minute(&it["resolvedAt"])
            )
        };
        report["alerts"].as_array().unwrap().iter().map(period).collect()
    }
}

#[test]
fn a_backtest_equals_the_notifications_of_the_live_node() {
    let folder = tempfile::tempdir().unwrap();
    let all = Webhook::start();
    let db = Webhook::start();
    let rules = "groups: [{name: g, interval: 300ms, rules: [
        {record: 'level:max', expr: max(level)},
        {alert: Raised, expr: 'level:max >= 1'},
        {alert: Inhibited, expr: 'level:max >= 2'},
        {alert: A, expr: 'level:max >= 2', for: 600ms, labels: {team: db}},
        {alert: B, expr: 'level:max >= 2', for: 600ms, labels: {team: '{{ print \"d\" \"b\" }}'}},
        {alert: Pending, expr: level, for: 1h}]}]";
    std::fs::write(folder.path().join("rules.yml"), rules).unwrap();
    let alertmanager = format!(
        "route: {{receiver: all, group_wait: 100ms, group_interval: 500ms, routes: [{{matchers: [team=db], receiver: db}}]}}\n\
         inhibit_rules: [{{source_matchers: [alertname=Raised], target_matchers: [alertname=Inhibited]}}]\n\
         receivers: [{{name: all, webhook_configs: [url: 'http://{}']}}, {{name: db, webhook_configs: [url: 'http://{}']}}]",
        all.address, db.address
    );
    let node = start(folder.path(), "rule_files: [rules.yml]\n", &alertmanager);
    for (level, webhook, expected) in
        [(1.0, &all, "firing Raised"), (2.0, &db, "firing A+B"), (1.0, &db, "resolved A+B")]
    {
        assert_eq!(node.write(&[(&[("__name__", "level")], &[(now_ms(), level)])]).0, 204);
        webhook.wait_for(expected);
    }

    let file = node.data("/api/v1/rules")["groups"][0]["file"].take();
    let mut report = Value::Null;
    eventually("the range includes the last flush", || {
        report = data(node.post_form(PATH, &[("file", file.as_str().unwrap()), ("group", "g"), ("since", "10m")]));
        report["notifications"].as_array().unwrap().len() >= 3
    });
    for (receiver, webhook) in [("all", &all), ("db", &db)] {
        let own = report["notifications"].as_array().unwrap().iter().filter(|it| it["receiver"] == receiver);
        assert_eq!(own.map(note).collect::<Vec<_>>(), *webhook.notes.lock().unwrap(), "{report:#}");
    }
    let uploaded = data(node.post_form(PATH, &[("rules", rules), ("since", "10m")]));
    assert_eq!(uploaded["alerts"], report["alerts"]);
}

#[test]
fn hold_times_repeats_and_time_intervals_follow_simulated_time() {
    let folder = tempfile::tempdir().unwrap();
    let webhook = Webhook::start();
    let alertmanager = format!(
        "route: {{receiver: all, group_wait: 1m, repeat_interval: 1h, routes: [mute_time_intervals: [night]]}}\n\
         time_intervals: [{{name: night, time_intervals: [times: [{{start_time: '04:00', end_time: '05:00'}}]]}}]\n\
         receivers: [{{name: all, webhook_configs: [url: 'http://{}']}}]",
        webhook.address
    );
    let day = Yesterday::on(start(folder.path(), &window("3d"), &alertmanager));
    day.write("down", "a", |at| matches!(at, 10..13 | 60..100 | 102..190 | 250..));
    let report = day.backtest(
        "groups: [{name: g, rules: [{alert: Down, expr: down == 1, for: 10m, keep_firing_for: 3m,
          annotations: {text: '{{ $labels.host }} of {{ query \"count(down)\" | first | value }}'}}]}]",
    );
    assert_eq!(day.periods(&report), ["Down 70-193", "Down 260-"]);
    assert_eq!(report["alerts"][0]["annotations"], json!({"text": "a of 1"}));
    let sent =
        report["notifications"].as_array().unwrap().iter().map(|it| format!("{} {}", day.minute(&it["at"]), note(it)));
    let expected = ["71 firing", "131 firing", "191 firing", "196 resolved", "301 firing", "361 firing"];
    assert_eq!(sent.collect::<Vec<_>>(), expected.map(|start| format!("{start} Down")));
    assert!(webhook.notes.lock().unwrap().is_empty());
    assert_eq!(day.node.data("/api/v1/label/__name__/values"), json!(["down"]));
}

#[test]
fn alerts_read_the_rules_of_their_file_as_they_would_live() {
    let day = Yesterday::on(Node::start(&window("3d"), &[]));
    day.write("busy", "a", |at| matches!(at, ..5 | 50..100));
    day.write("recorded", "of an older version of the rule", |_| true);
    let report = day.backtest(
        "groups: [{name: g, rules: [
          {alert: Before, expr: recorded},
          {record: recorded, expr: busy == 1},
          {record: unused, expr: busy},
          {alert: After, expr: recorded and busy},
          {alert: Long, expr: 'count_over_time(recorded[30m]) == 30'},
          {alert: Meta, expr: 'count(ALERTS{alertname=\"Long\"})'}]}]",
    );
    let expected = "Before 0-6, After 0-5, Long 0-5, Meta 0-5, After 50-100, Before 51-101, Long 79-100, Meta 79-100";
    assert_eq!(day.periods(&report).join(", "), expected);
    assert!(!report["rules"].to_string().contains("unused") && report["warnings"].to_string().contains(": Before"));
}

#[test]
fn only_the_slots_with_bad_data_fail_and_alerts_keep_their_state_in_them() {
    let day = Yesterday::on(Node::start(&window("3d"), &["--query.max-samples=200"]));
    day.write("leader", "a", |at| matches!(at, 100..200));
    day.write("leader", "b", |at| matches!(at, 150..157));
    let report = day.backtest("groups: [{name: g, rules: [{alert: Led, expr: 'vector(1) * on () (leader == 1)'}]}]");
    assert_eq!(day.periods(&report), ["Led 100-200"]);
    assert_eq!([&report["rules"][0]["evaluations"], &report["rules"][0]["failures"]], [400, 7], "{report:#}");
}

#[test]
fn the_result_is_the_same_if_slices_must_shrink_to_fit_into_memory() {
    let reports = ["1MiB", "1GiB"].map(|memory| {
        let day = Yesterday::on(Node::start(&window("3d"), &[&format!("--query.max-total-memory={memory}")]));
        day.write("busy", "a", |at| at % 50 < 30);
        let recorded: String =
            (0..10).map(|at| format!("{{record: copy, expr: busy == 1, labels: {{n: '{at}'}}}}, ")).collect();
        let alert = "{alert: Busy, expr: 'count(copy) == 10', for: 5m}";
        day.periods(&day.backtest(&format!("groups: [{{name: g, interval: 3s, rules: [{recorded}{alert}]}}]")))
    });
    let expected: Vec<String> = (0..8).map(|at| format!("Busy {}-{}", 50 * at + 5, 50 * at + 30)).collect();
    assert_eq!(reports, [expected.clone(), expected]);
}

#[test]
fn the_command_shows_how_two_versions_differ() {
    let day = Yesterday::on(Node::start(&window("3d"), &[]));
    day.write("down", "a", |at| matches!(at, 10..13 | 60..100));
    for (name, keys) in [("old", "expr: down == 1"), ("same", "expr: down > 0"), ("new", "expr: down > 0, for: 5m")] {
        std::fs::write(day.node.folder.join(name), format!("groups: [{{name: g, rules: [{{alert: Down, {keys}}}]}}]"))
            .unwrap();
    }
    for (files, code, text) in [
        ("old", 0, r#"Down{host="a"}"#),
        ("old same", 0, "the same alerts"),
        ("old new", 3, "43m -> 35m"),
        ("/dev/null new", 3, "0 -> 1"),
        ("config.yml", 1, "storage"),
    ] {
        let result = rules_command(&day.node, &format!("backtest {files} --since=2d"));
        assert!(result.0 == code && result.1.contains(text), "{files}: {result:?}");
    }
}

#[test]
fn a_tenant_gets_its_own_samples_routing_and_limits() {
    let node = Node::start(NO_SCRAPES, &[MIMIR_API, "--web.enable-admin-api"]);
    let webhook = Webhook::start();
    set_limits(std::slice::from_ref(&node), "  max_total_query_length: 1d\n");
    assert_eq!(node.write(&[(&[("__name__", "secret")], &[(now_ms() - 5 * MINUTE_MS, 1.0)])]).0, 204);
    assert_eq!(Tenant(&node, "a").set_alertmanager(&webhook_config(&webhook.address)).0, 201);
    let form = [("expr", "absent(secret)"), ("for", "1m"), ("label", "team=a: b"), ("since", "10m")];
    let report = data(post_as(&node, "a", PATH, &form));
    assert_eq!(report["alerts"][0]["labels"], json!({"alertname": "Backtest", "team": "a: b"}));
    assert_eq!([&report["alerts"][0]["resolvedAt"], &report["receivers"][0]["name"]], [&Value::Null, &json!("team")]);
    assert_eq!(data(post_as(&node, "b", PATH, &form))["receivers"], json!([]));
    for (query, status, text) in [
        ("expr=up&since=2d", 400, "max_total_query_length"),
        ("expr=up&since=30d&interval=1ms", 400, "evaluations"),
        ("expr=up&start=5&end=4", 400, "the range must"),
        ("expr=up[5m]", 400, "instant vector"),
        ("expr=sum(", 400, "parse"),
        ("file=f&group=g", 404, "no alerting rule"),
        ("since=1h", 400, "pass either"),
    ] {
        let response = post_as(&node, "a", &format!("{PATH}?{query}"), &[]);
        assert!(response.0 == status && response.1.contains(text), "{query}: {response:?}");
    }
}

#[test]
fn backtests_are_limited_and_end_when_their_clients_disconnect() {
    let node = Node::start(NO_SCRAPES, &[]);
    let request = format!(
        "POST {PATH}?expr=vector(1)&interval=1s&since=5y HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n"
    );
    let mut clients = [(); 2].map(|()| TcpStream::connect(&node.address).unwrap());
    clients.iter_mut().for_each(|client| client.write_all(request.as_bytes()).unwrap());
    eventually("both run", || metric(&node, "pharos_backtests_running") == 2.0);
    assert_eq!(node.post_form(PATH, &[("expr", "up")]).0, 429);
    assert_eq!(post_as(&node, "other", PATH, &[("expr", "up")]).0, 200);
    drop(clients);
    eventually("both are canceled", || metric(&node, r#"pharos_backtests_total{outcome="canceled"}"#) == 2.0);
}
