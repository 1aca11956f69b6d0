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

/// All errors in an input, in the order in which they were found. There is at least one.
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
