//! What the syntax of an expression says about how its results can be compared.

use std::collections::BTreeSet;

use pharos_model::matcher::MatchOp;
use pharos_promql::ast::{AggregateOp, Binary, BinaryOp, Call, Cardinality};
use pharos_promql::duration::DurationValue;
use pharos_promql::{Expr, ExprKind, ParserOptions, ValueType, parse_expr};

use super::windows::MINUTE_MS;

/// Each side evaluates its own alerts, and Pharos has none of their series from between the import and its rules' start.
pub(super) const ALERT_METRICS: [&str; 2] = ["ALERTS", "ALERTS_FOR_STATE"];
/// How far back a selector without a range reads by default.
const LOOKBACK_MS: i64 = 5 * MINUTE_MS;
/// Functions whose result can depend for their whole range on one sample, which only one scraper may have taken.
const SENSITIVE_FUNCTIONS: [&str; 7] =
    ["changes", "idelta", "irate", "max_over_time", "min_over_time", "quantile_over_time", "resets"];

#[derive(Debug, Default)]
pub(super) struct Shape {
    pub selectors: BTreeSet<String>,
    /// The same selectors without their offsets, so that a range can follow them.
    pub bare_selectors: BTreeSet<String>,
    /// Whether the values of samples decide which series are returned.
    pub selects_by_value: bool,
    /// Whether it chooses arbitrarily among equal values.
    pub has_ties: bool,
    /// Whether it chooses arbitrarily among all series.
    pub is_arbitrary: bool,
    /// Whether one sample more or less can change its values a lot.
    pub is_sensitive: bool,
    /// Whether it selects one of the [`ALERT_METRICS`].
    pub reads_alerts: bool,
    /// How far back it reads.
    pub reach_ms: i64,
}

impl Shape {
    /// An expression that cannot be parsed has the default shape. The servers say whether it is invalid for them too.
    pub(super) fn from_query(query: &str) -> Self {
        parse_expr(query, &ParserOptions::ALL).map(|expr| Self::from_expr(&expr)).unwrap_or_default()
    }

    fn from_expr(expr: &Expr) -> Self {
        let mut shape = Self { reach_ms: reach_ms(expr), ..Self::default() };
        expr.walk(&mut |node| {
            // The second argument of `info` is no query of its own.
            if let Some(selector) = node.selector().filter(|selector| !selector.bypass_empty_matcher_check) {
                shape.reads_alerts |= selector.name.as_deref().is_some_and(|name| ALERT_METRICS.contains(&name));
                let mut plain = selector.clone();
                plain.anchored = false;
                plain.smoothed = false;
                shape.selectors.insert(plain.to_string());
                plain.offset = DurationValue::Ms(0);
                plain.at = None;
                shape.bare_selectors.insert(plain.to_string());
            }
            match &node.kind {
                ExprKind::Binary(binary) => shape.selects_by_value |= binary.op.is_comparison(),
                ExprKind::Call(call) => shape.is_sensitive |= SENSITIVE_FUNCTIONS.contains(&call.function.name),
                ExprKind::Aggregate(aggregate) => {
                    shape.has_ties |= matches!(aggregate.op, AggregateOp::Topk | AggregateOp::Bottomk);
                    shape.is_arbitrary |= matches!(aggregate.op, AggregateOp::Limitk | AggregateOp::LimitRatio);
                    shape.selects_by_value |= shape.has_ties || aggregate.op == AggregateOp::CountValues;
                }
                _ => {}
            }
        });
        shape
    }
}

fn reach_ms(expr: &Expr) -> i64 {
    let ms = |duration: &DurationValue| if let DurationValue::Ms(ms) = duration { *ms } else { 0 };
    let own_ms = match &expr.kind {
        ExprKind::Vector(selector) => LOOKBACK_MS.saturating_add(ms(&selector.offset)),
        ExprKind::Matrix(matrix) => ms(&matrix.range).saturating_add(ms(&matrix.selector.offset)),
        ExprKind::Subquery(subquery) => ms(&subquery.range).saturating_add(ms(&subquery.offset)),
        _ => 0,
    };
    own_ms.saturating_add(expr.children().into_iter().map(reach_ms).max().unwrap_or_default()).max(0)
}

/// Prints an expression as it was before it had to tell the series with these labels from those of other servers.
pub(super) fn without_labels(query: &str, labels: &[(String, String)]) -> Option<String> {
    let is_other = |name: &String| labels.iter().all(|(own, _)| own != name);
    let mut expr = parse_expr(query, &ParserOptions::ALL).ok()?;
    expr.walk_mut(&mut |node| {
        if let Some(selector) = node.selector_mut() {
            selector.matchers.retain(|matcher| {
                matcher.op != MatchOp::Equal || !labels.contains(&(matcher.name.clone(), matcher.value.clone()))
            });
        }
        match &mut node.kind {
            ExprKind::Aggregate(aggregate) if !aggregate.without => aggregate.grouping.retain(is_other),
            ExprKind::Binary(binary) => {
                if let Some(matching) = binary.matching.as_mut().filter(|matching| matching.on) {
                    matching.labels.retain(is_other);
                }
            }
            _ => {}
        }
    });
    Some(expr.to_string())
}

/// Returns whether the results have a label if all selected series have it.
pub(super) fn keeps_label(expr: &Expr, label: &str) -> bool {
    match &expr.kind {
        ExprKind::Number(_) | ExprKind::String(_) => false,
        ExprKind::Vector(_) | ExprKind::Matrix(_) => true,
        ExprKind::Subquery(subquery) => keeps_label(&subquery.expr, label),
        ExprKind::Unary(unary) => keeps_label(&unary.expr, label),
        ExprKind::Paren(inner) => keeps_label(inner, label),
        ExprKind::Call(call) => call_keeps_label(call, label),
        ExprKind::Binary(binary) => operator_keeps_label(binary, label),
        ExprKind::Aggregate(aggregate) => {
            let selects_series = matches!(
                aggregate.op,
                AggregateOp::Topk | AggregateOp::Bottomk | AggregateOp::Limitk | AggregateOp::LimitRatio
            );
            let is_grouped = aggregate.grouping.iter().any(|name| name == label) != aggregate.without;
            (selects_series || is_grouped) && keeps_label(&aggregate.expr, label)
        }
    }
}

fn call_keeps_label(call: &Call, label: &str) -> bool {
    let is_series = |arg: &&Expr| matches!(arg.value_type(), ValueType::Vector | ValueType::Matrix);
    let Some(input) = call.args.iter().find(is_series) else { return false };
    match call.function.name {
        "scalar" => false,
        "absent" | "absent_over_time" => input.without_parens().selector().is_some_and(|selector| {
            selector.matchers.iter().any(|matcher| matcher.name == label && matcher.op == MatchOp::Equal)
        }),
        "label_replace" | "label_join" => {
            let target = call.args.get(1).map(|arg| &arg.kind);
            matches!(target, Some(ExprKind::String(name)) if name.text() == label) || keeps_label(input, label)
        }
        _ => keeps_label(input, label),
    }
}

fn operator_keeps_label(binary: &Binary, label: &str) -> bool {
    let left = keeps_label(&binary.lhs, label);
    let right = keeps_label(&binary.rhs, label);
    let has_two_vectors = [&binary.lhs, &binary.rhs].iter().all(|side| side.value_type() == ValueType::Vector);
    let is_in = |names: &[String]| names.iter().any(|name| name == label);
    match &binary.matching {
        _ if !has_two_vectors => left || right,
        _ if binary.op == BinaryOp::Or => left && right,
        Some(matching) if !binary.op.is_set() => match matching.card {
            Cardinality::ManyToOne => left || (right && is_in(&matching.include)),
            Cardinality::OneToMany => right || (left && is_in(&matching.include)),
            _ => left && is_in(&matching.labels) == matching.on,
        },
        _ => left,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aggregation_and_matching_decide_whether_a_label_is_kept() {
        for (query, is_kept) in [
            ("rate(x[5m]) > 1", true),
            ("1 - x / y", true),
            ("sum(x)", false),
            ("sum by (cluster) (x)", true),
            ("sum without (cluster) (x)", false),
            ("histogram_quantile(0.9, sum by (le) (x))", false),
            ("topk(3, x)", true),
            ("x / on (job) y", false),
            ("x / ignoring (job) y", true),
            ("sum by (job) (x) * on (job) group_left (cluster) y", true),
            ("x and on (job) y", true),
            ("x or vector(0)", false),
            ("absent(up)", false),
            ("absent(up{cluster='eu'})", true),
        ] {
            assert_eq!(keeps_label(&parse_expr(query, &ParserOptions::ALL).unwrap(), "cluster"), is_kept, "{query}");
        }
    }
}
