//! A test's expectations of errors and annotations.

use super::{ScriptErrorKind, split_word};

/// The expected text of an error or annotation. It is matched against the text that the API returns, including the
/// position.
#[derive(Clone, Debug)]
pub enum TextMatch {
    Any,
    Exact(String),
    /// A regular expression that may match anywhere in the text.
    Regex(Box<regex::Regex>),
}

impl TextMatch {
    pub fn matches(&self, text: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(expected) => expected == text,
            Self::Regex(regex) => regex.is_match(text),
        }
    }

    pub(super) fn regex(pattern: &str) -> Result<Self, ScriptErrorKind> {
        match regex::Regex::new(pattern) {
            Ok(regex) => Ok(Self::Regex(Box::new(regex))),
            Err(error) => Err(ScriptErrorKind::Regex { pattern: pattern.to_owned(), source: Box::new(error) }),
        }
    }
}

/// The expectations of the annotations of one kind.
///
/// If texts are expected, each text must match some annotation, and each annotation must match some text. Otherwise
/// annotations are ignored, unless [`Annotations::none`] or [`Annotations::some`] is set.
#[derive(Clone, Debug, Default)]
pub struct Annotations {
    pub texts: Vec<TextMatch>,
    pub none: bool,
    pub some: bool,
}

/// One `expect` line about errors, annotations or order.
pub(super) enum Expectation {
    Ordered,
    Fail(TextMatch),
    Warn(TextMatch),
    NoWarn,
    Info(TextMatch),
    NoInfo,
}

/// Parses the text after `expect`.
pub(super) fn parse(text: &str) -> Result<Expectation, ScriptErrorKind> {
    let (kind, rest) = split_word(text);
    let matched = match rest.split_once(':') {
        None if rest.is_empty() => TextMatch::Any,
        Some(("msg", message)) if !message.is_empty() => TextMatch::Exact(message.trim().to_owned()),
        Some(("regex", pattern)) if !pattern.is_empty() => TextMatch::regex(pattern.trim())?,
        _ => return Err(ScriptErrorKind::Expect),
    };
    Ok(match kind {
        "ordered" => Expectation::Ordered,
        "fail" => Expectation::Fail(matched),
        "warn" => Expectation::Warn(matched),
        "no_warn" => Expectation::NoWarn,
        "info" => Expectation::Info(matched),
        "no_info" => Expectation::NoInfo,
        _ => return Err(ScriptErrorKind::Expect),
    })
}
