use futures::executor::block_on;
use pharos_alerting::budget::{AlertBudget, Peers, Reports, Use};
use pharos_model::clock::ManualClock;
use pharos_model::sample::stale_nan;
use pharos_promql::ParserOptions;

use super::super::check::{UnknownKeys, read_groups};
use super::super::order::sequential;
use super::*;
use crate::alert::Alert;
use crate::testing::Metrics;

/// Evaluates a group `times` times, 10 ms apart, calling `before` ahead of each evaluation. Returns the rules' errors
/// from the last one.
fn evaluate(store: &Metrics, group: &str, times: i64, before: impl Fn(TimestampMs)) -> Vec<Option<String>> {
    evaluate_from(store, group, times, |at, _| before(at))
}

/// The same, but `before` may change the state.
fn evaluate_from(
    store: &Metrics,
    group: &str,
    times: i64,
    before: impl Fn(TimestampMs, &mut GroupState),
) -> Vec<Option<String>> {
    let text = format!("groups:\n- name: g\n  {}\n", group.replace('\n', "\n  "));
    let group = read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups.remove(0);
    let external_labels = LabelSet::from_pairs([("region", "eu")]);
    let clock = ManualClock::default();
    let external_url = "http://h".into();
    let batches = sequential(&group);
    let batches = Some(&batches[..]);
    let context = EvaluationContext {
        store,
        clock: &clock,
        external_labels,
        external_url,
        batches,
        permits: None,
        log: None,
        recordings: None,
    };
    let mut state = GroupState::new(&group);
    for at in (1..=times).map(|time| time * 10) {
        before(at, &mut state);
        block_on(context.evaluate(&group, &mut state, at, &|_, _| {})).unwrap();
    }
    state.rules.into_iter().map(|rule| rule.error.or(rule.limit_error).or(rule.template_error)).collect()
}

#[test]
fn a_rule_sees_the_output_of_the_previous_rule() {
    let store = Metrics::default();
    store.put("up", "1", 5, 7.0);
    let errors =
        evaluate(&store, "rules:\n- {record: one, expr: up}\n- {record: two, expr: one, labels: {b: c}}", 1, |_| {});
    assert_eq!(errors, [None, None]);
    assert_eq!(store.written("two"), [r#"{a="1", b="c"} 10 7"#]);
}

#[test]
fn rules_that_read_nothing_of_each_other_are_written_at_once() {
    let store = Metrics::default();
    store.put("up", "1", 5, 7.0);
    let rules = "rules:\n- {record: one, expr: up}\n- {record: two, expr: up}\n- {alert: A, expr: up}\n- {record: three, expr: two}\n\
                 - {record: one, expr: up, labels: {b: c}}";
    assert_eq!(evaluate(&store, rules, 1, |_| {}), vec![None; 5]);
    assert_eq!(store.writes(), 2);
    assert_eq!(store.written("three"), [r#"{a="1"} 10 7"#]);
    assert_eq!(store.written("one"), [r#"{a="1"} 10 7"#, r#"{a="1", b="c"} 10 7"#]);
}

#[test]
fn rules_that_share_a_write_each_get_their_own_error() {
    let store = Metrics::default();
    store.put("up", "1", 5, 7.0);
    store.put("up", "2", 5, 7.0);
    store.put("late", "2", 99, 1.0);
    let rules = "rules:\n- {record: a, expr: nothing}\n- {record: b, expr: up}\n- {record: late, expr: up}\n- {record: c, expr: up}";
    let late = Some("out of order sample".to_owned());
    assert_eq!(evaluate(&store, rules, 1, |_| {}), [None, None, late, None]);
    assert_eq!((store.writes(), store.written("late").len(), store.written("c").len()), (1, 2, 2));
    let errors = evaluate(&store, &rules.replace("late", "unwritable"), 1, |_| {});
    assert_eq!(errors, [None, None, Some("there is no leader".to_owned()), None]);
}

#[test]
fn a_series_that_goes_over_to_another_rule_does_not_end() {
    let store = Metrics::default();
    store.put("up", "1", 5, 1.0);
    store.put("up", "2", 5, stale_nan());
    store.put("down", "1", 5, stale_nan());
    evaluate(&store, "rules: [{record: r, expr: up}, {record: r, expr: down}]", 2, |at| {
        if at == 20 {
            store.put("up", "1", at, stale_nan());
            store.put("down", "1", at, 3.0);
        }
    });
    assert_eq!(store.written("r"), [r#"{a="1"} 10 1, 20 3"#]);
}

#[test]
fn a_series_ends_when_its_rule_has_it_no_more() {
    let store = Metrics::default();
    store.put("up", "1", 5, 1.0);
    store.put("up", "2", 5, 1.0);
    evaluate(&store, "rules: [{record: r, expr: up}]", 2, |at| {
        store.put("up", "2", at, if at == 20 { stale_nan() } else { 1.0 })
    });
    assert_eq!(store.written("r"), [r#"{a="1"} 10 1, 20 1"#, r#"{a="2"} 10 1, 20 stale"#]);
}

#[test]
fn alerts_write_their_state_and_end_the_one_before() {
    let store = Metrics::default();
    store.put("up", "1", 5, 1.0);
    evaluate(&store, "rules: [{alert: A, expr: up, for: 10ms, labels: {v: '{{ $value }}'}}]", 2, |_| {});
    let alerts = [
        r#"{a="1", alertname="A", alertstate="firing", v="1"} 20 1"#,
        r#"{a="1", alertname="A", alertstate="pending", v="1"} 10 1, 20 stale"#,
    ];
    assert_eq!(store.written("ALERTS"), alerts);
    assert_eq!(store.written("ALERTS_FOR_STATE"), [r#"{a="1", alertname="A", v="1"} 10 0, 20 0"#]);
}

#[test]
fn alerts_have_no_type_or_unit_but_their_templates_see_them() {
    let store = Metrics::default();
    store.put_series(LabelSet::from_pairs([("__name__", "up"), ("__type__", "gauge")]), 5, 1.0);
    evaluate(&store, "rules: [{alert: A, expr: up, labels: {__unit__: s, t: '{{ $labels.__type__ }}'}}]", 1, |_| {});
    assert_eq!(store.written("ALERTS"), [r#"{alertname="A", alertstate="firing", t="gauge"} 10 1"#]);
    assert_eq!(store.written("ALERTS_FOR_STATE"), [r#"{alertname="A", t="gauge"} 10 0"#]);
}

#[test]
fn an_alert_that_began_with_a_type_keeps_it_until_it_is_resolved() {
    let store = Metrics::default();
    let up = LabelSet::from_pairs([("__name__", "up"), ("__type__", "gauge")]);
    evaluate_from(&store, "rules: [{alert: A, expr: up, for: 10ms}]", 4, |at, state| {
        store.put_series(up.clone(), at, if at == 30 { stale_nan() } else { 1.0 });
        if at == 10 {
            let labels = LabelSet::from_pairs([("__type__", "gauge"), ("alertname", "A")]);
            Arc::make_mut(&mut state.rules[0].alerts).insert(labels, Alert::pending_since(0));
        }
    });
    let alerts = [
        r#"{__type__="gauge", alertname="A", alertstate="firing"} 10 1, 20 1, 30 stale"#,
        r#"{alertname="A", alertstate="pending"} 40 1"#,
    ];
    assert_eq!(store.written("ALERTS"), alerts);
}

#[test]
fn expressions_are_evaluated_before_the_rules_time_and_queries_of_templates_at_it() {
    let store = Metrics::default();
    store.put("up", "1", 5, 1.0);
    store.put("up", "1", 9, 2.0);
    let label = "'{{ $value }} {{ query \"up\" | first | value }} {{ now }}'";
    evaluate(&store, &format!("query_offset: 4ms\nrules: [{{alert: A, expr: up, labels: {{v: {label}}}}}]"), 1, |_| {});
    assert_eq!(store.written("ALERTS"), [r#"{a="1", alertname="A", alertstate="firing", v="1 2 0.01"} 6 1"#]);
}

#[test]
fn a_rule_that_fails_says_why_and_the_others_go_on() {
    let store = Metrics::default();
    store.put("up", "1", 5, 1.0);
    store.put("up", "2", 5, 1.0);
    store.put("late", "1", 99, 1.0);
    let rules = "rules:\n- {record: r, expr: broken}\n- {record: r, expr: up, labels: {a: ''}}\n- {alert: A, expr: up, labels: {a: ''}}\n\
                 - {record: late, expr: up}\n- {alert: B, expr: up, labels: {b: '{{ query \"broken\" }}'}}";
    let errors = evaluate(&store, rules, 1, |_| {});
    let errors: Vec<&str> = errors.iter().map(|error| error.as_deref().unwrap_or_default()).collect();
    let same = |of| format!("vector contains metrics with the same labelset after applying {of} labels");
    let template = "error expanding template: error executing template __alert_B:";
    assert_eq!(errors[..4], ["no such thing", &same("rule"), &same("alert"), "out of order sample"]);
    assert!(errors[4].starts_with(template), "{errors:?}");
    assert!(store.written("ALERTS")[0].contains("b=\"<error expanding template: error executing template __alert_B:"));
}

#[test]
fn a_rule_that_panics_fails_alone() {
    let store = Metrics::default();
    store.put("up", "1", 5, 1.0);
    let errors = evaluate(&store, "rules: [{record: a, expr: fatal}, {record: b, expr: up}]", 1, |_| {});
    assert_eq!(errors, [Some("it panicked: a mistake".to_owned()), None]);
    assert_eq!(store.written("b"), [r#"{a="1"} 10 1"#]);
}

#[test]
fn an_alert_with_huge_texts_fails_its_rule_alone() {
    let store = Metrics::default();
    store.put("up", "1", 5, 1.0);
    let text = "x".repeat(300 << 10);
    let rules = format!("rules: [{{alert: A, expr: up, annotations: {{a: {text}}}}}, {{alert: B, expr: up}}]");
    let errors = evaluate(&store, &rules, 1, |_| {});
    let error = errors[0].as_deref().unwrap();
    assert!(error.starts_with("an alert with its labels and annotations has 30") && errors[1].is_none(), "{errors:?}");
}

#[derive(Debug)]
struct Alone;

impl Peers for Alone {
    fn reports(&self) -> Reports<'_> {
        Box::pin(async { Vec::new() })
    }
}

/// Returns a store whose budget holds two small alerts.
fn with_budget() -> Metrics {
    let store = Metrics::default();
    store.alert_account.set(AlertBudget::new(2500, Box::new(Alone)).account("a", Use::Rules)).unwrap();
    store
}

#[test]
fn beyond_the_budget_known_alerts_keep_firing_and_a_summary_fires_for_the_others() {
    let store = with_budget();
    ["3", "4"].into_iter().for_each(|label| store.put("up", label, 5, 1.0));
    let errors = evaluate(&store, "rules: [{alert: A, expr: up, for: 20ms}]", 4, |at| match at {
        20 => store.put("up", "1", at, 1.0),
        30 => store.put("up", "2", at, 1.0),
        _ => {}
    });
    let error = errors[0].as_deref().unwrap();
    assert!(error.starts_with("2 alerts are omitted: ") && error.contains("--alerts.max-memory"), "{error}");
    let firing: Vec<_> = store.written("ALERTS").into_iter().filter(|series| series.contains("firing")).collect();
    let expected = [
        r#"{a="3", alertname="A", alertstate="firing"} 30 1, 40 1"#,
        r#"{a="4", alertname="A", alertstate="firing"} 30 1, 40 1"#,
        // Its `for` began with the first omitted alert, although its labels have changed since.
        r#"{alertname="A", alerts_omitted="true", alertstate="firing"} 40 1"#,
    ];
    assert_eq!(firing, expected);
}

#[test]
fn a_rule_that_fails_releases_what_it_was_charged() {
    let store = with_budget();
    ["1", "2", "3"].into_iter().for_each(|label| store.put("up", label, 5, 1.0));
    let errors = evaluate(&store, "limit: 1\nrules: [{alert: A, expr: up}]", 1, |_| {});
    assert_eq!(errors, [Some("exceeded limit of 1 with 3 alerts".to_owned())]);
    assert_eq!(store.alert_account.get().unwrap().bytes(), 0);
}
