//! Parsing of the Alertmanager's matcher syntax, as used in `alertmanager.yml`, on the `amtool` command line and in API
//! filters.
//!
//! There are two grammars: the classic one, and the UTF-8 one, which allows any label name. By default both are tried
//! and the classic result wins if they differ, so that no existing configuration changes its meaning.

mod classic;
mod index;
mod lex;
mod literals;
mod print;
mod typed;
mod utf8;

use pharos_model::matcher::{MatchOp, Matcher};
use pharos_model::regex::{RegexError, check_syntax};

pub(crate) use index::Index;
pub use print::{DisplayMatcher, display_all};
pub use typed::parse_typed;

/// The grammar with which matchers are parsed. It is selected with `--enable-feature`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Grammar {
    /// Both grammars, preferring the classic result.
    #[default]
    Either,
    /// Only the UTF-8 grammar (`utf8-strict-mode`).
    Utf8,
    /// Only the classic grammar (`classic-mode`).
    Classic,
}

/// An error in parsing matchers. The wording follows the Alertmanager's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MatcherError(String);

/// A parse result, with a warning if the UTF-8 grammar disagrees with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parsed<T> {
    pub value: T,
    pub warning: Option<GrammarWarning>,
}

/// A warning that `utf8-strict-mode` would parse the input differently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GrammarWarning {
    /// The UTF-8 grammar rejects the input. `suggestion` is an equivalent that both grammars accept.
    Incompatible { reason: MatcherError, suggestion: String },
    /// The UTF-8 grammar parses the input into different matchers.
    Ambiguous,
}

/// Parses any number of matchers, optionally in braces: `{a="b",c=~"d"}`.
pub fn parse_matchers(text: &str, grammar: Grammar) -> Result<Parsed<Vec<Matcher>>, MatcherError> {
    parse(text, grammar, utf8::matchers, classic::matchers, |matchers| display_all(matchers))
}

/// Parses a single matcher without braces.
pub fn parse_matcher(text: &str, grammar: Grammar) -> Result<Parsed<Matcher>, MatcherError> {
    if grammar != Grammar::Classic && (text.starts_with('{') || text.ends_with('}')) {
        return Err(MatcherError(format!("unexpected open or close brace: {text}")));
    }
    parse(text, grammar, utf8::matcher, classic::matcher, |matcher| DisplayMatcher(matcher).to_string())
}

/// The parse function of one grammar.
type Parse<T> = fn(&str) -> Result<T, MatcherError>;

fn parse<T: PartialEq>(
    text: &str,
    grammar: Grammar,
    utf8: Parse<T>,
    classic: Parse<T>,
    show: impl Fn(&T) -> String,
) -> Result<Parsed<T>, MatcherError> {
    let without_warning = |value| Parsed { value, warning: None };
    match grammar {
        Grammar::Utf8 => return utf8(text).map(without_warning),
        Grammar::Classic => return classic(text).map(without_warning),
        Grammar::Either => {}
    }

    match (utf8(text), classic(text)) {
        (Err(reason), Ok(value)) => {
            let suggestion = show(&value);
            Ok(Parsed { value, warning: Some(GrammarWarning::Incompatible { reason, suggestion }) })
        }
        (Ok(newer), Ok(value)) if newer != value => Ok(Parsed { value, warning: Some(GrammarWarning::Ambiguous) }),
        (Ok(value), _) => Ok(without_warning(value)),
        (Err(_), Err(error)) => Err(error),
    }
}

/// Compiles a matcher as the Alertmanager does. Unlike in PromQL, `.` does not match a newline.
pub fn matcher(op: MatchOp, name: &str, value: &str) -> Result<Matcher, RegexError> {
    without_dot_newline(op, value, |pattern| Matcher::new(op, name, pattern))
}

/// Like [`matcher`], but a pattern is compiled only when it is first matched. Silences use such matchers.
pub fn deferred_matcher(op: MatchOp, name: &str, value: &str) -> Result<Matcher, RegexError> {
    without_dot_newline(op, value, |pattern| Matcher::deferred(op, name, pattern))
}

fn without_dot_newline(
    op: MatchOp,
    value: &str,
    create: impl Fn(&str) -> Result<Matcher, RegexError>,
) -> Result<Matcher, RegexError> {
    if !matches!(op, MatchOp::Regex | MatchOp::NotRegex) || !value.contains('.') {
        return create(value);
    }
    // The enclosing group could balance an invalid pattern such as `a)(.`.
    check_syntax(value)?;
    let mut matcher = create(&format!("(?-s:{value})"))?;
    value.clone_into(&mut matcher.value);
    Ok(matcher)
}

/// Sorts matchers as the Alertmanager does: by name, then value, then operator.
pub fn sort(matchers: &mut [Matcher]) {
    matchers.sort_by(|a, b| (&a.name, &a.value, a.op).cmp(&(&b.name, &b.value, b.op)));
}

#[cfg(test)]
mod tests;
