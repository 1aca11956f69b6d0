//! Matchers as people write them for the Alertmanager: in `alertmanager.yml`, on `amtool`'s command line, in filters of its API.
//!
//! There are two grammars, the newer with label names of any text. By default both are tried, and the older one's result holds where
//! they differ: so no configuration changes its meaning.

mod classic;
mod lex;
mod print;
mod utf8;

use pharos_model::matcher::{MatchOp, Matcher};
use pharos_model::regex::RegexError;

pub use print::{DisplayMatcher, display_all};

/// Which grammar reads matchers. The program's `--enable-feature` chooses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Grammar {
    /// Both, the older one's result first.
    #[default]
    Either,
    /// The newer alone (`utf8-strict-mode`).
    Utf8,
    /// The older alone (`classic-mode`).
    Classic,
}

/// Why a text has no matchers; reads as the Alertmanager puts it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MatcherError(String);

/// What a text says, and how the newer grammar takes it, if otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parsed<T> {
    pub value: T,
    pub warning: Option<GrammarWarning>,
}

/// A text that `utf8-strict-mode` would read otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GrammarWarning {
    /// Not at all, for this reason; the suggestion means the same in both.
    Incompatible { reason: MatcherError, suggestion: String },
    /// As other matchers.
    Ambiguous,
}

/// Any number of matchers, in braces or not: `{a="b",c=~"d"}`.
pub fn parse_matchers(text: &str, grammar: Grammar) -> Result<Parsed<Vec<Matcher>>, MatcherError> {
    parse(text, grammar, utf8::matchers, classic::matchers, |matchers| display_all(matchers))
}

/// One matcher, without braces.
pub fn parse_matcher(text: &str, grammar: Grammar) -> Result<Parsed<Matcher>, MatcherError> {
    if grammar != Grammar::Classic && (text.starts_with('{') || text.ends_with('}')) {
        return Err(MatcherError(format!("unexpected open or close brace: {text}")));
    }
    parse(text, grammar, utf8::matcher, classic::matcher, |matcher| DisplayMatcher(matcher).to_string())
}

/// How one of the grammars reads a text.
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

/// Compiles a matcher as the Alertmanager does: unlike in PromQL, a dot stands for no newline.
pub fn matcher(op: MatchOp, name: &str, value: &str) -> Result<Matcher, RegexError> {
    let has_dot = matches!(op, MatchOp::Regex | MatchOp::NotRegex) && value.contains('.');
    let mut matcher = Matcher::new(op, name, value)?;
    if has_dot {
        matcher = Matcher::new(op, name, format!("(?-s:{value})"))?;
        value.clone_into(&mut matcher.value);
    }
    Ok(matcher)
}

/// The order in which the Alertmanager keeps and shows matchers: by name, value, then kind.
pub fn sort(matchers: &mut [Matcher]) {
    matchers.sort_by(|a, b| (&a.name, &a.value, a.op).cmp(&(&b.name, &b.value, b.op)));
}

#[cfg(test)]
mod tests;
