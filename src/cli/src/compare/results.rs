//! Compares the results of expressions.
//!
//! Values are compared only while both sides hold the same samples. At times at which each scrapes for itself, or
//! Thanos merges [replicas], only the label sets are.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{BlockSpan, TimeRange, TimestampMs};
use pharos_promql::{ParserOptions, ValueType, parse_expr};
use serde_json::Value;

use super::expressions::Expressions;
use super::refusal::Unanswered;
use super::report::Findings;
use super::scope::Scope;
use super::shape::Shape;
use super::side::{Matrix, Reading, Side, Sides, Vector, number};
use super::windows::{DAY_MS, MINUTE_MS};
use super::{recorded, replicas};
use crate::table::time;

/// The number of times at which an expression is compared, besides the end of the range.
const STEPS: i64 = 24;
/// A longer range is queried time by time, because Thanos fetches all chunks between the steps of a range query.
const RANGE_QUERY_MAX_MS: i64 = 2 * DAY_MS;
/// One scraper may see a series begin or end this much earlier than another.
const PHASE_MAX_MS: i64 = 2 * MINUTE_MS;
/// A difference is confirmed this much later, because Prometheus 2 includes a sample at the very start of a range.
const CONFIRMATION_DELAY_MS: i64 = 7;
/// The order of additions changes the last digits of a sum.
const RELATIVE_TOLERANCE: f64 = 1e-9;

#[derive(Debug)]
enum Verdict {
    Equal,
    /// At some times, only the label sets could be compared.
    EqualLabels,
    Empty,
    Different(String),
}

pub(super) async fn compare(
    sides: &Sides,
    expressions: &Expressions,
    scope: &Scope,
    found: &mut Findings,
) -> Result<(), Unanswered> {
    found.not_checked.extend(expressions.left_out.iter().cloned());
    found.record("the rules", expressions.rules_error.clone().map_or(Ok(()), Err));
    let has_uneven_start = scope.has_uneven_start(sides).await?;

    let mut by_values = 0;
    let mut by_labels = 0;
    for query in BTreeSet::from_iter(expressions.rules.keys().chain(&expressions.logged)) {
        let verdict = Box::pin(judge(sides, query, scope, has_uneven_start)).await;
        match found.record(query, verdict) {
            Some(Verdict::Equal) => by_values += 1,
            Some(Verdict::EqualLabels) => by_labels += 1,
            Some(Verdict::Empty) => found.empty += 1,
            Some(Verdict::Different(text)) => found.differ(
                format!("{query}: {text}"),
                "Resolve the other differences first. Then query this series on both sides, and see docs/manual/differences.md.",
            ),
            None if found.gives_up() => break,
            None => {}
        }
    }
    found.equal += by_values + by_labels;
    found.coverage.push(format!(
        "{by_values} equal expressions by their values and {by_labels} by their label sets, at about {} times since {}",
        STEPS + 1,
        time(scope.raw.start_ms)
    ));

    if !found.gives_up() {
        recorded::compare(sides, scope, expressions, has_uneven_start, found).await;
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
    found.record("the rules", expressions.rules_error.clone().map_or(Ok(()), Err));
    let mut users = BTreeMap::<String, BTreeSet<&str>>::new();
    for (query, names) in &expressions.rules {
        for selector in Shape::from_query(query).selectors {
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

async fn judge(sides: &Sides, query: &str, scope: &Scope, has_uneven_start: bool) -> Result<Verdict, Unanswered> {
    let range = scope.raw;
    let shape = admit(sides, query, range.end_ms).await?;
    let comparable_from_ms = range.start_ms.saturating_add(if has_uneven_start { shape.reach_ms } else { 0 });
    let mut old = evaluate(&sides.old, query, range).await?;
    let mut new = evaluate(&sides.new, query, range).await?;

    let mut is_compared = false;
    let mut by_labels = false;
    let mut has_read_replicas = false;
    let mut undecided = None;
    for at in BTreeSet::from_iter(old.keys().chain(new.keys()).copied()) {
        let results = [old.remove(&at), new.remove(&at)].map(Option::unwrap_or_default);
        let is_equal = of_values(&results, &shape).is_none();
        if !is_equal && at < comparable_from_ms {
            undecided.get_or_insert(format!("at {}, it reads history that only one side still has", time(at)));
            continue;
        }
        if !is_equal && shape.reads_alerts && at < range.end_ms {
            undecided.get_or_insert(format!("at {}, it reads alerts that each side has evaluated itself", time(at)));
            continue;
        }
        is_compared |= results.iter().all(|result| !result.is_empty());
        if is_equal {
            continue;
        }

        let at = at + CONFIRMATION_DELAY_MS;
        let inputs = compare_inputs(sides, scope, &shape, at).await?;
        if inputs.has_replicas && !std::mem::replace(&mut has_read_replicas, true) {
            for selector in &shape.bare_selectors {
                match replicas::altered_sample(sides, selector, at).await {
                    Ok(Some(text)) => return Ok(Verdict::Different(text)),
                    // The coverage says that only the label sets were compared.
                    Ok(None) | Err(Unanswered::TooLarge(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }

        let is_exact = inputs.shares_samples && !inputs.has_replicas;
        by_labels |= !is_exact;
        let difference = if is_exact {
            of_values(&sides.instant(query, at).await?, &shape)
        } else if of_labels(&results).is_none() {
            None
        } else if inputs.shares_targets && shape.selects_by_value {
            // A value near a threshold may be on either side of it.
            let reason = format!("at {}, each side has its own samples, whose values select other series", time(at));
            undecided.get_or_insert(reason);
            None
        } else {
            lasting_difference(sides, query, at).await?
        };
        if let Some(text) = difference {
            return Ok(Verdict::Different(format!("at {}, {text}", time(at))));
        }
    }

    match undecided {
        Some(reason) => Err(Unanswered::Unsupported(reason)),
        None if !is_compared => Ok(Verdict::Empty),
        None if by_labels => Ok(Verdict::EqualLabels),
        None => Ok(Verdict::Equal),
    }
}

/// Evaluates an expression at evenly spaced times, and at the end of the range.
async fn evaluate(side: &Side, query: &str, range: BlockSpan) -> Result<Matrix, Unanswered> {
    let step_ms = ((range.end_ms - range.start_ms) / STEPS / 1000).max(1) * 1000;
    let last_ms = BlockSpan::aligned(range.end_ms, step_ms).start_ms;
    let first_ms = BlockSpan::aligned(range.start_ms, step_ms).end_ms.min(last_ms);

    let mut results = Matrix::new();
    if range.end_ms - range.start_ms <= RANGE_QUERY_MAX_MS {
        results = side.range(query, TimeRange::new(first_ms, last_ms), step_ms).await?;
    } else {
        for at in (first_ms..=last_ms).step_by(step_ms as usize) {
            results.insert(at, side.instant(query, at).await?);
        }
    }
    results.insert(range.end_ms, side.instant(query, range.end_ms).await?);
    Ok(results)
}

/// Describes a series that only one side returns, unless the other side does so a little earlier or later.
async fn lasting_difference(sides: &Sides, query: &str, at: TimestampMs) -> Result<Option<String>, Unanswered> {
    let [mut old, mut new] = sides.instant(query, at).await?;
    let later_ms = (at + PHASE_MAX_MS).min(chrono::Utc::now().timestamp_millis());
    for near_ms in [at - PHASE_MAX_MS, later_ms] {
        let [near_old, near_new] = sides.instant(query, near_ms).await?;
        old.retain(|labels, _| new.contains_key(labels) || !near_new.contains_key(labels));
        new.retain(|labels, _| old.contains_key(labels) || !near_old.contains_key(labels));
    }
    Ok(of_labels(&[old, new]))
}

/// What the selectors of an expression read on the two sides.
#[derive(Debug)]
struct Inputs {
    /// The targets that both sides have were scraped at the same times.
    shares_samples: bool,
    shares_targets: bool,
    /// Thanos may then read other samples within a range, even if the newest ones are the same.
    has_replicas: bool,
}

async fn compare_inputs(sides: &Sides, scope: &Scope, shape: &Shape, at: TimestampMs) -> Result<Inputs, Unanswered> {
    let mut inputs = Inputs { shares_samples: true, shares_targets: true, has_replicas: scope.has_replicas };
    for selector in &shape.selectors {
        let [old, new] = sample_times(sides, selector, at).await?;
        inputs.shares_samples &=
            old.iter().all(|(labels, old)| new.get(labels).is_none_or(|new| number(old) == number(new)));
        inputs.shares_targets &= old.keys().eq(new.keys());
        // The replicas of a Ruler have no `up`, by which those of the scope were found.
        if inputs.shares_samples && !inputs.has_replicas {
            inputs.has_replicas = replicas::are_merged(&sides.old, selector, at, Reading::RAW).await?;
        }
    }
    Ok(inputs)
}

/// Fails for an expression whose results cannot be compared, or are too large.
async fn admit(sides: &Sides, query: &str, at: TimestampMs) -> Result<Shape, Unanswered> {
    let shape = Shape::from_query(query);
    if shape.is_arbitrary {
        return Err(Unanswered::Unsupported("it selects arbitrary series".to_owned()));
    }
    // Older servers ignore the parameter `limit`. The line break ends a comment.
    if parse_expr(query, &ParserOptions::ALL).is_ok_and(|expr| expr.value_type() == ValueType::Vector) {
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
        Err(Unanswered::Unsupported(_) | Unanswered::TooLarge(_)) => of("up").await,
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
            let shape = Shape::from_query(query);
            let results =
                [old, new].map(|(name, value)| Vector::from([(LabelSet::from_pairs([("i", name)]), value.into())]));
            assert_eq!(of_values(&results, &shape).is_some(), differs, "{query}: {results:?}");
        }
    }
}
