//! Regular expressions for matchers: RE2 syntax on Rust's regex engine, anchored at both ends, with a dot that matches
//! newlines.
//!
//! - `parser` parses the pattern into a small syntax tree as Go's `regexp/syntax` does, with the same syntax, the
//!   same rejected patterns and the same error messages.
//! - `emit` prints the tree in the syntax of the `regex` crate, without relying on any of that crate's defaults.
//! - `fast_matcher` detects patterns that are simple enough to match without the engine, and `glob` matches
//!   those with wildcards.
//! - `template` expands captures in a replacement, for `label_replace` and relabelling.
//! - `size` estimates the memory of a pattern, and `budget` limits the total of one request.
//! - `deferred` postpones compilation until a pattern is used.
//!
//! Three limits are stricter than in Go, so that a query cannot exhaust the node's memory: [`PATTERN_BYTES_MAX`],
//! [`COMPILED_BYTES_MAX`] and a nesting depth of 250.

mod budget;
mod class;
mod deferred;
mod emit;
mod fast_matcher;
mod glob;
mod parser;
mod search;
mod size;
mod template;

use std::fmt;
use std::sync::{Arc, OnceLock};

use crate::regex::fast_matcher::FastMatcher;
pub use budget::{OverBudget, REQUEST_BYTES_MAX, if_quick, with_budget};
pub use deferred::DeferredRegex;
pub use search::SearchRegex;

/// The maximum length of a pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 128 << 10;
/// The maximum size of a compiled program, in bytes. A pattern that can be matched without a program is compiled only
/// when captures are requested.
pub const COMPILED_BYTES_MAX: usize = 32 << 20;
/// The maximum length of a glob pattern (literals separated by wildcards) whose compilation is deferred. The program of
/// such a pattern is certain to be small.
const GLOB_BYTES_MAX: usize = 1 << 10;

/// The error for a pattern that does not compile. The messages match those of Go's `regexp` package.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error parsing regexp: {0}")]
pub struct RegexError(pub(crate) String);

fn error(what: &str, expression: &str) -> RegexError {
    RegexError(format!("{what}: `{expression}`"))
}

/// A compiled matcher pattern, equivalent to RE2's `^(?s:pattern)$`. Cheap to clone.
#[derive(Clone)]
pub struct LabelRegex(Arc<Compiled>);

struct Compiled {
    pattern: String,
    /// The anchored pattern in the syntax of the `regex` crate.
    translated: String,
    /// Names of the capture groups; the whole match is group 0.
    capture_names: Vec<Option<String>>,
    prefix: String,
    shape: FastMatcher,
    /// The compiled engine. `new` initializes it, unless it is needed only for captures.
    engine: OnceLock<regex::Regex>,
}

/// A parsed pattern with its matching strategy, before the engine is compiled.
struct Translated {
    compiled: Compiled,
    /// Whether the engine must be compiled at once, because matching needs it or it may be too large.
    needs_engine: bool,
    engine_bytes: usize,
    /// The memory that everything except the engine took to build.
    other_bytes: usize,
}

impl Translated {
    fn of(pattern: &str, parsed: parser::Parsed) -> Self {
        let translated = emit::anchored(&parsed);
        let engine_bytes = size::engine_bytes(&parsed);
        let anchored = fast_matcher::without_outer_anchors(parsed.root);
        let (shape, shape_bytes) = FastMatcher::of(&anchored);
        let needs_engine = !shape.is_small(pattern.len() <= GLOB_BYTES_MAX);
        let other_bytes = size_of::<Compiled>() + 2 * pattern.len() + translated.len() + shape_bytes;
        let compiled = Compiled {
            pattern: pattern.to_owned(),
            translated,
            capture_names: parsed.capture_names,
            prefix: fast_matcher::prefix(&anchored),
            shape,
            engine: OnceLock::new(),
        };
        Self { compiled, needs_engine, engine_bytes, other_bytes }
    }

    /// Returns the estimated memory for matching without captures.
    fn bytes(&self) -> usize {
        self.other_bytes.saturating_add(if self.needs_engine { self.engine_bytes } else { 0 })
    }
}

/// Checks a pattern's syntax without compiling it.
pub fn check_syntax(pattern: &str) -> Result<(), RegexError> {
    parser::parse(pattern, true).map(drop)
}

impl LabelRegex {
    /// Compiles a pattern. Inside [`with_budget`], its estimated size is charged first.
    pub fn new(pattern: &str) -> Result<Self, RegexError> {
        Self::charged(pattern, Translated::bytes)
    }

    /// Like [`Self::new`], but always charges the engine, because [`Self::captures`] needs it for any pattern.
    pub fn for_captures(pattern: &str) -> Result<Self, RegexError> {
        Self::charged(pattern, |translated| translated.other_bytes.saturating_add(translated.engine_bytes))
    }

    fn charged(pattern: &str, bytes: fn(&Translated) -> usize) -> Result<Self, RegexError> {
        // Once the budget is exceeded, further patterns are not even parsed.
        budget::charge(0)?;
        let translated = Translated::of(pattern, parser::parse(pattern, true)?);
        budget::charge(bytes(&translated))?;
        let Translated { compiled, needs_engine, .. } = translated;
        if needs_engine {
            let engine = compile(&compiled.translated, COMPILED_BYTES_MAX);
            let engine = engine.map_err(|error| compile_error(pattern, &error))?;
            compiled.engine.get_or_init(|| engine);
        }
        Ok(Self(Arc::new(compiled)))
    }

    pub fn is_match(&self, value: &str) -> bool {
        match &self.0.shape {
            FastMatcher::Literals(set) => set.binary_search_by(|literal| literal.as_str().cmp(value)).is_ok(),
            FastMatcher::AnyOf(globs) => globs.iter().any(|glob| glob.is_match(value)),
            FastMatcher::Engine => glob::strip_prefix(value, self.prefix()).is_some() && self.engine().is_match(value),
        }
    }

    /// Returns the pattern as it was written.
    pub fn pattern(&self) -> &str {
        &self.0.pattern
    }

    /// Returns all strings that the pattern matches if they form a small set, as for `a|b|c`. An index can look these
    /// up instead of scanning. The set is sorted and has no duplicates. It may be empty or contain the empty string.
    pub fn literal_set(&self) -> Option<&[String]> {
        match &self.0.shape {
            FastMatcher::Literals(set) => Some(set),
            _ => None,
        }
    }

    /// Returns whether matching takes only a few string comparisons. Any other pattern may take milliseconds for one
    /// value.
    pub fn is_cheap(&self) -> bool {
        !matches!(self.0.shape, FastMatcher::Engine)
    }

    /// Returns a prefix of every matching value, which may be empty.
    pub fn prefix(&self) -> &str {
        &self.0.prefix
    }

    /// Returns a string that every matching value contains, if the pattern has an obvious one. An index can search for
    /// it in many values at once.
    pub fn inner_literal(&self) -> Option<&str> {
        match &self.0.shape {
            FastMatcher::AnyOf(globs) => match &globs[..] {
                [only] => Some(only.longest_literal()),
                _ => None,
            },
            FastMatcher::Literals(_) | FastMatcher::Engine => None,
        }
        .filter(|literal| !literal.is_empty())
    }

    /// Returns the anchored engine. Captures are numbered as in the pattern. For names and templates, see
    /// [`Self::captures`].
    pub fn engine(&self) -> &regex::Regex {
        // No size limit is needed: a pattern that is still uncompiled has a program whose size is bounded by the
        // pattern's length.
        self.0.engine.get_or_init(|| compile(&self.0.translated, usize::MAX).expect("literals and gaps compile"))
    }

    /// Returns the capture groups for a value, or `None` if the value does not match.
    pub fn captures<'r, 'v>(&'r self, value: &'v str) -> Option<Captures<'r, 'v>> {
        Some(Captures { names: &self.0.capture_names, groups: self.engine().captures(value)? })
    }
}

/// The capture groups of one match.
#[derive(Debug)]
pub struct Captures<'r, 'v> {
    names: &'r [Option<String>],
    groups: regex::Captures<'v>,
}

impl Captures<'_, '_> {
    /// Expands a template by the rules of Go's `Regexp.Expand`. `$1`, `${1}`, `$name` and `${name}` refer to groups,
    /// and `$$` is a dollar sign. Note that `$1x` refers to the group named `1x`.
    pub fn expand(&self, template: &str) -> String {
        template::expand(template, self.names, &self.groups)
    }

    /// Returns the length of what [`Self::expand`] returns, without building it.
    pub fn expanded_len(&self, template: &str) -> usize {
        template::expanded_len(template, self.names, &self.groups)
    }
}

fn compile(translated: &str, compiled_bytes_max: usize) -> Result<regex::Regex, regex::Error> {
    regex::RegexBuilder::new(translated)
        .size_limit(compiled_bytes_max)
        // A level of the pattern becomes at most three levels of the translation.
        .nest_limit(4 * parser::NESTING_MAX)
        .build()
}

fn compile_error(pattern: &str, error: &regex::Error) -> RegexError {
    match error {
        regex::Error::CompiledTooBig(limit) => {
            RegexError(format!("expression too large: `{pattern}` compiles to more than {limit} bytes"))
        }
        other => RegexError(format!("regexp/syntax: internal error: `{pattern}`: {other}")),
    }
}

impl fmt::Debug for LabelRegex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LabelRegex({:?})", self.0.pattern)
    }
}

#[cfg(test)]
mod tests;
