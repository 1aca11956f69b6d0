//! Tests of backfills on a single node. `members::backfill` compares them with live rules in a cluster.

use serde_json::{Value, json};

use crate::backtest::{data, post_as, rules_command};
use crate::harness::{NO_SCRAPES, Node, eventually, send};
use crate::late_samples::{MINUTE_MS, metric, minute_ago};

pub const PATH: &str = "/api/v1/rules/backfills";
/// With `since=1y`, this outlasts any test.
const ENDLESS: &str = "groups: [{name: g, rules: [{record: steps, expr: steps + 1 or vector(1)}]}]";

#[test]
fn sealed_blocks_are_filled_in_dependency_order_and_stored_values_are_kept() {
    let node = Node::start(NO_SCRAPES, &["--storage.seal-interval=2m"]);
    let start_ms = minute_ago(300 * MINUTE_MS);
    let samples: Vec<_> = (0..300).map(|at| (start_ms + at * MINUTE_MS, 1.0)).collect();
    assert_eq!(node.write(&[(&[("__name__", "m"), ("instance", "i"), ("job", "j")], &samples)]).0, 204);
    eventually("blocks are sealed", || node.data_files() >= 5);
    let range = format!("--start={} --end={}", start_ms / 1000 + 2 * 60, start_ms / 1000 + 262 * 60);
    for factor in [2, 3] {
        let rules = format!(
            "groups: [{{name: a, rules: [{{record: summed, expr: 'sum_over_time(scaled[2m])'}}, {{alert: A, expr: m}}]}},
                      {{name: b, rules: [{{record: scaled, expr: m * {factor}}}]}}]"
        );
        std::fs::write(node.folder.join("new.yml"), rules).unwrap();
        let (code, text) = rules_command(&node, &format!("backfill new.yml {range}"));
        assert!(code == 0 && text.contains("100%") && text.contains("is not loaded"), "{text}");
        let sums = ["scaled", "summed", "ALERTS"].map(|name| node.number(&format!("sum_over_time({name}[1d])"), None));
        assert_eq!(sums, [Some(260.0 * 2.0), Some(260.0 * 4.0), None]);
    }
    assert!(metric(&node, "pharos_storage_late_samples_total") > 0.0);
}

#[test]
fn results_wait_for_a_remote_store_and_include_series_that_other_files_record() {
    let url = format!("http://127.0.0.1:{}/read", crate::harness::free_port());
    let node = Node::start(&format!("remote_read: [{{url: '{url}', read_recent: true}}]"), &["--web.enable-lifecycle"]);
    let start_ms = minute_ago(10 * MINUTE_MS);
    let samples: Vec<_> = (0..10).map(|at| (start_ms + at * MINUTE_MS, 10.0)).collect();
    assert_eq!(node.write(&[(&[("__name__", "part"), ("job", "other")], &samples)]).0, 204);
    let (status, body) = node.post_form("/api/v1/sql", &[("query", "SELECT * FROM promql('part')"), ("format", "csv")]);
    assert!(status == 422 && body.contains("remote_read"), "{status}: {body}");

    let rules = "groups: [{name: g, rules: [{record: part, expr: vector(1)}, {record: total, expr: sum(part)}]}]";
    data(node.post_form(PATH, &[("rules", rules), ("since", "9m")]));
    eventually("the job waits", || node.data(PATH)[0]["error"].as_str().is_some_and(|it| it.contains("remote_read")));
    assert_eq!(node.number("count_over_time(total[1h])", None), None);
    node.reconfigure(NO_SCRAPES);
    eventually("the job is done", || node.data(PATH)[0]["state"] == "done");
    assert_eq!(node.number("min_over_time(total[1h])", None), Some(11.0));
}

#[test]
fn jobs_queue_survive_a_restart_and_are_canceled_only_by_their_tenant() {
    let mut node = Node::start(NO_SCRAPES, &[]);
    let [first, second] = ["1y", "5m"].map(|since| data(node.post_form(PATH, &[("rules", ENDLESS), ("since", since)])));
    assert_eq!([&first["state"], &second["state"]], ["running", "queued"]);
    let [first, second] = [&first, &second].map(|job| job["id"].as_str().unwrap());
    node.kill();
    node.restart();
    eventually("the job continues", || metric(&node, "pharos_backfill_samples_total") > 0.0);

    let as_other =
        |line: String| send(&format!("{line} HTTP/1.1"), &node.address, &[("x-scope-orgid", "b")], b"").unwrap();
    assert_eq!(data(as_other(format!("GET {PATH}"))), json!([]));
    assert_eq!(as_other(format!("DELETE {PATH}/{first}")).0, 404);
    assert_eq!(rules_command(&node, &format!("backfill --cancel={first}")).0, 0);
    assert_eq!([first, second].map(|id| rules_command(&node, &format!("backfill --wait={id}")).0), [1, 0]);
    let jobs: Value = serde_json::from_str(&rules_command(&node, "backfill --list -o json").1).unwrap();
    assert_eq!([&jobs[0]["state"], &jobs[1]["state"]], ["canceled", "done"]);
}

#[test]
fn bad_requests_are_refused_and_failed_evaluations_are_reported() {
    let node = Node::start(NO_SCRAPES, &[]);
    for (rules, since, text) in [
        (ENDLESS, "", "since"),
        ("groups: [{name: g, rules: [{alert: A, expr: up}]}]", "1h", "no recording rules"),
        (
            "groups: [{name: g, interval: 1ms, rules: [{record: a, expr: up}]}]",
            "1h",
            "ruler_min_rule_evaluation_interval",
        ),
    ] {
        let (status, body) = post_as(&node, "a", PATH, &[("rules", rules), ("since", since)]);
        assert!(status == 400 && body.contains(text), "{status}: {body}");
    }
    let rule = r#"{record: a, expr: 'vector(1) or label_replace(vector(1), "x", "1", "", "")', labels: {x: y}}"#;
    std::fs::write(node.folder.join("bad.yml"), format!("groups: [{{name: g, rules: [{rule}]}}]")).unwrap();
    let (code, text) = rules_command(&node, "backfill bad.yml --start=60000 --end=60600");
    assert!(code == 1 && text.contains("10 evaluations failed") && text.contains("same labelset"), "{text}");
}

#[test]
fn deleting_a_tenant_stops_and_drops_its_jobs() {
    let node =
        Node::start(NO_SCRAPES, &["--web.enable-admin-api", "--query.timeout=2s", "--object-store.delete-delay=3s"]);
    data(post_as(&node, "a", PATH, &[("rules", ENDLESS), ("since", "1y")]));
    eventually("the job runs", || metric(&node, "pharos_backfill_samples_total") > 0.0);
    assert_eq!(post_as(&node, "a", "/compactor/delete_tenant", &[]).0, 200);
    let get =
        |path: &str| send(&format!("GET {path} HTTP/1.1"), &node.address, &[("x-scope-orgid", "a")], b"").unwrap();
    eventually("the tenant is deleted", || get(PATH).0 == 200 && metric(&node, "pharos_backfill_jobs") == 0.0);
    assert_eq!([data(get(PATH)), data(get("/api/v1/labels"))], [json!([]), json!([])]);
}
