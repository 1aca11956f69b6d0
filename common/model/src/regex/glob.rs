//! Literals that are separated by wildcards, as in `mmcblk.p.+`. They match in one pass over a value.

/// A pattern with a start of fixed length, followed by gaps up to the end of the value.
#[derive(Clone, Debug, Default)]
pub(super) struct Glob {
    first: String,
    /// The rest of the start. Exactly one arbitrary character precedes each of these literals.
    dotted: Vec<String>,
    gaps: Vec<Gap>,
}

/// Matches `at_least` or more arbitrary characters, and then a literal.
#[derive(Clone, Debug)]
struct Gap {
    at_least: usize,
    literal: String,
}

impl Glob {
    pub(super) fn push_literal(&mut self, text: &str) {
        let last = self.gaps.last_mut().map(|gap| &mut gap.literal).or(self.dotted.last_mut());
        last.unwrap_or(&mut self.first).push_str(text);
    }

    /// Appends a `.`. Returns `None` after a gap, where matching it would need backtracking.
    pub(super) fn push_any_char(&mut self) -> Option<()> {
        self.gaps.is_empty().then(|| self.dotted.push(String::new()))
    }

    pub(super) fn push_gap(&mut self, at_least: usize) {
        match self.gaps.last_mut().filter(|gap| gap.literal.is_empty()) {
            Some(gap) => gap.at_least += at_least,
            None => self.gaps.push(Gap { at_least, literal: String::new() }),
        }
    }

    /// Returns whether all gaps are `.*` or `.+`.
    pub(super) fn has_short_gaps(&self) -> bool {
        self.gaps.iter().all(|gap| gap.at_least <= 1)
    }

    /// Estimates the memory of a copy.
    pub(super) fn bytes(&self) -> usize {
        let later: usize = self.later_literals().map(|literal| size_of::<Gap>() + literal.len()).sum();
        size_of::<Self>() + self.first.len() + later
    }

    pub(super) fn longest_literal(&self) -> &str {
        let literals = self.later_literals();
        literals.fold(&self.first, |longest, literal| if literal.len() > longest.len() { literal } else { longest })
    }

    fn later_literals(&self) -> impl Iterator<Item = &str> {
        self.dotted.iter().chain(self.gaps.iter().map(|gap| &gap.literal)).map(String::as_str)
    }

    pub(super) fn is_match(&self, value: &str) -> bool {
        let Some(mut rest) = self.strip_start(value) else { return false };
        let Some((last, inner)) = self.gaps.split_last() else { return rest.is_empty() };
        // The leftmost occurrence is always as good as any later one, because gaps match anything.
        for gap in inner {
            let Some(tail) = skip_chars(rest, gap.at_least) else { return false };
            let Some(found) = tail.find(gap.literal.as_str()) else { return false };
            rest = &tail[found + gap.literal.len()..];
        }
        let tail = skip_chars(rest, last.at_least);
        tail.is_some_and(|tail| last.literal.is_empty() || tail.ends_with(last.literal.as_str()))
    }

    /// Returns the part of a value that the gaps must match.
    fn strip_start<'a>(&self, value: &'a str) -> Option<&'a str> {
        let rest = strip_prefix(value, &self.first)?;
        self.dotted.iter().try_fold(rest, |rest, literal| strip_prefix(skip_chars(rest, 1)?, literal))
    }
}

/// Like [`str::strip_prefix`], but skips the comparison for an empty prefix. An empty string has a dangling pointer,
/// and a masked vector load from such an address takes the processor 200 ns.
pub(super) fn strip_prefix<'a>(value: &'a str, prefix: &str) -> Option<&'a str> {
    if prefix.is_empty() { Some(value) } else { value.strip_prefix(prefix) }
}

/// Returns the text after its first `n` characters, or `None` if it has fewer.
fn skip_chars(text: &str, n: usize) -> Option<&str> {
    let mut chars = text.chars();
    for _ in 0..n {
        chars.next()?;
    }
    Some(chars.as_str())
}
