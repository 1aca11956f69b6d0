//! Tells what a selector can match from its matchers alone, without looking at any series.

use crate::labels::METRIC_NAME;
use crate::matcher::{MatchOp, Matcher};

/// Returns the metric names that a selector is limited to, if it lists them.
pub fn names_of(selector: &[Matcher]) -> Option<&[String]> {
    selector.iter().filter(|it| it.name == METRIC_NAME).filter_map(values_of).min_by_key(|names| names.len())
}

/// Formats a selector in PromQL syntax.
pub fn selector_text(selector: &[Matcher]) -> String {
    format!("{{{}}}", selector.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
}

/// Returns the values that satisfy a matcher, if it lists them.
fn values_of(matcher: &Matcher) -> Option<&[String]> {
    match matcher.op {
        MatchOp::Equal => Some(std::slice::from_ref(&matcher.value)),
        MatchOp::Regex => matcher.regex()?.literal_set(),
        MatchOp::NotEqual | MatchOp::NotRegex => None,
    }
}

/// Returns whether the selector's matchers of a label all accept a value.
pub fn allows(selector: &[Matcher], label: &str, value: &str) -> bool {
    selector.iter().filter(|it| it.name == label).all(|it| it.matches(value))
}

/// Returns `false` if it is certain that no series matches both selectors.
pub fn may_overlap(one: &[Matcher], other: &[Matcher]) -> bool {
    leaves_values(one, other) && leaves_values(other, one)
}

/// Returns whether `other` allows one of the values of each matcher that lists them.
fn leaves_values(selector: &[Matcher], other: &[Matcher]) -> bool {
    selector
        .iter()
        .all(|it| values_of(it).is_none_or(|values| values.iter().any(|value| allows(other, &it.name, value))))
}

/// Returns whether it is certain that each series of the selector satisfies `wanted`.
pub fn implies(selector: &[Matcher], wanted: &Matcher) -> bool {
    let all_satisfy = |values: &[String]| values.iter().all(|value| wanted.matches(value));
    selector.iter().any(|it| it == wanted || (it.name == wanted.name && values_of(it).is_some_and(all_satisfy)))
}
