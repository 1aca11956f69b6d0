//! The lexer of the UTF-8 matcher grammar.

use std::ops::Range;

use super::MatcherError;

/// Returns whether `c` ends an unquoted name or value.
pub(super) fn is_reserved(c: char) -> bool {
    c.is_whitespace() || "{}!=~,\\\"'`".contains(c)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    OpenBrace,
    CloseBrace,
    Comma,
    Operator,
    Quoted,
    Unquoted,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'t> {
    pub(super) kind: Kind,
    pub(super) text: &'t str,
    /// The token's offset in the input, in characters.
    start: usize,
}

impl Token<'_> {
    /// Returns the token's character range, such as `5:9`.
    pub(super) fn span(&self) -> String {
        format!("{}:{}", self.start, self.start + self.text.chars().count())
    }
}

#[derive(Clone, Debug)]
pub(super) struct Lexer<'t> {
    input: &'t str,
    /// The number of bytes consumed.
    at: usize,
}

impl<'t> Lexer<'t> {
    pub(super) fn new(input: &'t str) -> Self {
        Self { input, at: 0 }
    }

    /// Returns the number of characters consumed.
    pub(super) fn column(&self) -> usize {
        self.column_at(self.at)
    }

    fn column_at(&self, byte: usize) -> usize {
        self.input[..byte].chars().count()
    }

    /// Returns the next token without consuming it, or `None` at the end of the input.
    pub(super) fn peek(&self) -> Result<Option<Token<'t>>, MatcherError> {
        self.clone().next()
    }

    pub(super) fn next(&mut self) -> Result<Option<Token<'t>>, MatcherError> {
        let rest = self.input[self.at..].trim_start();
        let start = self.input.len() - rest.len();
        let Some(first) = rest.chars().next() else { return Ok(None) };

        let (kind, len) = match first {
            '{' => (Kind::OpenBrace, 1),
            '}' => (Kind::CloseBrace, 1),
            ',' => (Kind::Comma, 1),
            '=' => (Kind::Operator, if rest.starts_with("=~") { 2 } else { 1 }),
            '!' if rest.starts_with("!=") || rest.starts_with("!~") => (Kind::Operator, 2),
            '!' if rest.len() == 1 => {
                let position = self.position(start..start + 1);
                return Err(MatcherError(format!("{position}: unexpected end of input, expected one of '=~'")));
            }
            '!' => return self.reject(start..start + 1, "expected one of '=~'"),
            '"' => match quoted_len(rest) {
                Some(len) => (Kind::Quoted, len),
                None => return self.reject(start..self.input.len(), "missing end \""),
            },
            first if is_reserved(first) => return self.reject(start..start + first.len_utf8(), "invalid input"),
            _ => (Kind::Unquoted, rest.find(is_reserved).unwrap_or(rest.len())),
        };

        self.at = start + len;
        Ok(Some(Token { kind, text: &rest[..len], start: self.column_at(start) }))
    }

    fn position(&self, bytes: Range<usize>) -> String {
        format!("{}:{}", self.column_at(bytes.start), self.column_at(bytes.end))
    }

    fn reject<T>(&self, bytes: Range<usize>, reason: &str) -> Result<T, MatcherError> {
        Err(MatcherError(format!("{}: {}: {reason}", self.position(bytes.clone()), &self.input[bytes])))
    }
}

/// Returns the length of a quoted string in bytes, including both quotes.
fn quoted_len(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => return Some(at + 1),
            _ => {}
        }
    }
    None
}
