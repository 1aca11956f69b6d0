//! The older grammar: names of ASCII letters, values of nearly anything, quoted or not.

use pharos_model::matcher::{MatchOp, Matcher};

use super::MatcherError;

pub(super) fn matchers(text: &str) -> Result<Vec<Matcher>, MatcherError> {
    let inner = text.strip_prefix('{').unwrap_or(text);
    split(inner.strip_suffix('}').unwrap_or(inner)).into_iter().map(matcher).collect()
}

/// What stands between commas outside of quotes. The last may be missing, others may not.
fn split(text: &str) -> Vec<&str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (at, c) in text.char_indices() {
        match c {
            ',' if !is_quoted => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            // A comma leaves an escape open.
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

/// What `\s` stands for in Go's regular expressions.
fn is_space(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\x0c' | '\r' | ' ')
}

/// `None` if a quote is missing or too many. Only `\"`, `\\` and `\n` are escapes, all other backslashes stay.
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
