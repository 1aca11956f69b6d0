//! Finds the metrics that dashboards can select. Their expressions have variables and cannot be parsed, so the text is
//! searched. In doubt, a metric counts as selected, because dropped samples cannot be recovered.

use std::collections::BTreeSet;

use pharos_model::labels::{METRIC_NAME, is_legacy_metric_name};
use pharos_model::{MatchOp, Matcher};
use pharos_node::usage::words;

use super::nameless::{self, QUOTES, quoted};
use super::operands::has_variable_operand;

/// What a variable becomes in a pattern.
const ANY: &str = ".*";
/// Minimum number of characters beside its variables that make a word a metric name, unlike `${n}m` or `$host:$port`.
const LITERALS_MIN: usize = 3;

pub(super) struct Dashboards<'a> {
    text: &'a str,
    words: BTreeSet<&'a str>,
    patterns: Vec<Matcher>,
    /// The matchers of each selector that names no metric.
    pub nameless: BTreeSet<String>,
    /// The metrics that those select, which the caller looks up.
    pub selected: BTreeSet<String>,
}

impl<'a> Dashboards<'a> {
    pub(super) fn from_text(text: &'a str) -> Self {
        let plain = with_short_variables(&without_escapes(text));
        let nameless = nameless::selectors(&plain);
        let any = (nameless.contains("") || has_variable_operand(&plain)).then_some(ANY);
        let patterns: BTreeSet<&str> = names_with_variables(&plain, |it| it.is_ascii_alphanumeric())
            .chain(names_with_variables(&plain, |it| it.is_alphanumeric() || it == '.'))
            .chain(quoted_names_with_variables(&plain))
            .chain(name_matchers(&plain))
            .chain(any)
            .collect();
        let compile = |pattern: &str| Matcher::new(MatchOp::Regex, METRIC_NAME, pattern.replace('$', ANY).as_str());
        let patterns = patterns.into_iter().flat_map(|pattern| compile(pattern).or_else(|_| compile(ANY))).collect();
        Self { text, words: words(text), patterns, nameless, selected: BTreeSet::new() }
    }

    pub(super) fn may_select(&self, name: &str) -> bool {
        let is_named = if is_legacy_metric_name(name) { self.words.contains(name) } else { self.text.contains(name) };
        is_named || self.selected.contains(name) || self.patterns.iter().any(|pattern| pattern.matches(name))
    }

    /// Returns whether a whole metric name is a variable, or a pattern or a selector limits nothing.
    pub(super) fn may_select_all(&self) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches("?"))
    }
}

/// Undoes the escapes of JSON that can stand next to a name or in a pattern.
fn without_escapes(text: &str) -> String {
    let escapes = [(r"\n", " "), (r"\r", " "), (r"\t", " "), (r"\u003c", "<"), (r"\u003e", ">")];
    let plain = escapes.into_iter().fold(text.to_owned(), |text, (escape, plain)| text.replace(escape, plain));
    plain.replace("\\\"", "\"").replace(r"\\", r"\").replace(r"\\", r"\")
}

/// Replaces each `$name`, `${name}` and `[[name]]` with `$`.
fn with_short_variables(mut text: &str) -> String {
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
    let is_inner = |it: char| is_word(it) || it == ':' || it == '.';
    let mut out = String::new();
    while let Some(first) = text.chars().next() {
        let enclosed = |open, close| text.strip_prefix(open)?.trim_start_matches(is_inner).strip_prefix(close);
        let bare = text.strip_prefix('$').map(|rest| rest.trim_start_matches(is_word));
        let after_variable = enclosed("${", "}").or(enclosed("[[", "]]")).or(bare);
        out.push(if after_variable.is_some() { '$' } else { first });
        text = after_variable.unwrap_or(&text[first.len_utf8()..]);
    }
    out
}

/// The caller decides whether dots and non-ASCII letters are part of a name, because they may also stand beside one.
fn names_with_variables(text: &str, is_letter: fn(char) -> bool) -> impl Iterator<Item = &str> {
    let is_separator = move |it: char| !is_letter(it) && !"_:$".contains(it);
    text.split_inclusive(is_separator).filter_map(move |with_next| {
        let word = with_next.trim_end_matches(is_separator);
        let is_name =
            with_next.ends_with(['{', '[']) || word.chars().filter(|it| !"$.".contains(*it)).count() >= LITERALS_MIN;
        (is_name && word.contains('$')).then_some(word)
    })
}

/// Returns the names of selectors such as `{"http.$.count"}`. As patterns, their dots match themselves too.
fn quoted_names_with_variables(text: &str) -> impl Iterator<Item = &str> {
    let insides = text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    // An object of JSON begins with a key, and the items of its arrays are not names.
    let is_object =
        |inside: &str| quoted(inside.trim_start()).is_some_and(|(_, rest)| rest.trim_start().starts_with(':'));
    let parts = insides.filter(move |inside| !is_object(inside)).flat_map(|inside| inside.split(','));
    parts
        .filter_map(|part| quoted(part.trim()))
        .filter(|(name, rest)| rest.is_empty() && name.contains('$'))
        .map(|(name, _)| name)
}

/// Returns the values of the matchers `__name__=` and `__name__=~`.
fn name_matchers(text: &str) -> impl Iterator<Item = &str> {
    text.split(METRIC_NAME).skip(1).filter_map(|rest| {
        let rest = rest.trim_start_matches(QUOTES).trim_start().strip_prefix('=')?.trim_start_matches('~').trim_start();
        // YAML doubles the single quotes in a string that has them around it.
        let value = rest.strip_prefix("''").map_or_else(|| quoted(rest), |rest| rest.split_once("''"));
        Some(value.map_or(ANY, |(value, _)| value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn panel(expression: &str) -> String {
        serde_json::json!({"title": "$host:$port", "expr": expression}).to_string()
    }

    #[test]
    fn a_name_with_variables_or_a_pattern_selects_the_metrics_that_fit() {
        for (expression, name) in [
            ("rate(relay_refused${suffix}[5m])", "relay_refused_total"),
            ("sum(\nsafe_read_${mount:raw}_count) > $limit", "safe_read_keys_count"),
            ("rate([[app]]_requests[${n}m])", "shop_requests"),
            ("$f(topk by (a) ($n, clamp_max(load{a='b', $more}, $max))) $op 2 * $limit", "load"),
            ("sum by ($label) (node_$kind)", "node_load1"),
            (r#"{__name__ =~ "cpu\\d+_(user|$mode)",job="$job"}"#, "cpu12_idle"),
            (r#"{"__name__"=~"node_.*"}"#, "node_load1"),
            ("'{__name__=~''node_.*''}'", "node_load1"),
            (r#"{"http.${kind}.count", job="a"}"#, "http.server.count"),
            ("rate(http.${kind}.count[5m])", "http.server.count"),
        ] {
            let text = panel(expression);
            let dashboards = Dashboards::from_text(&text);
            assert!(dashboards.may_select(name), "{expression}");
            assert!(!dashboards.may_select("job:other:rate5m") && !dashboards.may_select_all(), "{expression}");
        }
    }

    #[test]
    fn a_variable_in_place_of_the_name_selects_every_metric() {
        for expression in [
            r#"$metric{job="a"}"#,
            "rate(${metric}[5m])",
            "$metric",
            "100 * (1 - $metric)",
            "up * on (job) $metric",
            "topk(5, $metric)",
            "sum by (job) ($metric)",
            r#"{__name__="$metric"}"#,
            "{__name__=${metric:doublequote}}",
        ] {
            assert!(Dashboards::from_text(&panel(expression)).may_select_all(), "{expression}");
        }
    }
}
