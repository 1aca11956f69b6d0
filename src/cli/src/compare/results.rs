//! Compares the results of expressions.
//!
//! Values are compared only while both sides hold the same samples. At times at which each scrapes for itself, only
//! the label sets are.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{BlockSpan, TimeRange, TimestampMs};
use pharos_promql::ast::AggregateOp;
use pharos_promql::{Expr, ExprKind, ParserOptions, ValueType, parse_expr};
use serde_json::Value;

use super::expressions::Expressions;
use super::report::Findings;
use super::side::{Sides, Unanswered, Vector, number};
use crate::table::time;

/// The number of times at which an expression is compared, besides the end of the range.
const STEPS: i64 = 24;
/// A difference is confirmed this much later, because Prometheus 2 includes a sample at the very start of a range.
const CONFIRMATION_DELAY_MS: i64 = 7;
/// The order of additions changes the last digits of a sum.
const RELATIVE_TOLERANCE: f64 = 1e-9;

#[derive(Debug)]
enum Verdict {
    Equal,
    Empty,
    Different(String),
}

/// What decides how the results of an expression can be compared.
#[derive(Debug, Default)]
struct Shape {
    selectors: BTreeSet<String>,
    /// Whether the values of samples decide which series are returned.
    selects_by_value: bool,
    /// Whether it chooses arbitrarily among equal values.
    has_ties: bool,
    /// Whether it chooses arbitrarily among all series.
    is_arbitrary: bool,
}

impl Shape {
    fn from_expr(expr: &Expr) -> Self {
        let mut shape = Self::default();
        expr.walk(&mut |node| {
            // The second argument of `info` is no query of its own.
            if let Some(selector) = node.selector().filter(|selector| !selector.bypass_empty_matcher_check) {
                let mut plain = selector.clone();
                plain.anchored = false;
                plain.smoothed = false;
                shape.selectors.insert(plain.to_string());
            }
            match &node.kind {
                ExprKind::Binary(binary) => shape.selects_by_value |= binary.op.is_comparison(),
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

pub(super) async fn compare(
    sides: &Sides,
    expressions: &Expressions,
    range: BlockSpan,
    found: &mut Findings,
) -> Result<(), Unanswered> {
    found.not_checked.extend(expressions.left_out.iter().cloned());
    for query in BTreeSet::from_iter(expressions.rules.keys().chain(&expressions.logged)) {
        let verdict = judge(sides, query, range).await;
        match found.record(query, verdict) {
            Some(Verdict::Equal) => found.equal += 1,
            Some(Verdict::Empty) => found.empty += 1,
            Some(Verdict::Different(text)) => found.differ(
                format!("{query}: {text}"),
                "Resolve the other differences first. Then query this series on both sides, and see docs/manual/differences.md.",
            ),
            None if found.gives_up() => break,
            None => {}
        }
    }
    Ok(())
}

/// Finds the selectors of rules that match series only in the old system.
pub(super) async fn blind_selectors(
    sides: &Sides,
    expressions: &Expressions,
    at: TimestampMs,
    found: &mut Findings,
) -> Result<(), Unanswered> {
    let mut users = BTreeMap::<String, BTreeSet<&str>>::new();
    for (query, names) in &expressions.rules {
        for selector in parse_expr(query, &ParserOptions::ALL).iter().flat_map(|expr| Shape::from_expr(expr).selectors)
        {
            users.entry(selector).or_default().extend(names.iter().map(String::as_str));
        }
    }
    for (selector, names) in users {
        let counts = match found.record(&selector, sides.instant(&format!("count({selector})"), at).await) {
            Some(counts) => counts,
            None if found.gives_up() => break,
            None => continue,
        };
        match counts.map(|count| count.is_empty()) {
            [true, true] => found.empty += 1,
            [false, false] => found.equal += 1,
            [true, false] => found.notes.push(format!("{selector} matches series only in Pharos")),
            [false, true] => found.differ(
                format!(
                    "{selector} matches series only in the old system, which leaves these rules blind: {}",
                    Vec::from_iter(names).join(", ")
                ),
                "Give Pharos the job, the recording rule or the sender of these series, with the same labels.",
            ),
        }
    }
    Ok(())
}

async fn judge(sides: &Sides, query: &str, range: BlockSpan) -> Result<Verdict, Unanswered> {
    let shape = admit(sides, query, range.end_ms).await?;
    let step_ms = ((range.end_ms - range.start_ms) / STEPS / 1000).max(1) * 1000;
    let last_ms = BlockSpan::aligned(range.end_ms, step_ms).start_ms;
    let steps = TimeRange::new(BlockSpan::aligned(range.start_ms, step_ms).end_ms.min(last_ms), last_ms);
    let mut old = sides.old.range(query, steps, step_ms).await?;
    let mut new = sides.new.range(query, steps, step_ms).await?;
    let [old_end, new_end] = sides.instant(query, range.end_ms).await?;
    old.insert(range.end_ms, old_end);
    new.insert(range.end_ms, new_end);
    let mut verdict = Verdict::Empty;
    let mut undecided_at = None;
    for at in BTreeSet::from_iter(old.keys().chain(new.keys()).copied()) {
        let results = [old.remove(&at), new.remove(&at)].map(Option::unwrap_or_default);
        if results.iter().all(|result| !result.is_empty()) {
            verdict = Verdict::Equal;
        }
        if of_values(&results, &shape).is_none() {
            continue;
        }
        let at = at + CONFIRMATION_DELAY_MS;
        let difference = match compare_inputs(sides, &shape, at).await? {
            Inputs::SameSamples => of_values(&sides.instant(query, at).await?, &shape),
            _ if of_labels(&results).is_none() => None,
            // A value near a threshold may be on either side of it.
            Inputs::SameTargets if shape.selects_by_value => {
                undecided_at.get_or_insert(at);
                None
            }
            _ => of_labels(&sides.instant(query, at).await?),
        };
        if let Some(text) = difference {
            return Ok(Verdict::Different(format!("at {}, {text}", time(at))));
        }
    }
    let reason = |at| format!("at {}, each side has its own samples, whose values select other series", time(at));
    undecided_at.map_or(Ok(verdict), |at| Err(Unanswered::Unsupported(reason(at))))
}

/// What the selectors of an expression read on the two sides.
#[derive(Debug)]
enum Inputs {
    /// The targets that both sides have were scraped at the same times.
    SameSamples,
    SameTargets,
    Different,
}

async fn compare_inputs(sides: &Sides, shape: &Shape, at: TimestampMs) -> Result<Inputs, Unanswered> {
    let mut shares_samples = true;
    let mut shares_targets = true;
    for selector in &shape.selectors {
        let [old, new] = sample_times(sides, selector, at).await?;
        shares_samples &= old.iter().all(|(labels, old)| new.get(labels).is_none_or(|new| number(old) == number(new)));
        shares_targets &= old.keys().eq(new.keys());
    }
    Ok(match (shares_samples, shares_targets) {
        (true, _) => Inputs::SameSamples,
        (false, true) => Inputs::SameTargets,
        (false, false) => Inputs::Different,
    })
}

/// Fails for an expression whose results cannot be compared, or are too large.
async fn admit(sides: &Sides, query: &str, at: TimestampMs) -> Result<Shape, Unanswered> {
    let Ok(expr) = parse_expr(query, &ParserOptions::ALL) else {
        // The servers say whether it is invalid for both of them.
        return Ok(Shape::default());
    };
    let shape = Shape::from_expr(&expr);
    if shape.is_arbitrary {
        return Err(Unanswered::Unsupported("it selects arbitrary series".to_owned()));
    }
    // Older servers ignore the parameter `limit`. The line break ends a comment.
    if expr.value_type() == ValueType::Vector {
        let count = sides.old.instant(&format!("count({query}\n)"), at).await?;
        sides.old.check_series(count.values().find_map(number).unwrap_or_default() as usize)?;
    }
    Ok(shape)
}

/// Returns the time of each target's newest sample that a selector matches.
async fn sample_times(sides: &Sides, selector: &str, at: TimestampMs) -> Result<[Vector; 2], Unanswered> {
    let of = async |selector: &str| sides.instant(&format!("max by (job, instance) (timestamp({selector}))"), at).await;
    match of(selector).await {
        // `timestamp` fails for series that differ only in their names, and misses those that have ended within a range.
        Err(Unanswered::Unsupported(_)) => of("up").await,
        Ok(times) if times.iter().all(Vector::is_empty) => of("up").await,
        times => times,
    }
}

fn of_labels([old, new]: &[Vector; 2]) -> Option<String> {
    let only = |one: &Vector, other: &Vector, side: &str| {
        one.keys().find(|labels| !other.contains_key(*labels)).map(|labels| format!("only {side} returns {labels}"))
    };
    only(old, new, "the old system").or_else(|| only(new, old, "Pharos"))
}

fn of_values(results @ [old, new]: &[Vector; 2], shape: &Shape) -> Option<String> {
    let sorted = |vector: &Vector| {
        let mut values = Vec::from_iter(vector.values().cloned());
        values.sort_by(|one, other| number(one).unwrap_or_default().total_cmp(&number(other).unwrap_or_default()));
        Value::Array(values)
    };
    if shape.has_ties && is_close(&sorted(old), &sorted(new)) {
        return None;
    }
    of_labels(results).or_else(|| {
        let (labels, value) = old.iter().find(|(labels, value)| !is_close(value, &new[*labels]))?;
        Some(format!("{labels} is {} in Pharos, but {value} in the old system", new[labels]))
    })
}

/// Compares numbers, or histograms by all their numbers.
fn is_close(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_close(one, other))
        }
        (Value::Object(fields), Value::Object(others)) => {
            fields.len() == others.len() && fields.iter().all(|(name, one)| is_close(one, &other[name]))
        }
        _ if one == other => true,
        _ => number(one).zip(number(other)).is_some_and(|(one, other)| {
            (one - other).is_finite() && (one - other).abs() <= RELATIVE_TOLERANCE * one.abs().max(other.abs())
        }),
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;

    use super::*;

    #[test]
    fn rounding_and_ties_are_no_differences() {
        for (query, old, new, differs) in [
            ("x", ("a", "0.3"), ("a", "0.30000000000000004"), false),
            ("x", ("a", "NaN"), ("a", "NaN"), false),
            ("x", ("a", "+Inf"), ("a", "1"), true),
            ("x", ("a", "1"), ("b", "1"), true),
            ("topk(1, x)", ("a", "1"), ("b", "1"), false),
            ("topk(1, x)", ("a", "1"), ("b", "2"), true),
        ] {
            let shape = Shape::from_expr(&parse_expr(query, &ParserOptions::ALL).unwrap());
            let results =
                [old, new].map(|(name, value)| Vector::from([(LabelSet::from_pairs([("i", name)]), value.into())]));
            assert_eq!(of_values(&results, &shape).is_some(), differs, "{query}: {results:?}");
        }
    }
}
