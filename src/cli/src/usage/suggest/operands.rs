//! Finds variables that stand for a whole metric. The text has `$` in place of each variable.
//!
//! A variable to the right of a metric and an operator, as in `load > $limit`, is taken for a number, unless the values
//! of some variable are the names of metrics.

use pharos_model::labels::METRIC_NAME;
use pharos_promql::{Function, ValueType};

use super::nameless::{QUOTES, is_word};

const AGGREGATIONS: [&str; 14] = [
    "sum",
    "avg",
    "min",
    "max",
    "count",
    "group",
    "stddev",
    "stdvar",
    "topk",
    "bottomk",
    "quantile",
    "count_values",
    "limitk",
    "limit_ratio",
];
const SET_OPERATORS: [&str; 3] = ["and", "or", "unless"];
const MATCHING_KEYWORDS: [&str; 4] = ["on", "ignoring", "group_left", "group_right"];
const OPERATOR_SIGNS: [char; 10] = ['+', '-', '*', '/', '%', '^', '<', '>', '=', '!'];

pub(super) fn has_variable_operand(text: &str) -> bool {
    let has_names = lists_metric_names(text);
    let is_operand = |before: &str| {
        has_names && before.trim_end_matches(|it: char| it == '(' || it.is_whitespace()).ends_with(OPERATOR_SIGNS)
    };
    let has_metric = |text: &str| {
        text.match_indices('$').any(|(at, _)| is_operand(&text[..at]) || is_metric(&text[..at], &text[at + 1..]))
    };
    expressions(text).any(has_metric) || text.match_indices("$)").any(|(at, _)| is_aggregated(&text[..at]))
}

/// Returns whether Grafana fills a variable with `metrics(...)` or `label_values(..., __name__)`.
fn lists_metric_names(text: &str) -> bool {
    let ends_lookup =
        |(at, _)| enclosing_call(&text[..at]).is_some_and(|(callee, _)| last_word(callee) == "label_values");
    text.contains("metrics(") || text.match_indices(METRIC_NAME).any(ends_lookup)
}

/// Returns the text from each key `expr` to the next key. Elsewhere, `up and $host` may be a title.
fn expressions(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices("expr").filter_map(move |(at, key)| {
        let value = text[at + key.len()..].trim_start_matches(QUOTES).trim_start().strip_prefix([':', '='])?;
        let value = value.trim_start().trim_start_matches(['"', '\'', '|']);
        let ends_key = |at: &usize| {
            let (before, after) = value.split_at(*at);
            before.trim_end_matches(QUOTES).ends_with(char::is_alphabetic)
                && (before.ends_with(QUOTES) || after[1..].starts_with(char::is_whitespace))
        };
        Some(&value[..value.match_indices(':').map(|(at, _)| at).find(ends_key).unwrap_or(value.len())])
    })
}

/// Returns whether a variable is the last argument of an aggregation, which is recognizable under any key.
fn is_aggregated(before: &str) -> bool {
    before.trim_end().ends_with(['(', ',']) && enclosing_call(before).is_some_and(|(callee, _)| is_aggregation(callee))
}

/// The labels of `by` or `without` can stand between an aggregation and its arguments.
fn is_aggregation(callee: &str) -> bool {
    callee.ends_with(')') || AGGREGATIONS.contains(&last_word(callee).as_str())
}

fn is_metric(before: &str, after: &str) -> bool {
    let next = after.trim_start();
    let is_function = ["(", "by ", "by(", "without"].iter().any(|start| next.starts_with(*start));
    if before.ends_with(is_word) || after.starts_with(is_word) || is_function {
        return false;
    }

    let before = without_constants(before);
    if before.is_empty() || next.starts_with(['{', '[']) {
        return true;
    }

    if let Some(labels) = before.strip_suffix(')') {
        return enclosing_call(labels)
            .is_some_and(|(callee, _)| MATCHING_KEYWORDS.contains(&last_word(callee).as_str()));
    }
    if !before.ends_with(['(', ',']) {
        let word = last_word(before);
        return SET_OPERATORS.contains(&word.as_str()) || MATCHING_KEYWORDS.contains(&word.as_str());
    }

    let Some((callee, position)) = enclosing_call(before) else { return false };
    let name = last_word(callee);
    match Function::by_name(&name) {
        _ if is_aggregation(callee) || name.contains('$') => !next.starts_with(','),
        Some(function) => matches!(function.args.get(position), Some(ValueType::Vector | ValueType::Matrix)),
        None => SET_OPERATORS.contains(&name.as_str()),
    }
}

/// Removes the numbers, signs and plain parentheses at the end, after which an expression still needs its metric.
fn without_constants(mut text: &str) -> &str {
    loop {
        text = text.trim_end();
        let Some(left) = text.strip_suffix(OPERATOR_SIGNS).or(text.strip_suffix('(')) else { return text };
        let left = left.trim_end();
        let before_word = left.trim_end_matches(|it: char| is_word(it) || it == '.');
        let word = &left[before_word.len()..];
        if left.ends_with([')', '}', ']']) || !(word.is_empty() || word.parse::<f64>().is_ok()) {
            return text;
        }
        text = before_word;
    }
}

/// Returns the text before the innermost open parenthesis, and the position of the argument at which `text` ends.
fn enclosing_call(text: &str) -> Option<(&str, usize)> {
    let mut depth = 0_usize;
    let mut position = 0;
    for (at, character) in text.char_indices().rev() {
        match character {
            '(' if depth == 0 => return Some((text[..at].trim_end(), position)),
            ',' if depth == 0 => position += 1,
            '(' | '{' | '[' => depth = depth.checked_sub(1)?,
            ')' | '}' | ']' => depth += 1,
            _ => {}
        }
    }
    None
}

fn last_word(text: &str) -> String {
    text[text.trim_end_matches(is_word).len()..].to_lowercase()
}
