//! Tests of the flags that all commands share: `--url`, `--token-file` and `-o json`.

use std::path::Path;
use std::process::Output;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::text;
use crate::auth::{Token, document};
use crate::harness::{NO_SCRAPES, Node, binary, now_ms};
use crate::import::kept_block;

const RULES: &str = "groups: [{name: a, rules: [{record: a, expr: '1'}]}, {name: b, rules: [{record: b, expr: '1'}]}]";

/// A node that enforces `auth.yml`. Commands run in its folder, where the file `token` grants all roles.
struct Protected {
    node: Node,
    folder: TempDir,
}

impl Protected {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let token = Token::new();
        for (name, content) in [
            ("rules.yml", RULES),
            ("alertmanager.yml", "{route: {receiver: a}, receivers: [name: a]}"),
            ("limits.yml", "tenants: {a: {series_limit: 5}}"),
            ("token", &format!("{}\n", token.authorization().strip_prefix("Bearer ").unwrap())),
        ] {
            std::fs::write(folder.path().join(name), content).unwrap();
        }
        let alertmanager = format!("--alertmanager.config.file={}", folder.path().join("alertmanager.yml").display());
        // The block that a test imports is years old.
        let flags = ["--web.enable-admin-api", "--storage.tsdb.retention.time=100y", &alertmanager];
        let node = Node::start_in(folder.path(), "rule_files: [rules.yml]\n", &flags);
        let grants = json!([{"roles": ["operator"]}, {"roles": ["read", "write", "admin"], "tenants": ["*"]}]);
        assert_eq!(token.push(&node, 0, &document(&[token.with_grants(&grants)])).0, 200);
        assert_eq!(token.write(&node, "written"), 204);
        Self { node, folder }
    }

    fn run(&self, line: &str) -> Output {
        run_in(self.folder.path(), &format!("{line} --url={}", self.node.url("")))
    }

    fn json(&self, line: &str) -> Value {
        json_of(&self.run(&format!("{line} --token-file=token -o json")))
    }
}

fn run_in(folder: &Path, line: &str) -> Output {
    binary().current_dir(folder).env("HOME", folder).args(line.split(' ')).output().unwrap()
}

/// Parses the whole standard output of a command that has succeeded.
fn json_of(output: &Output) -> Value {
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

#[test]
fn commands_take_a_url_and_a_token_file_and_print_only_json() {
    let protected = Protected::start();
    std::os::unix::fs::symlink(kept_block(), protected.folder.path().join("block")).unwrap();
    for (line, pointer, expected) in [
        ("query instant written", "/result/0/value/1", json!("1")),
        ("query range vector(1) --since=5m", "/resultType", json!("matrix")),
        ("sql SELECT(7)", "/data/rows/0/0", json!(7)),
        ("check ready", "/success", json!(true)),
        ("rules backfill --list", "", json!([])),
        ("silence query", "", json!([])),
        ("cluster rebalance --timeout=2m", "/success", json!(true)),
        ("cluster status", "/nodes/0/alive", json!(true)),
        ("cluster restart-partitions --dry-run", "/message", json!("no partition is lost")),
        ("cluster config push limits.yml limits.yml", "/message", json!("document limits.yml is at version 1 now")),
        ("cluster config list", "/1/name", json!("limits.yml")),
        ("cluster config get limits.yml", "/version", json!(1)),
        ("cluster config history limits.yml", "/versions/0/version", json!(1)),
        ("cluster config diff limits.yml", "/to", json!(1)),
        ("tenant list", "/0/tenant", json!("anonymous")),
        ("tenant delete a --dry-run", "/success", json!(true)),
        ("import block --dry-run", "/blocks/0/downsampled", json!(false)),
        ("import block", "/blocks/0/success", json!(true)),
        ("store retention", "/rules/0/tenant", json!("anonymous")),
        ("store repair", "/problems", json!([])),
    ] {
        let printed = protected.json(line);
        assert_eq!(printed.pointer(pointer), Some(&expected), "{line}: {printed}");
    }

    let store = |line: &str| json_of(&run_in(protected.folder.path(), &format!("store {line}")));
    assert_eq!(store("ls data -o json"), store("ls data --json"));
    assert_eq!(store("check data -o json")["problems"], json!([]));
    assert_eq!(store("usage data -o json")["label"], "__name__");
    assert_eq!(store("export data exported -o json")["blocks"], 1);
}

#[test]
fn a_missing_or_unusable_token_is_an_error_that_names_the_flag() {
    let protected = Protected::start();
    std::fs::write(protected.folder.path().join("empty"), "\n").unwrap();
    std::fs::write(protected.folder.path().join("http.yml"), "authorization: {credentials_file: token}").unwrap();
    for (line, expected) in [
        ("tenant list", "--token-file=FILE"),
        ("alert", "--token-file=FILE"),
        // This command must not mistake the error for a node that is down, which may always stop.
        ("cluster can-stop --token-file=missing", "--token-file=missing: No such file"),
        ("tenant list --token-file=empty", "must hold only a token"),
        ("tenant list --token-file=token --http.config.file=http.yml", "has credentials too"),
    ] {
        let output = protected.run(line);
        assert!(output.status.code() == Some(1) && text(&output.stderr).contains(expected), "{line}: {output:?}");
    }
}

#[test]
fn tenant_list_counts_the_groups_of_rule_files() {
    assert_eq!(Protected::start().json("tenant list")[0]["ruleGroups"], 2);
}

#[test]
fn a_range_query_covers_the_time_since() {
    let node = Node::start(NO_SCRAPES, &[]);
    let url = node.url("");
    let end = now_ms() / 1000;
    // A flag may stand between the positional URL and the expression.
    let line = format!("query range {url} --since=2h vector(1) --end={end} --step=1h -o json");
    let printed = json_of(&run_in(&node.folder, &line));
    assert_eq!(printed["result"][0]["values"], json!([[end - 7200, "1"], [end - 3600, "1"], [end, "1"]]));
    for line in [
        format!("query range {url} up --since=2h --start=0"),
        format!("query range {url} up --url={url}"),
        format!("query range {url}"),
    ] {
        assert_eq!(run_in(&node.folder, &line).status.code(), Some(2), "{line}");
    }
}
