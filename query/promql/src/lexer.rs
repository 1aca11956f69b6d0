//! The lexer, which splits the input into tokens. The meaning of a character depends on the lexer's state. There are
//! states for the expression itself, for the inside of braces, for duration expressions inside brackets, and (in
//! [`series`]) for the values of a series description and its histogram literals.
//!
//! Error messages and positions match those of Prometheus, including a few positions that lie after the offending
//! character.

mod number;
mod series;
mod string;

use std::sync::LazyLock;

use regex::Regex;

use crate::operators::BinaryOp;
use crate::token::{Keyword, Token, TokenKind};

/// A lexical error, with its start offset and the message for the user.
#[derive(Debug)]
pub(crate) struct LexError {
    pub(crate) start: usize,
    pub(crate) message: String,
}

/// The context in which the next token is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Statements,
    InsideBraces,
    /// Inside `[...]`, as long as only operators, parentheses and duration functions such as `step()` have been read.
    Duration,
    ValueSequence,
    Histogram,
    Buckets,
}

/// The result of one scan: a token, or `None` if input was only skipped.
type Scanned = Result<Option<TokenKind>, String>;

#[derive(Debug)]
pub(crate) struct Lexer<'a> {
    input: &'a str,
    state: State,
    /// The byte offset of the first unconsumed character.
    pos: usize,
    /// The byte offset at which the current token starts.
    start: usize,
    paren_depth: usize,
    bracket_open: bool,
    /// Whether a colon has been read since `[`.
    got_colon: bool,
    /// Whether a number or duration has been read inside brackets.
    got_duration: bool,
    /// Whether the input is a series description.
    series: bool,
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(input: &'a str) -> Self {
        Self {
            input,
            state: State::Statements,
            pos: 0,
            start: 0,
            paren_depth: 0,
            bracket_open: false,
            got_colon: false,
            got_duration: false,
            series: false,
        }
    }

    /// Creates a lexer for a series description, `metric{labels} value value ...`.
    pub(crate) fn for_series(input: &'a str) -> Self {
        Self { series: true, ..Self::new(input) }
    }

    /// Returns the next token. At the end of the input, every call returns [`TokenKind::Eof`].
    pub(crate) fn next_token(&mut self) -> Result<Token<'a>, LexError> {
        loop {
            self.start = self.pos;
            let scanned = match self.state {
                State::Statements => self.statements(),
                State::InsideBraces => self.inside_braces(),
                State::Duration => self.duration_expression(),
                State::ValueSequence => self.value_sequence(),
                State::Histogram => self.histogram(),
                State::Buckets => self.buckets(),
            };

            match scanned {
                Ok(Some(kind)) => {
                    return Ok(Token { kind, start: self.start, text: &self.input[self.start..self.pos] });
                }
                Ok(None) => {}
                Err(message) => return Err(LexError { start: self.start, message }),
            }
        }
    }

    fn rest(&self) -> &'a str {
        &self.input[self.pos..]
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn advance(&mut self) -> Option<char> {
        let c = self.peek()?;
        self.pos += c.len_utf8();
        Some(c)
    }

    /// Consumes the next character if it is `c`.
    fn take(&mut self, c: char) -> bool {
        self.take_if(|next| next == c)
    }

    fn take_if(&mut self, wanted: impl Fn(char) -> bool) -> bool {
        let found = self.peek().is_some_and(wanted);
        if found {
            self.advance();
        }
        found
    }

    fn take_while(&mut self, wanted: impl Fn(char) -> bool) {
        while self.take_if(&wanted) {}
    }

    /// Returns an error that is positioned after the consumed input instead of at the start of the token.
    fn error_behind(&mut self, message: String) -> Scanned {
        self.start = self.pos;
        Err(message)
    }

    fn statements(&mut self) -> Scanned {
        use {BinaryOp as B, TokenKind as T};

        if self.peek() == Some('#') {
            return self.comment();
        }
        let Some(c) = self.advance() else {
            return match () {
                () if self.paren_depth != 0 => Err("unclosed left parenthesis".into()),
                () if self.bracket_open => Err("unclosed left bracket".into()),
                () => Ok(Some(T::Eof)),
            };
        };

        Ok(Some(match c {
            c if is_space(c) => {
                self.take_while(is_space);
                return Ok(None);
            }
            ',' => T::Comma,
            '*' => T::Operator(B::Mul),
            '/' => T::Operator(B::Div),
            '%' => T::Operator(B::Mod),
            '+' => T::Operator(B::Add),
            '-' => T::Operator(B::Sub),
            '^' => T::Operator(B::Pow),
            '@' => T::At,
            '=' if self.take('=') => T::Operator(B::Eq),
            '=' if self.peek() == Some('~') => return Err("unexpected character after '=': '~'".into()),
            '=' => T::Assign,
            '!' => match self.advance() {
                Some('=') => T::Operator(B::NotEq),
                other => return Err(format!("unexpected character after '!': {}", quote_char(other))),
            },
            '<' if self.take('=') => T::Operator(B::LessEq),
            '<' if self.take('/') => T::Operator(B::TrimUpper),
            '<' => T::Operator(B::Less),
            '>' if self.take('=') => T::Operator(B::GreaterEq),
            '>' if self.take('/') => T::Operator(B::TrimLower),
            '>' => T::Operator(B::Greater),
            '"' | '\'' | '`' => return self.string(c),
            c if self.begins_number(c) => return self.number_or_duration(),
            ':' if self.bracket_open => {
                if self.got_colon {
                    return Err("unexpected colon ':'".into());
                }
                self.got_colon = true;
                T::Colon
            }
            c if begins_name(c) && self.bracket_open => {
                return match self.duration_word(c) {
                    Some(kind) => Ok(Some(kind)),
                    None => Err(format!("unexpected character: {}, expected ':'", quote_char(Some(c)))),
                };
            }
            c if begins_name(c) || c == ':' => return self.word(),
            '(' => {
                self.paren_depth += 1;
                T::LeftParen
            }
            ')' => return self.right_paren(),
            '{' => {
                self.state = State::InsideBraces;
                T::LeftBrace
            }
            '[' if self.bracket_open => return Err("unexpected left bracket '['".into()),
            '[' => {
                self.got_colon = false;
                self.bracket_open = true;
                self.state = State::Duration;
                T::LeftBracket
            }
            ']' if !self.bracket_open => return Err("unexpected right bracket ']'".into()),
            ']' => {
                self.bracket_open = false;
                T::RightBracket
            }
            c => return Err(format!("unexpected character: {}", quote_char(Some(c)))),
        }))
    }

    fn right_paren(&mut self) -> Scanned {
        match self.paren_depth.checked_sub(1) {
            Some(depth) => {
                self.paren_depth = depth;
                Ok(Some(TokenKind::RightParen))
            }
            None => self.error_behind("unexpected right parenthesis ')'".into()),
        }
    }

    /// Scans a token inside `{...}`, where there are no keywords and the operators differ.
    fn inside_braces(&mut self) -> Scanned {
        use TokenKind as T;

        if self.peek() == Some('#') {
            return self.comment();
        }
        let Some(c) = self.advance() else {
            return Err("unexpected end of input inside braces".into());
        };

        Ok(Some(match c {
            c if is_space(c) => {
                self.take_while(is_space);
                return Ok(None);
            }
            c if begins_name(c) => {
                self.take_while(continues_name);
                T::Identifier
            }
            ',' => T::Comma,
            '"' | '\'' | '`' => return self.string(c),
            '=' if self.take('~') => T::MatchRegex,
            '=' => T::Assign,
            '!' => match self.advance() {
                Some('~') => T::MatchNotRegex,
                Some('=') => T::Operator(BinaryOp::NotEq),
                other => return Err(format!("unexpected character after '!' inside braces: {}", quote_char(other))),
            },
            '{' => return Err("unexpected left brace '{'".into()),
            '}' => {
                self.state = if self.series { State::ValueSequence } else { State::Statements };
                T::RightBrace
            }
            c => return Err(format!("unexpected character inside braces: {}", quote_char(Some(c)))),
        }))
    }

    /// Scans a token inside `[...]`.
    fn duration_expression(&mut self) -> Scanned {
        use {BinaryOp as B, TokenKind as T};
        let Some(c) = self.advance() else {
            return Err("unexpected end of input in duration expression".into());
        };

        Ok(Some(match c {
            ']' => {
                self.bracket_open = false;
                self.got_colon = false;
                self.state = State::Statements;
                T::RightBracket
            }
            ':' if !self.got_duration => {
                return self.error_behind("unexpected colon before duration in duration expression".into());
            }
            ':' if self.got_colon => {
                return self.error_behind("unexpected repeated colon in duration expression".into());
            }
            ':' => {
                self.got_colon = true;
                T::Colon
            }
            '(' => {
                self.paren_depth += 1;
                T::LeftParen
            }
            ')' => return self.right_paren(),
            c if is_space(c) => {
                self.take_while(is_space);
                return Ok(None);
            }
            '+' => T::Operator(B::Add),
            '-' => T::Operator(B::Sub),
            '*' => T::Operator(B::Mul),
            '/' => T::Operator(B::Div),
            '%' => T::Operator(B::Mod),
            '^' => T::Operator(B::Pow),
            ',' => T::Comma,
            c if self.begins_number(c) => {
                self.got_duration = true;
                return self.number_or_duration();
            }
            c => match self.duration_word(c) {
                Some(kind) => {
                    self.got_duration = true;
                    kind
                }
                None => return Err(format!("unexpected character in duration expression: {}", quote_char(Some(c)))),
            },
        }))
    }

    /// Scans `step`, `range`, `min_of` or `max_of`. The first letter has already been consumed.
    fn duration_word(&mut self, first: char) -> Option<TokenKind> {
        if !matches!(first.to_ascii_lowercase(), 's' | 'r' | 'm') {
            return None;
        }
        self.take_while(is_alpha);
        TokenKind::of_duration_word(&self.input[self.start..self.pos])
    }

    /// Scans a comment up to the end of its line.
    fn comment(&mut self) -> Scanned {
        self.take_while(|c| c != '\n' && c != '\r');
        Ok(Some(TokenKind::Comment))
    }

    /// Scans an identifier or keyword. The first character has already been consumed.
    fn word(&mut self) -> Scanned {
        self.take_while(|c| continues_name(c) || c == ':');
        let word = &self.input[self.start..self.pos];
        let plain = if word.contains(':') { TokenKind::MetricIdentifier } else { TokenKind::Identifier };
        let kind = match TokenKind::of_word(word) {
            // These keywords are recent additions to PromQL, so metrics with the same names must keep working.
            Some(TokenKind::Keyword(Keyword::Fill | Keyword::FillLeft | Keyword::FillRight))
                if !self.rest().trim_start_matches(is_space).starts_with('(') =>
            {
                plain
            }
            Some(kind) => kind,
            None => plain,
        };
        if self.series && self.peek() != Some('{') {
            self.state = State::ValueSequence;
        }
        Ok(Some(kind))
    }
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r')
}

fn is_alpha(c: char) -> bool {
    c == '_' || c.is_ascii_alphabetic()
}

fn is_alphanumeric(c: char) -> bool {
    is_alpha(c) || c.is_ascii_digit()
}

/// Returns whether a label name can be written without quotes.
pub(crate) fn is_unquoted_name(name: &str) -> bool {
    name.starts_with(begins_name) && name.chars().all(continues_name)
}

/// Returns whether an unquoted name can begin with `c`.
fn begins_name(c: char) -> bool {
    // `char::is_alphabetic` also accepts some marks and numerals, which Prometheus does not.
    static LETTER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\p{L}").expect("a constant that compiles"));
    is_alpha(c) || (!c.is_ascii() && LETTER.is_match(c.encode_utf8(&mut [0; 4])))
}

fn continues_name(c: char) -> bool {
    begins_name(c) || c.is_ascii_digit() || c == '.'
}

/// Formats a character in single quotes like Go's `%q`. The end of the input is shown as U+FFFD.
fn quote_char(c: Option<char>) -> String {
    match c.unwrap_or(char::REPLACEMENT_CHARACTER) {
        '\'' => "'\\''".into(),
        '"' => "'\"'".into(),
        c => {
            let quoted = pharos_model::labels::quote(c.encode_utf8(&mut [0; 4]));
            format!("'{}'", &quoted[1..quoted.len() - 1])
        }
    }
}
