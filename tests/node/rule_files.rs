//! Tests of the output and exit codes of `check rules` and `test rules`.

use crate::command_line::{run, text};
use crate::harness::binary;

#[test]
fn rule_files_are_checked_by_themselves_and_with_their_configuration() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.yml");
    let rules = folder.path().join("rules.yml");
    std::fs::write(&config, "rule_files: [rules.yml]\n").unwrap();
    let rule = |text: &str| format!("groups:\n- name: g\n  rules:\n  - {text}\n  - {text}\n");
    for (content, code, fatal_code, expected) in [
        (rule("{record: a, expr: up}"), 0, 3, "lint error 1 duplicate rule(s) found.\nMetric: a\nLabel(s):\n"),
        (rule("{record: a, expr: up, owner: me}"), 1, 1, "line 4: field owner not found in type rulefmt.Rule\n"),
        (
            rule("{record: a, expr: 'up{'}"),
            1,
            1,
            "rules.yml: 5:23: group \"g\", rule 2, \"a\": could not parse expression: 1:4",
        ),
    ] {
        std::fs::write(&rules, content).unwrap();
        for (what, file) in [("rules", &rules), ("config", &config)] {
            let output = run(&["check", what, file.to_str().unwrap()]);
            let stderr = text(&output.stderr);
            assert_eq!(output.status.code(), Some(code), "{stderr}");
            assert!(stderr.starts_with("  FAILED:\n") && stderr.contains(expected), "{stderr}");
            let output = run(&["check", what, "--lint-fatal", file.to_str().unwrap()]);
            assert_eq!(output.status.code(), Some(fatal_code));
        }
    }
    let output = run(&["check", "rules", "--lint=none", "--ignore-unknown-fields", rules.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1));
    std::fs::write(&rules, rule("{record: a, expr: up, owner: me}")).unwrap();
    let output = run(&["check", "rules", "--lint=none", "--ignore-unknown-fields", rules.to_str().unwrap()]);
    assert_eq!(text(&output.stdout), format!("Checking {}\n  SUCCESS: 2 rules found\n\n", rules.display()));
    assert_eq!(run(&["check", "rules", "/no/such/file.yml"]).status.code(), Some(1));
}

#[test]
fn rules_are_tested_as_by_promtool() {
    let folder = tempfile::tempdir().unwrap();
    let tests = folder.path().join("tests.yml");
    let results = folder.path().join("results.xml");
    std::fs::write(folder.path().join("rules.yml"), "groups: [{name: g, rules: [{record: twice, expr: 2 * up}]}]\n")
        .unwrap();
    let test = |name: &str, value: u8| {
        format!(
            "- name: {name}\n  input_series: [{{series: 'up{{a=\"1\"}}', values: 1 2}}]\n  \
             promql_expr_test: [{{expr: twice, eval_time: 1m, exp_samples: [{{labels: 'twice{{a=\"1\"}}', value: {value}}}]}}]\n"
        )
    };
    std::fs::write(&tests, format!("rule_files: [rules.yml]\ntests:\n{}{}", test("good", 4), test("bad", 5))).unwrap();
    let tests = tests.to_str().unwrap();
    let output = run(&["test", "rules", "--run=^good$", tests]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    assert_eq!(text(&output.stdout), format!("Processing test file: {tests}\n  SUCCESS\n\n"));
    let output = run(&["test", "rules", "--debug", &format!("--junit={}", results.display()), tests]);
    assert_eq!(output.status.code(), Some(1));
    let stderr = text(&output.stderr);
    for part in [
        "  FAILED:\n    expr: \"twice\", time: 1m,\n        exp: {__name__=\"twice\", a=\"1\"} 5E+00\n        got: {__name__=\"twice\", a=\"1\"} 4E+00\n",
        "DEBUG: Dump of all data (input_series and rules) at 1m1s:\n{__name__=\"twice\", a=\"1\"} =>\n4 @[60000]\n",
    ] {
        assert!(stderr.contains(part), "{stderr}");
    }
    let results = std::fs::read_to_string(results).unwrap();
    assert!(results.contains("tests=\"2\" failures=\"1\" errors=\"0\""), "{results}");
}

/// Runs Prometheus' own rule tests, which are read in place from the directory that `PHAROS_PROMETHEUS` names.
#[test]
fn prometheus_own_tests_of_rules_end_as_with_promtool() {
    let Some(folder) = pharos_test_skip::data_folder("PHAROS_PROMETHEUS") else { return };
    let folder = folder.join("cmd/promtool/testdata");
    for (arguments, code) in [
        ("unittest.yml long-period.yml at-modifier-test.yml negative-offset-test.yml", 0),
        ("no-test-group-interval.yml start-time-test.yml", 0),
        ("bad-input-series.yml", 1),
        ("bad-promql.yml", 1),
        ("bad-rules-syntax-test.yml", 1),
        ("bad-rules-error-test.yml", 1),
        ("failing.yml", 1),
        ("experimental-functions-test.yml", 1),
        ("--enable-feature=promql-experimental-functions experimental-functions-test.yml", 0),
        ("--run=correct --run=wrong rules_run.yml", 1),
        ("--run=correct rules_run.yml", 0),
        ("--run=wrong rules_run.yml", 1),
        ("--ignore-unknown-fields rules_run_extrafields.yml", 0),
        ("rules_run_no_fuzzy.yml", 1),
        ("--run=correct rules_run_fuzzy.yml", 0),
        ("--run=wrong rules_run_fuzzy.yml", 1),
    ] {
        // A missing file would also exit with 1.
        for file in arguments.split(' ').filter(|argument| !argument.starts_with("--")) {
            assert!(folder.join(file).is_file(), "the test data does not have {file}");
        }
        let arguments = ["test", "rules"].into_iter().chain(arguments.split(' '));
        let output = binary().args(arguments.clone()).current_dir(&folder).output().unwrap();
        let printed = text(&output.stdout) + &text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{:?}: {printed}", arguments.collect::<Vec<_>>());
    }
}

#[test]
fn rule_tests_accept_experimental_functions_only_with_the_feature_flag() {
    let folder = tempfile::tempdir().unwrap();
    let rules = "groups: [{name: g, rules: [{record: spread, expr: 'mad_over_time(level[5m])'}]}]\n";
    let tests = "rule_files: [rules.yml]
tests:
- input_series: [{series: level, values: 1 3 9}]
  promql_expr_test:
  - {expr: spread, eval_time: 2m, exp_samples: [{labels: spread, value: 2}]}
  - {expr: 'ts_of_max_over_time(level[5m])', eval_time: 2m, exp_samples: [{labels: '{}', value: 120}]}
";
    std::fs::write(folder.path().join("rules.yml"), rules).unwrap();
    std::fs::write(folder.path().join("tests.yml"), tests).unwrap();
    let run_tests = |flags: &[&str]| {
        binary().args(["test", "rules"]).args(flags).arg("tests.yml").current_dir(folder.path()).output().unwrap()
    };

    let enabled = run_tests(&["--enable-feature=promql-experimental-functions"]);
    assert_eq!(enabled.status.code(), Some(0), "{}", text(&enabled.stderr));
    let disabled = run_tests(&[]);
    assert_eq!(disabled.status.code(), Some(1));
    assert!(text(&disabled.stderr).contains("function \"mad_over_time\" is not enabled"), "{}", text(&disabled.stderr));
}
