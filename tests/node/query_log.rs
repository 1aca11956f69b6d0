//! Tests of `global.query_log_file`. The queries of clients and rules are logged to the file until the configuration
//! changes.

use std::path::Path;

use serde_json::{Value, json};

use crate::harness::{Node, eventually};

const RULES: &str = "groups: [{name: g, interval: 1s, rules: [{record: two, expr: vector(2)}]}]\n";
const WITHOUT: &str = "rule_files: [my.rules]\n";

fn lines(file: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    whole.map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn queries_are_logged_with_their_origin() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("my.rules"), RULES).unwrap();
    let config = format!("global: {{query_log_file: queries.log}}\n{WITHOUT}");
    let node = Node::start_in(folder.path(), &config, &["--web.enable-lifecycle"]);
    let file = folder.path().join("queries.log");
    let moved = folder.path().join("queries.log.1");
    let requested = |file: &Path, path: &str| {
        lines(file).into_iter().find(|line| line["httpRequest"]["path"] == path && line["msg"] == "promql query logged")
    };
    assert_eq!(node.get("/api/v1/query_range?query=up&start=0&end=3600&step=5").0, 200);
    eventually("the query is logged", || requested(&file, "/api/v1/query_range").is_some());
    let line = requested(&file, "/api/v1/query_range").unwrap();
    let start = "1970-01-01T00:00:00.000Z";
    let end = "1970-01-01T01:00:00.000Z";
    assert_eq!(line["params"], json!({"query": "up", "start": start, "end": end, "step": 5}));
    assert_eq!(line["httpRequest"]["clientIP"], "127.0.0.1");
    let group = json!({"file": folder.path().join("my.rules"), "name": "g"});
    eventually("rules are logged", || lines(&file).iter().any(|line| line["ruleGroup"] == group));

    std::fs::rename(&file, &moved).unwrap();
    assert_eq!(node.post("/-/reload", &[], b"").0, 200);
    assert_eq!(node.get("/api/v1/query?query=after").0, 200);
    eventually("a new file is written", || requested(&file, "/api/v1/query").is_some());

    let job = "scrape_configs: [{job_name: new, static_configs: [{targets: ['127.0.0.1:1']}]}]";
    let broken = format!("global: {{query_log_file: no/such/folder/q.log}}\n{job}\n");
    std::fs::write(folder.path().join("config.yml"), broken).unwrap();
    let (status, reason) = node.post("/-/reload", &[], b"");
    assert!(status == 500 && reason.contains("can't create json log file"), "{status} {reason}");
    assert_eq!(node.data("/api/v1/targets")["activeTargets"], json!([]), "nothing of it is in force");
    assert!(node.get("/metrics").1.contains("\nprometheus_engine_query_log_enabled 1\n"));

    std::fs::write(folder.path().join("config.yml"), WITHOUT).unwrap();
    assert_eq!(node.post("/-/reload", &[], b"").0, 200);
    assert!(node.get("/metrics").1.contains("\nprometheus_engine_query_log_enabled 0\n"));
}
