//! Dependency analysis that splits a group's rules into batches. The rules of a batch are evaluated before any of them
//! is written, so no rule may read the output of an earlier rule in its batch.

use pharos_model::labels::METRIC_NAME;
use pharos_promql::ast::{Expr, ExprKind, VectorSelector};
use pharos_promql::{ParserOptions, parse_expr};
use pharos_template::Template;

use super::alert::{ALERT_NAME, ALERTS, ALERTS_FOR_STATE};
use super::group::{Group, Rule};

/// The indexes of a group's rules, in batches that are evaluated in order.
pub(crate) type Batches = Vec<Vec<usize>>;

/// Maximum number of rules in a batch, whose results are held in memory until they are written.
const BATCH_MAX: usize = 20;

/// Enables all language features, because the expressions have already been validated.
const EVERYTHING: ParserOptions = ParserOptions::ALL;

/// Keeps the rules in order, and batches consecutive rules that do not depend on each other.
pub(crate) fn sequential(group: &Group) -> Batches {
    let mut batches: Batches = Vec::new();
    for (at, rule) in group.rules.iter().enumerate() {
        let reads_any = |batch: &Vec<usize>| batch.iter().any(|before| reads(rule, &group.rules[*before]));
        match batches.last_mut().filter(|batch| batch.len() < BATCH_MAX && !reads_any(batch)) {
            Some(batch) => batch.push(at),
            None => batches.push(vec![at]),
        }
    }
    batches
}

/// Returns the batches without their recording rules.
pub(crate) fn only_alerting(group: &Group, batches: &[Vec<usize>]) -> Batches {
    let is_alerting = |at: &usize| matches!(group.rules[*at], Rule::Alerting(_));
    let kept = batches.iter().map(|batch| batch.iter().copied().filter(is_alerting).collect::<Vec<_>>());
    kept.filter(|batch| !batch.is_empty()).collect()
}

/// Returns whether `rule` may read a series that `other` writes.
fn reads(rule: &Rule, other: &Rule) -> bool {
    let has_query = |template: &Template| template.text().contains("query");
    let has_template_queries = match rule {
        Rule::Recording(_) => false,
        Rule::Alerting(rule) => rule.labels.values().chain(rule.annotations.values()).any(has_query),
    };
    let Ok(expression) = parse_expr(rule.query(), &EVERYTHING) else { return true };
    let is_read = |selector: &VectorSelector| {
        !selector.matchers.iter().any(|matcher| matcher.name == METRIC_NAME) || is_selected(selector, other)
    };
    has_template_queries || selectors(&expression).into_iter().any(is_read)
}

/// Returns the batches for concurrent evaluation. First come the rules that read no other rule's series, together. Then
/// come the rules that both read and are read, one at a time. The remaining rules come last, together.
pub(crate) fn concurrent(group: &Group) -> Batches {
    let rules = &group.rules;
    let singly = || (0..rules.len()).map(|at| vec![at]).collect();

    let mut reads = vec![false; rules.len()];
    let mut is_read = vec![false; rules.len()];
    for (at, rule) in rules.iter().enumerate() {
        let Ok(expression) = parse_expr(rule.query(), &EVERYTHING) else { return singly() };
        for selector in selectors(&expression) {
            // A selector without a metric name may read any rule's series.
            if !selector.matchers.iter().any(|matcher| matcher.name == METRIC_NAME) {
                return singly();
            }
            for (before, _) in rules[..at].iter().enumerate().filter(|(_, before)| is_selected(selector, before)) {
                (reads[at], is_read[before]) = (true, true);
            }
        }
    }

    let positions = |wanted: fn(bool, bool) -> bool| -> Vec<usize> {
        (0..rules.len()).filter(|at| wanted(reads[*at], is_read[*at])).collect()
    };
    let both = positions(|reads, is_read| reads && is_read).into_iter().map(|at| vec![at]);
    let batches =
        [positions(|reads, _| !reads)].into_iter().chain(both).chain([positions(|reads, is_read| reads && !is_read)]);
    batches.flat_map(|batch| batch.chunks(BATCH_MAX).map(<[usize]>::to_vec).collect::<Vec<_>>()).collect()
}

fn selectors(expression: &Expr) -> Vec<&VectorSelector> {
    let mut selectors = Vec::new();
    expression.walk(&mut |expr| match &expr.kind {
        ExprKind::Vector(selector) => selectors.push(selector),
        ExprKind::Matrix(matrix) => selectors.push(&matrix.selector),
        _ => {}
    });
    selectors
}

/// Returns whether a selector may match a series that `rule` writes.
fn is_selected(selector: &VectorSelector, rule: &Rule) -> bool {
    let matches = |label: &str, value: &str| {
        selector.matchers.iter().filter(|matcher| matcher.name == label).all(|matcher| matcher.matches(value))
    };
    match rule {
        Rule::Recording(rule) => matches(METRIC_NAME, &rule.name),
        Rule::Alerting(rule) => {
            [ALERTS, ALERTS_FOR_STATE].iter().any(|name| matches(METRIC_NAME, name)) && matches(ALERT_NAME, &rule.name)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::check::{UnknownKeys, read_groups};
    use super::*;

    fn check(expressions: &[&str], expected: &[&[usize]]) {
        let rule = |(at, text): (usize, &&str)| format!("{{record: r{at}, expr: '{text}'}}");
        let mut rules: Vec<String> = expressions.iter().enumerate().map(rule).collect();
        rules[0] = format!("{{alert: A, expr: '{}'}}", expressions[0]);
        let text = format!("groups: [{{name: g, rules: [{}]}}]", rules.join(", "));
        let group = read_groups(&text, UnknownKeys::Rejected, &EVERYTHING).unwrap().groups.remove(0);
        assert_eq!(concurrent(&group), expected, "{expressions:?}");
    }

    #[test]
    fn rules_are_written_before_one_that_reads_them() {
        let check = |rules: &str, expected: &[&[usize]]| {
            let text = format!("groups: [{{name: g, rules: [{rules}]}}]");
            let group = read_groups(&text, UnknownKeys::Rejected, &EVERYTHING).unwrap().groups.remove(0);
            assert_eq!(sequential(&group), expected, "{rules}");
        };
        check("{record: a, expr: up}, {record: b, expr: up}, {alert: A, expr: up == 0}", &[&[0, 1, 2]]);
        check(
            "{record: a, expr: up}, {record: b, expr: a}, {record: c, expr: up}, {record: d, expr: a}",
            &[&[0], &[1, 2, 3]],
        );
        check("{record: a, expr: up}, {record: b, expr: '{job=\"a\"}'}", &[&[0], &[1]]);
        check("{record: a, expr: up}, {alert: A, expr: up, annotations: {b: '{{ query \"a\" }}'}}", &[&[0], &[1]]);
        check("{alert: A, expr: up}, {record: b, expr: ALERTS}", &[&[0], &[1]]);
    }

    #[test]
    fn rules_wait_for_those_that_they_read() {
        check(&["up", "up", "sum(up)"], &[&[0, 1, 2]]);
        check(&["up", "up", "rate(r1[5m])", "r2 + r1", "r2"], &[&[0, 1], &[2], &[3, 4]]);
        check(&["up", "r2", "up"], &[&[0, 1, 2]]);
        check(&["up", "ALERTS", "ALERTS{alertname=\"B\"}"], &[&[0, 2], &[1]]);
        check(&["up", "{job=\"a\"}"], &[&[0], &[1]]);
        check(&["up", "up", "{__name__=~\"r.*\"}"], &[&[0, 1], &[2]]);
    }
}
