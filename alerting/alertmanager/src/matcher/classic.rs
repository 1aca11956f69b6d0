//! The classic matcher grammar. Names are restricted to ASCII, and values may contain nearly anything, with or without
//! quotes.

use pharos_model::matcher::{MatchOp, Matcher};

use super::MatcherError;

pub(super) fn matchers(text: &str) -> Result<Vec<Matcher>, MatcherError> {
    let inner = text.strip_prefix('{').unwrap_or(text);
    split(inner.strip_suffix('}').unwrap_or(inner)).into_iter().map(matcher).collect()
}

/// Splits at commas outside quotes. An empty last part is dropped, but other empty parts are kept and fail to parse.
fn split(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            ',' if !is_quoted => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            // A comma does not consume a pending escape.
            ',' => {}
            '"' if is_escaped => is_escaped = false,
            '"' => is_quoted = !is_quoted,
            '\\' => is_escaped = !is_escaped,
            _ => is_escaped = false,
        }
    }

    let last = text[start..].trim();
    parts.extend((!last.is_empty()).then_some(last));
    parts
}

pub(super) fn matcher(text: &str) -> Result<Matcher, MatcherError> {
    let (name, op, written) = parts(text).ok_or_else(|| MatcherError(format!("bad matcher format: {text}")))?;
    let value = unescape(written)
        .ok_or_else(|| MatcherError(format!("matcher value contains unescaped double quote: {written}")))?;
    super::matcher(op, name, &value).map_err(|error| MatcherError(error.to_string()))
}

fn parts(text: &str) -> Option<(&str, MatchOp, &str)> {
    let text = text.trim_matches(is_space);
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':');
    let (name, rest) = text.split_at(text.find(|c| !is_part(c))?);
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let rest = rest.trim_start_matches(is_space);
    let op = [MatchOp::Regex, MatchOp::Equal, MatchOp::NotEqual, MatchOp::NotRegex]
        .into_iter()
        .find(|op| rest.starts_with(op.as_str()))?;
    Some((name, op, rest[op.as_str().len()..].trim_start_matches(is_space)))
}

/// Returns whether `c` matches `\s` in Go's regular expressions.
fn is_space(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\x0c' | '\r' | ' ')
}

/// Unquotes a value, or returns `None` if its quotes are unbalanced. Only `\"`, `\\` and `\n` are escapes, and all
/// other backslashes are kept.
fn unescape(written: &str) -> Option<String> {
    let (inner, mut is_open) = match written.strip_prefix('"') {
        Some(inner) => (inner, true),
        None => (written, false),
    };

    let mut value = String::with_capacity(inner.len());
    let mut chars = inner.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some('n') => value.push('\n'),
                Some(escaped @ ('"' | '\\')) => value.push(escaped),
                other => value.extend(std::iter::once('\\').chain(other)),
            },
            '"' if is_open && chars.as_str().is_empty() => is_open = false,
            '"' => return None,
            _ => value.push(c),
        }
    }

    (!is_open).then_some(value)
}
