use pharos_promql::ParserOptions;

use super::check::{UnknownKeys, duplicates, read_groups};
use super::group::{Group, Rule};

fn read(text: &str) -> Vec<Group> {
    let read = read_groups(text, UnknownKeys::Rejected, &ParserOptions::default());
    read.unwrap_or_else(|errors| panic!("{text}: {errors:?}")).groups
}

fn errors(text: &str) -> Vec<String> {
    read_groups(text, UnknownKeys::Rejected, &ParserOptions::default()).expect_err(text)
}

/// Builds a rule file with one group and one rule. `rule` has one key on each line.
fn one_rule(rule: &str) -> String {
    format!("groups:\n- name: g\n  rules:\n  - {}\n", rule.replace('\n', "\n    "))
}

#[test]
fn all_keys_are_read() {
    let text = "groups:\n- name: g\n  interval: 30s\n  query_offset: 0s\n  limit: 7\n  labels: {team: a, x: y}\n  rules:\n  \
                - record: job:up:sum\n    expr: sum by(job)(up)\n    labels: {team: b}\n  \
                - alert: Down\n    expr: up == 0\n    for: 5m\n    keep_firing_for: 1m\n    labels: {severity: '{{ $labels.job }}'}\n    annotations: {summary: down}\n";
    let [group] = &read(text)[..] else { panic!("one group") };
    assert_eq!((group.interval_ms, group.query_offset_ms, group.limit), (Some(30_000), Some(0), 7));
    let [Rule::Recording(recording), Rule::Alerting(alerting)] = &group.rules[..] else { panic!("{:?}", group.rules) };
    assert_eq!(recording.query, "sum by (job) (up)");
    assert_eq!(group.rules[0].labels().into_iter().collect::<Vec<_>>(), [("team", "b"), ("x", "y")]);
    assert_eq!((alerting.hold_ms, alerting.keep_firing_ms), (300_000, 60_000));
    assert_eq!(group.rules[1].labels()["severity"], "{{ $labels.job }}");
}

#[test]
fn an_empty_file_is_one_without_groups() {
    for text in
        ["", "# nothing\n", "groups:\n", "groups: []", "groups:\n- name: g\n", "groups:\n-\n- name: g\n  rules:\n  -\n"]
    {
        assert!(read(text).iter().all(|group| group.rules.is_empty()), "{text}");
    }
    let two = read_groups("groups: []\n---\ngroups: 5\n", UnknownKeys::Rejected, &ParserOptions::default());
    assert!(two.unwrap().has_more_documents);
}

#[test]
fn invalid_rules_are_rejected_with_the_errors_of_prometheus() {
    for (rule, error) in [
        (
            "record: a\nexpr: sum(",
            "5:11: group \"g\", rule 1, \"a\": could not parse expression: 1:5: parse error: unclosed left parenthesis",
        ),
        (
            "record: a\nexpr: |\n  sum(\n    up{a=\"b}\n  )",
            "5:11: group \"g\", rule 1, \"a\": could not parse expression: 2:8: parse error: unterminated quoted string",
        ),
        (
            "record: a\nalert: b\nexpr: up",
            "4:13: 5:12: group \"g\", rule 1, \"b\": only one of 'record' and 'alert' must be set",
        ),
        ("expr: up", "0:0: 0:0: group \"g\", rule 1, \"\": one of 'record' or 'alert' must be set"),
        ("record: a", "0:0: group \"g\", rule 1, \"a\": field 'expr' must be set in rule"),
        ("record: a\nexpr: up\nfor: 1m", "4:13: group \"g\", rule 1, \"a\": invalid field 'for' in recording rule"),
        (
            "record: a\nexpr: up\nannotations: {a: b}",
            "4:13: group \"g\", rule 1, \"a\": invalid field 'annotations' in recording rule",
        ),
        (
            "record: 'a{b=\"c\"}'\nexpr: up",
            "4:13: group \"g\", rule 1, \"a{b=\\\"c\\\"}\": braces present in the recording rule name; should it be in expr?: a{b=\"c\"}",
        ),
        ("alert: A\nexpr: up\nlabels: {__name__: b}", "group \"g\", rule 1, \"A\": invalid label name: __name__"),
        (
            "alert: A\nexpr: up\nannotations: {a: '{{ nosuch }}'}",
            "group \"g\", rule 1, \"A\": annotation \"a\": template: __alert_A:1: function \"nosuch\" not defined",
        ),
        (
            "record: a\nexpr: up\nmetadata: {type: untyped}",
            "6:22: group \"g\", rule 1, \"a\": invalid metric type \"untyped\" in recording rule",
        ),
        (
            "alert: A\nexpr: up\nmetadata: {help: h}",
            "6:15: group \"g\", rule 1, \"A\": invalid field 'metadata' in alerting rule",
        ),
        ("alert: A\nexpr: up\nfor: soon", "not a valid duration string: \"soon\""),
    ] {
        assert_eq!(errors(&one_rule(rule)), [error], "{rule}");
    }
    let twice = errors("groups:\n- name: a\n- name: a\n- rules: []\n");
    assert_eq!(twice, ["3:3: groupname: \"a\" is repeated in the same file", "4:3: Groupname must not be empty"]);
}

#[test]
fn all_decoding_errors_are_reported_at_once() {
    let text = "groups:\n- name: a\n  limit: many\n  labels: 5\n  foo: 2\n  rules:\n  - record: [x]\n    expr: up\n  - 5\n  - record: y\n    \
                expr: {a: b}\n    fro: 1\n    record: z\n  - alert: x\n    labels: {a: b, a: c}\n    annotations: some long text\n- x: 1\n";
    let notified = "yaml: unmarshal errors:\n  \
                line 3: cannot unmarshal !!str `many` into int\n  \
                line 4: cannot unmarshal !!int `5` into map[string]string\n  \
                line 5: field foo not found in type rulefmt.RuleGroup\n  \
                line 7: cannot unmarshal !!seq into string\n  \
                line 9: cannot unmarshal !!int `5` into rulefmt.Rule\n  \
                line 13: mapping key \"record\" already defined at line 10\n  \
                line 15: mapping key \"a\" already defined at line 15\n  \
                line 16: cannot unmarshal !!str `some lo...` into map[string]string\n  \
                line 17: field x not found in type rulefmt.RuleGroup";
    assert_eq!(errors(text), [notified]);
    let text = one_rule("record: a\nexpr: up\nowner: me");
    let read = read_groups(&text, UnknownKeys::Ignored, &ParserOptions::default());
    assert_eq!(read.unwrap().groups[0].rules.len(), 1);
}

#[test]
fn anchors_and_merge_keys_are_expanded() {
    let text = "groups:\n- name: g\n  rules:\n  - &down {alert: A, expr: up == 0, for: 1m, labels: &l {a: b}}\n  \
                - {<<: *down, alert: B, labels: {<<: *l, a: c, d: e}}\n";
    let rules = &read(text)[0].rules;
    let Rule::Alerting(second) = &rules[1] else { panic!("{rules:?}") };
    assert_eq!((second.name.as_str(), second.hold_ms, rules[1].labels().len()), ("B", 60_000, 2));
    assert_eq!(rules[1].labels()["a"], "c");
    let many = |of: &str| format!("[{}]", [of; 10].join(", "));
    let mut bomb = "x0: &x0 [{}]\n".to_owned();
    (1..9).for_each(|i| bomb += &format!("x{i}: &x{i} {}\n", many(&format!("*x{}", i - 1))));
    assert!(errors(&format!("{bomb}groups:\n- labels: *x8\n")).len() == 1);
}

#[test]
fn invalid_yaml_is_rejected_with_its_line() {
    for (text, error) in [
        ("groups:\n- name: a: b\n", "yaml: line 2: mapping values are not allowed in this context"),
        ("groups:\n- name: a\n rules: x\n", "yaml: line 3: did not find expected key"),
        ("groups:\n- name: *x\n", "yaml: line 2: found unknown anchor"),
        ("groups:\n- name: [a\n", "yaml: line 2: unclosed bracket '['"),
        (
            "groups:\n- name:\u{a0}a\n  rules: []\n",
            "yaml: line 3: mapping values are not allowed in this context (line 2, column 8: U+00A0 looks like a space but is not one)",
        ),
    ] {
        assert!(errors(text)[0].starts_with(error), "{text}: {:?}", errors(text));
    }
}

#[test]
fn a_template_of_a_groups_label_is_read_when_its_rule_runs() {
    let text = "groups:\n- name: g\n  labels: {a: '{{'}\n  rules:\n  - {alert: A, expr: up}\n";
    let rules = &read(text)[0].rules;
    let Rule::Alerting(rule) = &rules[0] else { panic!("{rules:?}") };
    assert!(rule.labels["a"].syntax_error().is_some());
}

#[test]
fn rules_that_overwrite_each_other_are_found() {
    let text = "groups:\n- name: g\n  rules:\n  - {record: a, expr: up}\n  - {record: a, expr: down, labels: {x: y}}\n  - {record: a, expr: down}\n  - {record: a, expr: x}\n";
    let groups = read(text);
    assert_eq!(duplicates(&groups).into_iter().collect::<Vec<_>>(), [("a", Default::default())]);
}

#[test]
fn the_type_and_unit_of_a_rule_are_labels_only_with_their_feature() {
    for (metadata, type_and_unit_labels, expected) in [
        ("type: gauge, unit: seconds", false, vec![]),
        ("type: gauge, unit: seconds", true, vec![("__type__", "gauge"), ("__unit__", "seconds")]),
        ("type: counter", true, vec![("__type__", "counter"), ("__unit__", "")]),
        ("unit: bytes", true, vec![("__type__", ""), ("__unit__", "bytes")]),
        ("type: unknown", true, vec![]),
    ] {
        let text = one_rule(&format!("record: a\nexpr: up\nmetadata: {{help: h, {metadata}}}"));
        let parser = ParserOptions { type_and_unit_labels, ..ParserOptions::default() };
        let groups = read_groups(&text, UnknownKeys::Rejected, &parser).unwrap().groups;
        let rule = &groups[0].rules[0];
        assert_eq!(Vec::from_iter(rule.labels()), expected, "{metadata}");
        let Rule::Recording(rule) = rule else { panic!("{rule:?}") };
        assert_eq!(rule.metadata.as_ref().unwrap().help, "h");
    }
}
