//! Patterns that are compiled only when they are first needed. Silences use them, because most stored silences have
//! expired and are never matched again.

use std::sync::OnceLock;

use super::parser::{self, Assertion, Node};
use super::{LabelRegex, RegexError, Translated, budget, with_budget};

/// A pattern with valid syntax that may not have been compiled yet.
#[derive(Debug)]
pub struct DeferredRegex {
    pattern: String,
    bytes: usize,
    matches_empty: bool,
    /// Holds `None` if the program turned out to be too large.
    compiled: OnceLock<Option<LabelRegex>>,
}

impl DeferredRegex {
    /// Checks the pattern's syntax and estimates its size. Only that work is charged to a budget.
    pub fn new(pattern: &str) -> Result<Self, RegexError> {
        let parsed = parser::parse(pattern, true)?;
        let matches_empty = matches_empty(&parsed.root);
        let translated = Translated::of(pattern, parsed);
        budget::charge(translated.other_bytes)?;
        let bytes = translated.bytes();
        Ok(Self { pattern: pattern.to_owned(), bytes, matches_empty, compiled: OnceLock::new() })
    }

    /// Returns the estimated memory that the pattern takes once it is compiled, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_compiled(&self) -> bool {
        self.compiled.get().is_some()
    }

    /// Compiles the pattern if necessary. Returns `None` if its program is too large.
    pub fn get(&self) -> Option<&LabelRegex> {
        // The result is kept, so it must not depend on the budget of whichever request needs it first.
        let compile = || with_budget(usize::MAX, || LabelRegex::new(&self.pattern)).ok()?.0.ok();
        self.compiled.get_or_init(compile).as_ref()
    }

    /// Returns whether the pattern matches, or `None` if its program is too large. An empty value needs no program.
    pub fn is_match(&self, value: &str) -> Option<bool> {
        if value.is_empty() { Some(self.matches_empty) } else { self.get().map(|regex| regex.is_match(value)) }
    }

    /// Returns the same pattern without its program.
    pub fn uncompiled(&self) -> Self {
        let Self { bytes, matches_empty, .. } = *self;
        Self { pattern: self.pattern.clone(), bytes, matches_empty, compiled: OnceLock::new() }
    }
}

fn matches_empty(node: &Node) -> bool {
    match node {
        Node::Empty => true,
        Node::Literal(text) => text.is_empty(),
        Node::Class(_) | Node::Any { .. } => false,
        Node::Look(assertion) => *assertion != Assertion::WordBoundary,
        Node::Capture(_, sub) => matches_empty(sub),
        Node::Repeat(repeat) => repeat.min == 0 || matches_empty(&repeat.sub),
        Node::Concat(subs) => subs.iter().all(matches_empty),
        Node::Alternate(subs) => subs.iter().any(matches_empty),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_empty_value_is_matched_without_compiling() {
        for pattern in ["", "a", "a*", "a+", "(a|)", "^$", r"\b", r"\B", "(a?){2}", "a{0}", ".", "a?b", "(?m:^)|x"] {
            let deferred = DeferredRegex::new(pattern).unwrap();
            let expected = LabelRegex::new(pattern).unwrap().engine().is_match("");
            assert_eq!((deferred.is_match(""), deferred.is_compiled()), (Some(expected), false), "{pattern}");
        }
    }

    #[test]
    fn the_first_value_compiles_the_pattern() {
        let deferred = DeferredRegex::new("a[0-9]+").unwrap();
        assert_eq!((deferred.is_match("a12"), deferred.is_match("a")), (Some(true), Some(false)));
        assert!(deferred.is_compiled() && !deferred.uncompiled().is_compiled());
    }
}
