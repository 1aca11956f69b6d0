//! Detects patterns that can be matched without the regex engine: sets of literals, and [`Glob`]s.

use regex_syntax::hir::ClassUnicode;

use super::glob::Glob;
use super::parser::{Assertion, Node};

/// The maximum number of literals in a plain alternation such as `a|b|c`.
const LITERALS_MAX: usize = 16 << 10;
/// The maximum number of literals that result from expanding a product such as `[ab][cd]` or `x(1|2|3)y`.
const PRODUCT_MAX: usize = 256;
/// The maximum total size of the strings that are built while a pattern is expanded to literals. A short list that is
/// followed by a long literal would otherwise expand to gigabytes.
const EXPANDED_BYTES_MAX: usize = 8 << 20;
/// The maximum number of glob alternatives that are tried in sequence.
const GLOBS_MAX: usize = 32;

/// The strategy for matching values.
#[derive(Debug)]
pub(super) enum FastMatcher {
    /// The pattern matches exactly these strings, which are sorted and unique.
    Literals(Vec<String>),
    AnyOf(Vec<Glob>),
    Engine,
}

impl FastMatcher {
    /// Chooses the strategy for a node that is matched against whole values. Also returns the bytes that were
    /// allocated on the way.
    pub(super) fn of(node: &Node) -> (Self, usize) {
        let mut bytes = 0;
        if let Some(mut literals) = literals(node, &mut bytes) {
            literals.sort_unstable();
            literals.dedup();
            return (Self::Literals(literals), bytes);
        }
        let globs = extend_globs(vec![Glob::default()], node, &mut bytes);
        (globs.map_or(Self::Engine, Self::AnyOf), bytes)
    }

    /// Returns whether compilation can be deferred: matching needs no program, and the program's size is bounded by the
    /// pattern's length.
    pub(super) fn is_small(&self, is_short: bool) -> bool {
        match self {
            Self::Literals(_) => true,
            Self::AnyOf(globs) => is_short && globs.iter().all(Glob::has_short_gaps),
            Self::Engine => false,
        }
    }
}

/// Returns globs that match one of `globs` followed by `node`, if a few suffice. Adds their growth to `bytes`.
fn extend_globs(mut globs: Vec<Glob>, node: &Node, bytes: &mut usize) -> Option<Vec<Glob>> {
    match node {
        Node::Empty => {}
        Node::Literal(text) => {
            spend(bytes, 0, globs.len() * text.len())?;
            globs.iter_mut().for_each(|glob| glob.push_literal(text));
        }
        Node::Any { newline: true } => {
            spend(bytes, globs.len(), 0)?;
            globs.iter_mut().try_for_each(Glob::push_any_char)?;
        }
        Node::Repeat(repeat) if repeat.max.is_none() && matches!(repeat.sub, Node::Any { newline: true }) => {
            spend(bytes, globs.len(), globs.len() * size_of::<usize>())?;
            globs.iter_mut().for_each(|glob| glob.push_gap(repeat.min as usize));
        }
        Node::Repeat(repeat) if (repeat.min, repeat.max) == (0, Some(1)) => {
            return branch_globs(&globs, [&repeat.sub, &Node::Empty], bytes);
        }
        Node::Alternate(subs) => return branch_globs(&globs, subs, bytes),
        Node::Capture(_, sub) => return extend_globs(globs, sub, bytes),
        Node::Concat(subs) => return subs.iter().try_fold(globs, |globs, sub| extend_globs(globs, sub, bytes)),
        Node::Any { .. } | Node::Class(_) | Node::Look(_) | Node::Repeat(_) => return None,
    }
    Some(globs)
}

/// Extends a copy of `globs` by each alternative.
fn branch_globs<'a>(
    globs: &[Glob],
    alternatives: impl IntoIterator<Item = &'a Node>,
    bytes: &mut usize,
) -> Option<Vec<Glob>> {
    let mut all = Vec::new();
    for alternative in alternatives {
        spend(bytes, 0, globs.iter().map(Glob::bytes).sum())?;
        all.append(&mut extend_globs(globs.to_vec(), alternative, bytes)?);
        if all.len() > GLOBS_MAX {
            return None;
        }
    }
    Some(all)
}

/// Returns all strings that a node matches, if that set is finite and small. Adds the size of the strings that it
/// builds to `bytes`.
fn literals(node: &Node, bytes: &mut usize) -> Option<Vec<String>> {
    match node {
        Node::Empty => Some(vec![String::new()]),
        Node::Literal(text) => spend(bytes, 1, text.len()).map(|()| vec![text.clone()]),
        Node::Class(class) => chars(class).filter(|set| spend(bytes, set.len(), set.len()).is_some()),
        Node::Capture(_, sub) => literals(sub, bytes),
        Node::Repeat(repeat) => match (repeat.min, repeat.max) {
            (_, Some(0)) => Some(vec![String::new()]),
            (1, Some(1)) => literals(&repeat.sub, bytes),
            (0, Some(1)) => {
                let mut set = literals(&repeat.sub, bytes)?;
                set.push(String::new());
                Some(set)
            }
            _ => None,
        },
        Node::Concat(subs) => {
            let mut product = vec![String::new()];
            for sub in subs {
                let set = literals(sub, bytes)?;
                let size = product.len() * set.len();
                if size > PRODUCT_MAX && product.len() > 1 && set.len() > 1 || size > LITERALS_MAX {
                    return None;
                }

                let text_bytes = |set: &[String]| set.iter().map(String::len).sum::<usize>();
                spend(bytes, size, text_bytes(&product) * set.len() + text_bytes(&set) * product.len())?;
                product = product.iter().flat_map(|head| set.iter().map(move |tail| format!("{head}{tail}"))).collect();
            }
            Some(product)
        }
        Node::Alternate(subs) => {
            let mut union = Vec::with_capacity(subs.len());
            for sub in subs {
                union.append(&mut literals(sub, bytes)?);
                if union.len() > LITERALS_MAX {
                    return None;
                }
            }
            Some(union)
        }
        Node::Any { .. } | Node::Look(_) => None,
    }
}

/// Adds the size of `strings` strings to `bytes`, unless that would exceed [`EXPANDED_BYTES_MAX`].
fn spend(bytes: &mut usize, strings: usize, text_bytes: usize) -> Option<()> {
    let total = *bytes + strings * size_of::<String>() + text_bytes;
    (total <= EXPANDED_BYTES_MAX).then(|| *bytes = total)
}

fn chars(class: &ClassUnicode) -> Option<Vec<String>> {
    let count: usize = class.ranges().iter().map(|range| range.len()).sum();
    (count <= PRODUCT_MAX)
        .then(|| class.ranges().iter().flat_map(|range| range.start()..=range.end()).map(String::from).collect())
}

/// Returns the longest common prefix of all matches that a simple analysis can find.
pub(super) fn prefix(node: &Node) -> String {
    let mut out = String::new();
    push_prefix(node, &mut out);
    out
}

/// Appends the prefix of a node. Returns whether the node matches exactly the appended text.
fn push_prefix(node: &Node, out: &mut String) -> bool {
    match node {
        Node::Empty => true,
        Node::Literal(text) => {
            out.push_str(text);
            true
        }
        Node::Capture(_, sub) => push_prefix(sub, out),
        Node::Concat(subs) => subs.iter().all(|sub| push_prefix(sub, out)),
        Node::Repeat(repeat) if repeat.min > 0 => {
            push_prefix(&repeat.sub, out);
            false
        }
        Node::Alternate(subs) => {
            let mut prefixes = subs.iter().map(prefix);
            let mut common = prefixes.next().unwrap_or_default();
            for other in prefixes {
                let same = common.char_indices().zip(other.chars()).find(|((_, a), b)| a != b).map(|((at, _), _)| at);
                common.truncate(same.unwrap_or(common.len().min(other.len())));
            }
            out.push_str(&common);
            false
        }
        // An assertion consumes no text, so the prefix continues after it, although the match may fail there.
        Node::Look(_) => true,
        Node::Repeat(_) | Node::Class(_) | Node::Any { .. } => false,
    }
}

/// Removes a `^` that can only match at the start of the value and a `$` that can only match at its end, because the
/// pattern is anchored anyway.
pub(super) fn without_outer_anchors(node: Node) -> Node {
    strip(node, true, true)
}

fn strip(node: Node, at_start: bool, at_end: bool) -> Node {
    match node {
        Node::Look(Assertion::TextStart) if at_start => Node::Empty,
        Node::Look(Assertion::TextEnd) if at_end => Node::Empty,
        Node::Capture(number, sub) => Node::Capture(number, Box::new(strip(*sub, at_start, at_end))),
        Node::Alternate(subs) => Node::Alternate(subs.into_iter().map(|sub| strip(sub, at_start, at_end)).collect()),
        Node::Concat(subs) => {
            let last = subs.len() - 1;
            let strip_one = |(i, sub)| strip(sub, at_start && i == 0, at_end && i == last);
            Node::Concat(subs.into_iter().enumerate().map(strip_one).collect())
        }
        // A repetition of exactly one is equivalent to its operand.
        Node::Repeat(repeat) if repeat.min == 1 && repeat.max == Some(1) => strip(repeat.sub, at_start, at_end),
        other => other,
    }
}
