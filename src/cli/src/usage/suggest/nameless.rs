//! Finds the selectors of dashboards that name no metric. Only the stored series can tell what those select.
//!
//! The text has `$` in place of each variable. A matcher that cannot be resolved is left out, which selects more.

use std::collections::BTreeSet;

use pharos_model::labels::METRIC_NAME;
use pharos_model::{MatchOp, Matcher};

/// The words that can stand before a selector without being its name.
const KEYWORDS: [&str; 10] =
    ["and", "or", "unless", "atan2", "bitand", "bitor", "bitxor", "bool", "group_left", "group_right"];
pub(super) const QUOTES: [char; 3] = ['"', '\'', '`'];
const OPERATORS: [(&str, MatchOp); 4] =
    [("=~", MatchOp::Regex), ("!~", MatchOp::NotRegex), ("!=", MatchOp::NotEqual), ("=", MatchOp::Equal)];

/// Returns the matchers of each selector, as PromQL without the braces. An empty text selects every metric.
pub(super) fn selectors(text: &str) -> BTreeSet<String> {
    let starts = text.match_indices('{').map(|(at, _)| at).filter(|at| may_precede(&text[..*at]));
    starts.filter_map(|at| matchers(&text[at + 1..])).map(|matchers| matchers.join(",")).collect()
}

pub(super) fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_:$".contains(character)
}

fn may_precede(before: &str) -> bool {
    let trimmed = before.trim_end_matches(' ');
    let word = &trimmed[trimmed.trim_end_matches(is_word).len()..];
    let is_name = !word.is_empty() && !word.ends_with(':') && !KEYWORDS.contains(&word.to_lowercase().as_str());
    // Two braces begin a template, and the lookup of a variable's values is browsing.
    !is_name && !before.ends_with('{') && !trimmed.ends_with("label_values(") && !trimmed.ends_with("label_names(")
}

/// Reads what follows a brace. Returns `None` if that is no selector, or one that names its metrics.
fn matchers(mut rest: &str) -> Option<Vec<String>> {
    let mut known = Vec::new();
    let mut is_selector = false;
    loop {
        rest = rest.trim_start_matches(|it: char| it.is_whitespace() || it == ',');
        if let Some(after) = rest.strip_prefix('}') {
            // A pipe follows the selector of a log query.
            return (is_selector && !after.trim_start().starts_with('|')).then_some(known);
        }

        let ends_name = |it: char| !is_word(it) && !it.is_alphabetic() && it != '.';
        let (name, after) = quoted(rest).unwrap_or_else(|| rest.split_at(rest.find(ends_name).unwrap_or(0)));
        let after = after.trim_start();
        if let Some((op, value, after)) = comparison(after) {
            if name == METRIC_NAME && matches!(op, MatchOp::Equal | MatchOp::Regex) {
                return None;
            }
            // The number of backslashes depends on the formats that the expression is nested in.
            if !name.is_empty() && !name.contains('$') && !value.contains(['$', '\\']) {
                known.extend(Matcher::new(op, name, value).map(|matcher| matcher.to_string()));
            }
            rest = after;
        } else if name == "$" && after.starts_with([',', '}']) {
            rest = after;
        } else {
            // The last value may have been cut at a quote.
            known.pop();
            return is_selector.then_some(known);
        }

        is_selector = true;
    }
}

/// Returns the operator, the value and the remaining text.
fn comparison(text: &str) -> Option<(MatchOp, &str, &str)> {
    let (op, rest) = OPERATORS.iter().find_map(|(sign, op)| Some((*op, text.strip_prefix(sign)?.trim_start())))?;
    let (value, rest) = quoted(rest).or_else(|| Some(("$", rest.strip_prefix('$')?)))?;
    Some((op, value, rest))
}

pub(super) fn quoted(text: &str) -> Option<(&str, &str)> {
    let quote = text.chars().next().filter(|it| QUOTES.contains(it))?;
    text[1..].split_once(quote)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_certain_matchers_of_a_selector_without_a_name_are_kept() {
        for (text, expected) in [
            (r#"{"expr": "count({job = 'a', pod=~"$", $})"}"#, Some(r#"job="a""#)),
            (r#"up or {__name__!="up"}"#, Some(r#"__name__!="up""#)),
            (r#"count({service.name="a"})"#, Some(r#""service.name"="a""#)),
            (r#"expr: {job="$"}"#, Some("")),
            ("'{job=''a''}'", Some("")),
            (r#"up {job="a"} + {"my.name", job="a"} + {job="a", __name__=~"x.*"}"#, None),
            (r#"label_values({job="a"}, pod) {{ $ }} {} {app="a"} |= "error""#, None),
        ] {
            assert_eq!(Vec::from_iter(selectors(text)), Vec::from_iter(expected), "{text}");
        }
    }
}
