//! Label matchers: `=`, `!=`, `=~`, `!~`.

use std::fmt;
use std::sync::Arc;

use crate::labels::{LabelSet, is_legacy_label_name, quote};
use crate::regex::{DeferredRegex, LabelRegex, RegexError};

/// The comparison operator of a matcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum MatchOp {
    Equal,
    NotEqual,
    Regex,
    NotRegex,
}

impl MatchOp {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Regex => "=~",
            Self::NotRegex => "!~",
        }
    }
}

/// One condition on a label. An absent label is compared as the empty string.
#[derive(Clone, Debug)]
pub struct Matcher {
    pub name: String,
    pub op: MatchOp,
    pub value: String,
    regex: Option<Pattern>,
}

#[derive(Clone, Debug)]
enum Pattern {
    Compiled(LabelRegex),
    Deferred(Arc<DeferredRegex>),
}

impl Matcher {
    /// Creates a matcher, compiling the pattern if it is a regex matcher. The error messages match those of Go's regexp
    /// package.
    pub fn new(op: MatchOp, name: impl Into<String>, value: impl Into<String>) -> Result<Self, RegexError> {
        let value = value.into();
        let regex = match op {
            MatchOp::Equal | MatchOp::NotEqual => None,
            MatchOp::Regex | MatchOp::NotRegex => Some(Pattern::Compiled(LabelRegex::new(&value)?)),
        };
        Ok(Self { name: name.into(), op, value, regex })
    }

    /// Like [`Self::new`], but only checks a pattern's syntax and compiles it on first use. Clones share the compiled
    /// pattern. If it then turns out to be too large, the matcher matches no value that is not empty.
    pub fn deferred(op: MatchOp, name: impl Into<String>, value: impl Into<String>) -> Result<Self, RegexError> {
        let value = value.into();
        let regex = match op {
            MatchOp::Equal | MatchOp::NotEqual => None,
            MatchOp::Regex | MatchOp::NotRegex => Some(Pattern::Deferred(Arc::new(DeferredRegex::new(&value)?))),
        };
        Ok(Self { name: name.into(), op, value, regex })
    }

    /// Creates the matcher `name="value"`.
    pub fn equal(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), op: MatchOp::Equal, value: value.into(), regex: None }
    }

    /// Creates a matcher that accepts exactly these values.
    pub fn any_of<'a>(name: &str, values: impl IntoIterator<Item = &'a String>) -> Result<Self, RegexError> {
        let escaped: Vec<String> = values.into_iter().map(|value| ::regex::escape(value)).collect();
        Self::new(MatchOp::Regex, name, escaped.join("|"))
    }

    /// Returns whether a label value satisfies the matcher. An absent label is passed as an empty string.
    pub fn matches(&self, value: &str) -> bool {
        match (self.op, &self.regex) {
            (MatchOp::Equal, _) => value == self.value,
            (MatchOp::NotEqual, _) => value != self.value,
            (op, Some(Pattern::Compiled(regex))) => regex.is_match(value) == (op == MatchOp::Regex),
            (op, Some(Pattern::Deferred(regex))) => regex.is_match(value) == Some(op == MatchOp::Regex),
            (MatchOp::Regex | MatchOp::NotRegex, None) => unreachable!("a regex matcher is made with its regex"),
        }
    }

    /// Returns whether a series without the label satisfies the matcher.
    pub fn matches_empty(&self) -> bool {
        self.matches("")
    }

    /// Returns the only value that satisfies the matcher, as for `job="a"` and `job=~"a"`.
    pub fn single_value(&self) -> Option<&str> {
        match self.op {
            MatchOp::Equal => Some(&self.value),
            MatchOp::Regex => match self.regex()?.literal_set()? {
                [value] => Some(value),
                _ => None,
            },
            MatchOp::NotEqual | MatchOp::NotRegex => None,
        }
    }

    /// Returns the compiled pattern if this is a regex matcher.
    pub fn regex(&self) -> Option<&LabelRegex> {
        match self.regex.as_ref()? {
            Pattern::Compiled(regex) => Some(regex),
            Pattern::Deferred(regex) => regex.get(),
        }
    }

    /// Returns the pattern of a regex matcher that was created by [`Self::deferred`].
    pub fn deferred_regex(&self) -> Option<&DeferredRegex> {
        match self.regex.as_ref()? {
            Pattern::Compiled(_) => None,
            Pattern::Deferred(regex) => Some(regex),
        }
    }

    /// Drops this matcher's reference to the compiled form of a deferred pattern.
    pub fn release_regex(&mut self) {
        if let Some(Pattern::Deferred(regex)) = &mut self.regex {
            *regex = Arc::new(regex.uncompiled());
        }
    }
}

/// Returns whether a label set satisfies all matchers.
pub fn all_match(matchers: &[Matcher], labels: &LabelSet) -> bool {
    matchers.iter().all(|matcher| matcher.matches(labels.get_or_empty(&matcher.name)))
}

impl PartialEq for Matcher {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, self.op, &self.value) == (&other.name, other.op, &other.value)
    }
}

impl Eq for Matcher {}

impl std::hash::Hash for Matcher {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (&self.name, self.op, &self.value).hash(state);
    }
}

impl PartialOrd for Matcher {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Matcher {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (&self.name, self.op, &self.value).cmp(&(&other.name, other.op, &other.value))
    }
}

/// Formats the matcher in PromQL syntax: `name=~"value"`.
impl fmt::Display for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if is_legacy_label_name(&self.name) {
            write!(f, "{}{}{}", self.name, self.op.as_str(), quote(&self.value))
        } else {
            write!(f, "{}{}{}", quote(&self.name), self.op.as_str(), quote(&self.value))
        }
    }
}
