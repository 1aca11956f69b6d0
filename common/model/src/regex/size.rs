//! Estimates the memory of a compiled pattern from its syntax tree, so that it can be refused before it is compiled.
//!
//! The estimate covers the forward and reverse automata and the table of capture positions. It does not cover the
//! engine's cache of states, which grows with the matched values up to a fixed size.

use regex_syntax::utf8::Utf8Sequences;

use super::parser::{Node, Parsed};

/// The size of an engine for a trivial pattern.
const ENGINE_BYTES: usize = 8 << 10;
/// The size of a state or of a transition on a range of bytes, in both automata together.
const STATE_BYTES: usize = 64;
const TRANSITION_BYTES: usize = 32;
/// The size of one group's start and end positions for one state, in the current and the next set of states.
const GROUP_BYTES: usize = 32;

#[derive(Clone, Copy, Default)]
struct Automaton {
    states: usize,
    transitions: usize,
}

/// Any character, which has nine forms in UTF-8.
const ANY: Automaton = Automaton { states: 10, transitions: 28 };

impl Automaton {
    fn states(states: usize) -> Self {
        Self { states, transitions: 0 }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            states: self.states.saturating_add(other.states),
            transitions: self.transitions.saturating_add(other.transitions),
        }
    }

    fn times(self, copies: usize) -> Self {
        Self { states: self.states.saturating_mul(copies), transitions: self.transitions.saturating_mul(copies) }
    }

    fn of(node: &Node) -> Self {
        match node {
            Node::Empty | Node::Look(_) => Self::states(1),
            Node::Literal(text) => Self { states: text.len(), transitions: text.len() },
            Node::Any { .. } => ANY,
            Node::Class(class) => {
                let forms = class.ranges().iter().flat_map(|range| Utf8Sequences::new(range.start(), range.end()));
                let (forms, transitions) = forms.fold((0, 0), |(forms, bytes), form| (forms + 1, bytes + form.len()));
                // The forms of a class share about half of their states.
                Self { states: 2 + forms / 2, transitions }
            }
            Node::Capture(_, sub) => Self::of(sub).plus(Self::states(2)),
            Node::Repeat(repeat) => {
                let copies = repeat.max.unwrap_or(repeat.min).max(1);
                Self::of(&repeat.sub).plus(Self::states(2)).times(copies as usize)
            }
            Node::Concat(subs) => subs.iter().map(Self::of).fold(Self::default(), Self::plus),
            Node::Alternate(subs) => subs.iter().map(Self::of).fold(Self::states(2 + subs.len()), Self::plus),
        }
    }
}

/// Returns the estimated size of a pattern's engine, in bytes.
pub(super) fn engine_bytes(parsed: &Parsed) -> usize {
    let Automaton { states, transitions } = Automaton::of(&parsed.root);
    let state_bytes = STATE_BYTES + GROUP_BYTES * (parsed.capture_names.len() - 1);
    let automata = states.saturating_mul(state_bytes).saturating_add(transitions.saturating_mul(TRANSITION_BYTES));
    automata.saturating_add(ENGINE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::regex::{compile, emit, parser};

    #[test]
    fn the_estimate_is_above_the_size_of_the_program_and_close_to_it() {
        for pattern in [r"\pL{20}", ".{300}", "[a-z]{1,1000}", "(?i)(?:straße){150}", "(?:ab|cd|e+){200}", "[^a]{300}"]
        {
            let parsed = parser::parse(pattern, true).unwrap();
            let bytes = engine_bytes(&parsed);
            let translated = emit::anchored(&parsed);
            assert!(compile(&translated, bytes).is_ok(), "{pattern} takes more than {bytes}");
            assert!(compile(&translated, bytes / 8).is_err(), "{pattern} takes far less than {bytes}");
        }
    }
}
