//! Tests of flags, subcommands and exit codes.

mod shared_flags;

use std::os::unix::process::CommandExt as _;
use std::process::Output;

use crate::harness::{NO_SCRAPES, Node, binary, eventually, now_ms};

pub fn run(arguments: &[&str]) -> Output {
    binary().args(arguments).output().unwrap()
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn unknown_flags_and_bad_values_exit_2() {
    for arguments in [&["server", "--no-such-flag"][..], &["server", "--query.timeout=soon"], &["nonsense"]] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(!output.stderr.is_empty());
    }
}

#[test]
fn a_size_in_the_units_of_kubernetes_is_refused_with_the_valid_units() {
    let output = run(&["server", "--memory.limit=4Gi"]);
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("unknown unit Gi in 4Gi") && stderr.contains("MiB, GiB, TiB"), "{stderr}");
}

#[test]
fn the_version_begins_as_that_of_the_program_that_the_binary_is_named_after() {
    for (name, expected) in [
        ("prometheus", "prometheus, version 3.17.0 (branch: pharos-"),
        ("alertmanager", "alertmanager, version 0.35.1 (branch: pharos-"),
        ("amtool", "amtool, version 0.35.1 (branch: pharos-"),
        ("pharos", concat!("pharos ", env!("CARGO_PKG_VERSION"), " (speaks")),
    ] {
        let output = binary().arg0(name).arg("--version").output().unwrap();
        assert!(output.status.success() && text(&output.stdout).starts_with(expected), "{output:?}");
    }
}

#[test]
fn retention_rules_and_limits_are_checked_without_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("document.yml").display().to_string();
    for (kind, content, code, expected) in [
        ("retention", "retention: [{tenant: a, keep: 1d}]", 0, "SUCCESS"),
        ("retention", "retention:\n- tenant:\n  keep: 1d\n", 1, "FAILED: rule 1 of retention: `tenant` has no value"),
        ("retention", "retention: [{match: '{a=', keep: 1d}]", 1, "FAILED: rule 1 of retention: match: "),
        ("limits", "tenants: {a: {series_limit: 5}}", 0, "SUCCESS"),
        ("limits", "tenants: {a: {series: 5}}", 1, "FAILED: "),
    ] {
        std::fs::write(&file, content).unwrap();
        let output = run(&["check", kind, &file]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(text(&output.stdout).starts_with(&format!("{file} {expected}")), "{output:?}");
    }
}

#[test]
fn a_rule_test_may_have_a_million_samples_and_a_comment_without_a_space() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("test.yml");
    let content = "tests:\n- input_series: [{series: a, values: 1x1000000}]\n  promql_expr_test:\n  \
                   - expr: \"a\"#c\n    eval_time: 1m\n    exp_samples: [{labels: a, value: 1}]\n";
    std::fs::write(&file, content).unwrap();
    let output = run(&["test", "rules", file.to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn agent_flags_exit_3_and_unknown_features_stop_the_start() {
    let output = run(&["server", "--storage.agent.path=x"]);
    assert_eq!(output.status.code(), Some(3));
    assert!(text(&output.stderr).contains("can only be used in agent mode: [\"--storage.agent.path\"]"));
    assert_eq!(run(&["server", "--agent"]).status.code(), Some(3));
    // The missing file would stop a server that has accepted the flag.
    let output = run(&["server", "--enable-feature=nope", "--config.file=/no/such/file.yml"]);
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("--enable-feature=nope: unknown feature nope;"), "{stderr}");
}

#[test]
fn a_configuration_that_does_not_load_exits_2_and_says_where() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("bad.yml");
    std::fs::write(&config, "global:\n  scrape_intervall: 5s\n").unwrap();
    let output = run(&["server", &format!("--config.file={}", config.display()), "--web.listen-address=127.0.0.1:0"]);
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("scrape_intervall") && stderr.contains('2'), "{stderr}");
    let missing = run(&["server", "--config.file=/no/such/file.yml", "--web.listen-address=127.0.0.1:0"]);
    assert_eq!(missing.status.code(), Some(2), "{}", text(&missing.stderr));
}

#[test]
fn a_missing_web_configuration_ends_the_start_and_says_why_once() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.yml");
    std::fs::write(&config, NO_SCRAPES).unwrap();
    let output = run(&["server", &format!("--config.file={}", config.display()), "--web.config.file=/no/such/web.yml"]);
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert_eq!(stderr.matches("No such file or directory").count(), 1, "{stderr}");
}

#[test]
fn help_has_examples_and_exits_0() {
    for arguments in [&["--help"][..], &["server", "--help"], &["query", "--help"], &["check", "config", "--help"]] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(0));
        assert!(text(&output.stdout).contains("Example"), "{arguments:?}");
    }
}

#[test]
fn check_config_accepts_a_valid_file_and_refuses_an_invalid_one() {
    let folder = tempfile::tempdir().unwrap();
    let good = folder.path().join("good.yml");
    let bad = folder.path().join("bad.yml");
    std::fs::write(&good, "scrape_configs:\n  - job_name: a\n    static_configs: [{targets: ['x:1']}]\n").unwrap();
    std::fs::write(&bad, "scrape_configs:\n  - job_name: a\n  - job_name: a\n").unwrap();
    let output = run(&["check", "config", good.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stdout));
    assert!(text(&output.stdout).contains("SUCCESS"));
    let output = run(&["check", "config", bad.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        text(&output.stdout).contains("found multiple scrape configs with job name \"a\""),
        "{}",
        text(&output.stdout)
    );
}

#[test]
fn check_config_reads_the_files_that_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.yml");
    for (block, missing) in [
        ("authorization: {credentials_file: token}", "token"),
        ("tls_config: {ca_file: ca.pem}", "ca.pem"),
        ("http_sd_configs: [{url: 'http://x', basic_auth: {username: u, password_file: pass}}]", "pass"),
    ] {
        std::fs::write(&config, format!("scrape_configs:\n  - job_name: a\n    {block}\n")).unwrap();
        let output = run(&["check", "config", config.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(1), "{block}");
        assert!(text(&output.stdout).contains(missing), "{}", text(&output.stdout));
    }
}

#[test]
fn check_config_has_the_flags_of_promtool() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.yml");
    std::fs::write(&config, "rule_files: [gone.yml]\nscrape_configs:\n  - {job_name: a, scrape_interval: 10m}\n")
        .unwrap();
    for (flags, code, expected) in [
        (&[][..], 1, "gone.yml\" does not point to an existing file"),
        (&["--syntax-only"], 0, "SUCCESS"),
        (&["--syntax-only", "--lint=all"], 0, "too long scrape interval found"),
        (&["--syntax-only", "--lint=too-long-scrape-interval", "--lint-fatal"], 3, "job: a, interval: 10m"),
        (&["--syntax-only", "--lint=none", "--lint-fatal"], 0, "SUCCESS"),
    ] {
        let output = run(&[&["check", "config", config.to_str().unwrap()][..], flags].concat());
        assert_eq!(output.status.code(), Some(code), "{flags:?}");
        assert!(text(&output.stdout).contains(expected), "{flags:?}: {}", text(&output.stdout));
    }
}

#[test]
fn check_web_config_reads_the_certificates_too() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("web.yml");
    let checked = |content: &str| {
        std::fs::write(&file, content).unwrap();
        let output = run(&["check", "web-config", file.to_str().unwrap()]);
        (output.status.code(), text(&output.stdout))
    };
    assert_eq!(checked("basic_auth_users: {}\n"), (Some(0), format!("{} SUCCESS\n", file.display())));
    let (code, printed) = checked("tls_server_config: {cert_file: c.pem, key_file: k.pem}\n");
    assert!(code == Some(1) && printed.contains("FAILED") && printed.contains("c.pem"), "{printed}");
}

#[test]
fn the_log_follows_the_level_of_the_configuration() {
    let node = Node::start(NO_SCRAPES, &["--web.enable-lifecycle"]);
    node.get("/api/v1/labels");
    node.reconfigure("runtime: {log_level: debug}\n");
    node.get("/api/v1/labels");
    let log = node.wait_for_log("msg=\"request completed\"");
    let (before, _) = log.split_once("Loading configuration file").unwrap_or_else(|| panic!("no reload: {log}"));
    assert!(!before.contains("level=DEBUG"), "{log}");
}

#[test]
fn output_that_nobody_reads_is_no_failure() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.yml");
    std::fs::write(&config, NO_SCRAPES).unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = binary()
        .args(["check", "config", config.to_str().unwrap()])
        .stdout(writer)
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap()
        .wait_with_output()
        .unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
}

#[test]
fn query_prints_a_table_or_json() {
    let node = Node::start(NO_SCRAPES, &[]);
    let now = now_ms();
    assert_eq!(node.write(&[(&[("__name__", "up"), ("job", "x")], &[(now, 1.0)])]).0, 204);
    let output = run(&["query", "instant", &node.url(""), "up"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    assert!(text(&output.stdout).contains("up{job=\"x\"}"), "{}", text(&output.stdout));
    let output = run(&["query", "instant", &node.address, "up", "-o", "json"]);
    let response: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(response["result"][0]["value"][1], "1");
    let output = run(&["query", "range", &node.url(""), "up", "--step=1m"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let output = run(&["query", "instant", &node.url(""), "up{"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("parse error"), "{}", text(&output.stderr));
}

#[test]
fn test_promql_counts_and_names_the_failing_line() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("a.test");
    std::fs::write(&script, "load 1m\n  x 1 2 3\n\neval instant at 2m x\n  x 3\n\neval instant at 2m x\n  x 4\n")
        .unwrap();
    let output = run(&["test", "promql", script.to_str().unwrap()]);
    let stdout = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{stdout}");
    assert!(stdout.contains("a.test 1/2") && stdout.contains("line 7"), "{stdout}");

    std::fs::write(&script, "load 1m\n  evals 1\n\neval instant at 0 1\n  1\n\neval_fail instant at 0 1\n\nlod\n")
        .unwrap();
    let output = run(&["test", "promql", script.to_str().unwrap()]);
    let stdout = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{stdout}");
    assert!(stdout.contains("a.test 0/2") && stdout.contains("line 9"), "{stdout}");
}

#[test]
fn sigterm_ends_cleanly_and_keeps_the_data() {
    let mut node = Node::start(NO_SCRAPES, &[]);
    let now = now_ms();
    assert_eq!(node.write(&[(&[("__name__", "kept")], &[(now, 7.0)])]).0, 204);
    assert_eq!(node.terminate(), 0);
    node.restart();
    assert_eq!(node.number("kept", None), Some(7.0));
}

#[test]
fn sigterm_while_the_store_opens_ends_cleanly() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::launch_in(folder.path(), NO_SCRAPES, &[]);
    assert_eq!(node.terminate(), 0);
}

#[test]
fn sighup_while_the_store_opens_reloads_afterwards() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::launch_in(folder.path(), "global: {scrape_interval: 31s}\n", &[]);
    std::fs::write(folder.path().join("config.yml"), "global: {scrape_interval: 32s}\n").unwrap();
    node.signal("HUP");
    eventually("the new configuration is in force", || {
        let (status, body) = node.get("/api/v1/status/config");
        status == 200 && body.contains("scrape_interval: 32s")
    });
}

#[test]
fn called_prometheus_it_is_a_server() {
    let folder = tempfile::tempdir().unwrap();
    let link = folder.path().join("prometheus");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_pharos"), &link).unwrap();
    let output = std::process::Command::new(link).arg("--help").output().unwrap();
    assert!(text(&output.stdout).contains("--web.listen-address"));
}

#[test]
fn auto_reload_applies_a_changed_configuration() {
    let node = Node::start(NO_SCRAPES, &["--config.auto-reload", "--config.auto-reload-interval=1s"]);
    std::fs::write(node.folder.join("config.yml"), "scrape_configs: [{job_name: fresh}]\n").unwrap();
    eventually("the job is there", || node.get("/api/v1/scrape_pools").1.contains("fresh"));
}

#[test]
fn check_healthy_and_ready_probe_a_server() {
    let node = Node::start(NO_SCRAPES, &[]);
    for (command, response) in [("healthy", "Prometheus Server is Healthy."), ("ready", "Prometheus Server is Ready.")]
    {
        let output = run(&["check", command, &format!("--url=http://{}", node.address)]);
        assert!(output.status.success(), "{}", text(&output.stderr));
        assert_eq!(text(&output.stderr), format!("  SUCCESS: {response}\n"));
        // Nothing listens on this port.
        let output = run(&["check", command, "--url=127.0.0.1:1"]);
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output.stderr).starts_with("  FAILED: http://127.0.0.1:1/-/"), "{}", text(&output.stderr));
    }
}

#[test]
fn manual_pages_and_completions_have_the_flags() {
    let folder = tempfile::tempdir().unwrap();
    let pages = folder.path().join("new/man1");
    assert!(run(&["man", pages.to_str().unwrap()]).status.success());
    for (page, flag) in [("pharos-server.1", "storage.path"), ("pharos-alertmanager.1", "config.file")] {
        let page = std::fs::read_to_string(pages.join(page)).unwrap();
        assert!(page.contains(flag), "{page}");
    }
    for shell in ["bash", "zsh", "fish"] {
        let script = text(&run(&["completion", shell]).stdout);
        assert!(script.contains("storage.path") && script.contains("alertmanager"), "{shell}: {script}");
    }
}
