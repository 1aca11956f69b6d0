//! Tests of the web UI in a real browser.

use std::path::Path;
use std::process::Command;

use pharos_test_skip::{installed, skip};

use crate::harness::{BINARY, NO_SCRAPES, Node, exchange, now_ms};
use crate::import::{CENTURY, import, kept_block};

/// Returns the DOM of a page after its scripts have run.
pub fn rendered(url: &str) -> String {
    let profile = tempfile::tempdir().unwrap();
    let output = Command::new("chromium")
        .args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run"])
        .args(["--disable-background-networking", "--disable-component-update", "--disable-sync"])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .args(["--ignore-certificate-errors", "--virtual-time-budget=10000", "--dump-dom"])
        .arg(url)
        .output()
        .unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Opens pages in a wide light window and a narrow dark one. Each must show its expected texts, report no error, and
/// pass the accessibility checks.
fn look(node: &Node, pages: &[(&str, &[&str])]) {
    let list = node.folder.join("pages.json");
    std::fs::write(&list, serde_json::to_string(pages).unwrap()).unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui/test/browser.mjs");
    let output = Command::new("node").arg(script).arg(node.url("/")).arg(list).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns whether a browser and the packages that drive it are installed.
pub fn can_look() -> bool {
    let packages = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui/node_modules").exists();
    if !packages {
        skip("the packages of ui/ are not installed");
    }
    packages && installed("node") && installed("chromium")
}

#[test]
fn every_page_shows_the_data_of_the_node() {
    if !can_look() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("alertmanager.yml");
    std::fs::write(&file, "route: {receiver: night-shift}\nreceivers: [{name: night-shift}]\n").unwrap();
    let config = "scrape_configs:\n  - job_name: nobody\n    static_configs: [{targets: ['127.0.0.1:1']}]\n";
    let node = Node::start(config, &[&format!("--alertmanager.config.file={}", file.display())]);
    let now = now_ms();
    let samples: Vec<(i64, f64)> = (0..20).map(|i| (now - i * 15_000, i as f64)).rev().collect();
    assert_eq!(node.write(&[(&[("__name__", "drawn"), ("job", "<b>a</b>")], &samples)]).0, 204);
    let alert = br#"[{"labels": {"alertname": "Down", "job": "api"}}]"#;
    assert_eq!(node.post("/api/v2/alerts", &[("content-type", "application/json")], alert).0, 200);

    node.query("drawn", None);

    let drawn = "drawn{job=\"<b>a</b>\"}";
    look(
        &node,
        &[
            ("query", &["No expression yet"]),
            ("query?g0.expr=drawn&g1.expr=drawn&g1.tab=graph&g1.range_input=10m", &[drawn]),
            ("graph?g0.expr=sum(drawn)&g0.tab=explain", &["Aggregate", "Result series"]),
            ("sql?query=SELECT DISTINCT job FROM drawn", &["<b>a</b>", "1 row"]),
            ("kubernetes", &["This node reads no Kubernetes objects"]),
            ("tenants", &["1 tenant", "All limits"]),
            ("alerts", &["firing 1", "Down job=api", "notifies nobody"]),
            ("alert-history", &["--alerts.history"]),
            ("backtest?expr=drawn&since=1h", &["Time firing", "job=\"<b>a</b>\""]),
            ("rules", &["Add rule files to rule_files in the configuration."]),
            ("rules?view=backfills", &["No backfills"]),
            ("notifications", &["Next check"]),
            ("runbooks#pharosdown", &["PharosDown", "PharosAlertsDropped"]),
            ("docs?page=backup", &["WAL shipping", "Contents"]),
            ("targets", &["http://127.0.0.1:1/metrics", "nobody", "scraped by node"]),
            ("cluster", &["All partitions have a leader and all of their replicas.", "Free disk"]),
            ("active-queries", &["Running queries", "Slow queries"]),
            ("store", &["No data files yet", "WAL shipping", "Disk cache", "cluster-wide objects"]),
            ("status", &["Configuration loaded"]),
            ("config", &["job_name: nobody", "receiver: night-shift"]),
            ("flags", &["--storage.path"]),
            ("explore", &["drawn", "average"]),
            ("explore?metric=drawn", &["1 series", "Not used by any rule", "Queried by 1 client"]),
            ("tsdb-status", &["Metrics with the most series", "drawn"]),
            ("usage", &["--query.record-usage", "drawn"]),
            ("service-discovery", &["nobody", "1 target, 0 dropped"]),
            // These are the URLs that Alertmanager emails link to.
            ("#/silences/new?filter=%7Bjob%3D%22api%22%7D", &["Matches 1 firing alert:", "alertname=\"Down\""]),
            ("#/alerts?receiver=night-shift", &["alertname=\"Down\"", "Active since"]),
        ],
    );
}

#[test]
fn the_page_of_the_store_has_files_and_their_tenant() {
    if !can_look() {
        return;
    }
    let node = Node::start(NO_SCRAPES, &[CENTURY]);
    assert!(import(&kept_block(), &node, &[]).status.success());
    look(&node, &[("store", &["Levels", "2023-11-1", "anonymous"])]);
}

#[test]
fn the_pages_obey_keyboard_mouse_and_touch() {
    if !can_look() {
        return;
    }
    // A long lookback keeps the newest samples visible however slow the browser is.
    let node = Node::start(NO_SCRAPES, &["--query.lookback-delta=1h"]);
    let now = now_ms();
    let samples: Vec<(i64, f64)> = (0..50).map(|i| (now - i * 60_000, i as f64)).rev().collect();
    let jobs = ["api", "db"].map(|job| [("__name__", "drawn"), ("job", job)]);
    let buckets = ["0.1", "1", "+Inf"].map(|bound| [("__name__", "waits_bucket"), ("le", bound)]);
    let series: Vec<_> = jobs.iter().chain(&buckets).map(|labels| (&labels[..], &samples[..])).collect();
    assert_eq!(node.write(&series).0, 204);

    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui/test/interaction.mjs");
    let output = Command::new("node").arg(script).arg(node.url("/")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn every_page_reports_a_failing_receiver_a_failing_bucket_and_a_lost_quorum() {
    run_with_own_nodes("outages.mjs");
}

#[test]
fn the_pages_of_all_nodes_agree_with_what_the_receivers_got() {
    run_with_own_nodes("delivery.mjs");
}

#[test]
fn the_pages_state_what_the_node_knows_and_lead_on_from_it() {
    run_with_own_nodes("facts.mjs");
}

fn run_with_own_nodes(script: &str) {
    if !can_look() {
        return;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui/test").join(script);
    let output = Command::new("node").arg(script).arg(BINARY).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn pages_are_served_without_a_browser_too() {
    let node = Node::start(NO_SCRAPES, &["--web.page-title=<My> page"]);
    let (status, page) = node.get("/query");
    assert!(status == 200 && page.contains("<title>&lt;My&gt; page</title>"), "{page}");
    assert_eq!(node.get("/assets/main.js").0, 200);
    let manual: serde_json::Value = serde_json::from_str(&node.get("/assets/manual.json").1).unwrap();
    for folder in ["docs/adr", "docs/format", "docs/manual"] {
        for file in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap() {
            let path = format!("{folder}/{}", file.unwrap().file_name().display());
            assert!(manual[&path].is_string(), "{path} is not embedded");
        }
    }
    assert_eq!(node.get("/assets/nothing.js").0, 404);
    let requested =
        |headers: &[(&str, &str)]| exchange("GET /assets/main.js HTTP/1.1", &node.address, headers, b"").unwrap();
    let (head, _) = requested(&[]);
    let tag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    let (head, body) = requested(&[("if-none-match", tag)]);
    assert!(head.starts_with("http/1.1 304") && body.is_empty(), "{head}");
    assert_eq!(node.get("/").0, 302);
    assert_eq!(node.get("/graph?g0.expr=up").0, 302);
    assert_eq!(node.redirect("/alertmanager-discovery"), "/notifications");
    assert!(node.get("/favicon.ico").1.contains("<svg"));
}
