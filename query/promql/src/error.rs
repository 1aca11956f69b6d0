//! Parse errors, with the same messages and positions as in Prometheus.

use std::fmt;

use crate::span::Span;

/// One parse error and its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{position}: parse error: {message}")]
pub struct ParseError {
    pub span: Span,
    /// `line:column` of the start of [`ParseError::span`].
    pub position: String,
    pub message: String,
}

/// The maximum number of errors that are kept. Finding an error's position takes time in proportion to the input.
const ERRORS_MAX: usize = 20;

/// Adds an error at `span` of `input` to `errors`, unless there are enough already.
pub(crate) fn record(errors: &mut Vec<ParseError>, input: &str, span: Span, message: impl Into<String>) {
    if errors.len() < ERRORS_MAX {
        errors.push(ParseError { span, position: span.position(input), message: message.into() });
    }
}

/// The first errors in an input, in the order in which they were found. There is at least one.
///
/// Only the first is displayed, as in Prometheus. A syntax error stops the parser, so later errors are not reported.
/// Type errors are reported together, and only if the syntax is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseErrors(pub(crate) Vec<ParseError>);

impl ParseErrors {
    /// Returns the error that [`fmt::Display`] shows.
    pub fn first(&self) -> &ParseError {
        &self.0[0]
    }

    pub fn iter(&self) -> impl Iterator<Item = &ParseError> {
        self.0.iter()
    }
}

impl fmt::Display for ParseErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.first().fmt(f)
    }
}

impl std::error::Error for ParseErrors {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParserOptions, parse_expr};

    #[test]
    fn only_the_first_errors_are_kept() {
        let patterns = format!("m{{{}}}", "a=~'(',".repeat(1000));
        let types = format!("label_join(m, 'a', ''{})", ", 1".repeat(1000));
        for text in [patterns, types] {
            assert_eq!(parse_expr(&text, &ParserOptions::default()).unwrap_err().iter().count(), ERRORS_MAX);
        }
    }
}
