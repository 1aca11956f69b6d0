//! Prints a parsed pattern in the syntax of the `regex` crate. The output does not depend on that crate's defaults or
//! flags: classes are written as explicit ranges, and word boundaries are marked as ASCII.

use std::fmt::Write;

use regex_syntax::hir::ClassUnicode;

use super::parser::{Assertion, Node, Parsed, Repeat};

/// The context in which a node is printed, which determines whether it needs its own group.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Precedence {
    Alternative,
    Concat,
    Repeated,
}

/// Prints the pattern, anchored at both ends of the text.
pub(super) fn anchored(parsed: &Parsed) -> String {
    format!("\\A(?:{})\\z", unanchored(parsed))
}

/// Prints the pattern without anchors, so that it matches anywhere.
pub(super) fn unanchored(parsed: &Parsed) -> String {
    let mut out = String::new();
    emit(&parsed.root, Precedence::Alternative, &parsed.capture_names, &mut out);
    out
}

fn emit(node: &Node, precedence: Precedence, names: &[Option<String>], out: &mut String) {
    let grouped = match node {
        Node::Alternate(_) => precedence > Precedence::Alternative,
        Node::Concat(_) | Node::Empty | Node::Look(_) | Node::Repeat(_) => precedence == Precedence::Repeated,
        Node::Literal(text) => precedence == Precedence::Repeated && text.chars().nth(1).is_some(),
        Node::Class(_) | Node::Any { .. } | Node::Capture(..) => false,
    };

    if grouped {
        out.push_str("(?:");
    }

    match node {
        Node::Empty => {}
        Node::Literal(text) => regex_syntax::escape_into(text, out),
        Node::Class(class) => emit_class(class, out),
        Node::Any { newline: true } => out.push_str("(?s:.)"),
        Node::Any { newline: false } => out.push_str("[^\\n]"),
        Node::Look(look) => out.push_str(match look {
            Assertion::TextStart => "\\A",
            Assertion::TextEnd => "\\z",
            Assertion::LineStart => "(?m:^)",
            Assertion::LineEnd => "(?m:$)",
            Assertion::WordBoundary => "(?-u:\\b)",
            Assertion::NotWordBoundary => "(?-u:\\B)",
        }),
        Node::Capture(number, sub) => {
            match &names[*number] {
                Some(name) if usable(name, *number, names) => write!(out, "(?P<{name}>").expect("a string takes all"),
                _ => out.push('('),
            }
            emit(sub, Precedence::Alternative, names, out);
            out.push(')');
        }
        Node::Repeat(repeat) => emit_repeat(repeat, names, out),
        Node::Concat(subs) => subs.iter().for_each(|sub| emit(sub, Precedence::Concat, names, out)),
        Node::Alternate(subs) => {
            for (i, sub) in subs.iter().enumerate() {
                if i > 0 {
                    out.push('|');
                }
                emit(sub, Precedence::Alternative, names, out);
            }
        }
    }

    if grouped {
        out.push(')');
    }
}

/// Returns whether the engine accepts a group's name. RE2 allows names that start with a digit and duplicate names, but
/// the engine does not, so such groups are printed without a name.
fn usable(name: &str, number: usize, names: &[Option<String>]) -> bool {
    !name.starts_with(|c: char| c.is_ascii_digit())
        && !names[..number].iter().any(|other| other.as_deref() == Some(name))
}

fn emit_class(class: &ClassUnicode, out: &mut String) {
    if class.ranges().is_empty() {
        // This is the engine's syntax for a class that matches nothing.
        out.push_str("[a&&b]");
        return;
    }
    out.push('[');
    for range in class.ranges() {
        write!(out, "\\x{{{:x}}}-\\x{{{:x}}}", u32::from(range.start()), u32::from(range.end()))
            .expect("a string takes all");
    }
    out.push(']');
}

fn emit_repeat(repeat: &Repeat, names: &[Option<String>], out: &mut String) {
    emit(&repeat.sub, Precedence::Repeated, names, out);
    match (repeat.min, repeat.max) {
        (0, None) => out.push('*'),
        (1, None) => out.push('+'),
        (0, Some(1)) => out.push('?'),
        (min, None) => write!(out, "{{{min},}}").expect("a string takes all"),
        (min, Some(max)) => write!(out, "{{{min},{max}}}").expect("a string takes all"),
    }
    if !repeat.greedy {
        out.push('?');
    }
}
