//! Context tracking in JavaScript: strings and comments.

use super::css::end_of_quoted;
use super::state::State;

/// Reads a script up to the next state change. Returns the new state and the number of bytes read.
pub(super) fn moved(state: State, text: &str) -> (State, usize) {
    let end = match state {
        State::ScriptText(quote) => end_of_quoted(text, quote).map(|at| at + 1),
        State::ScriptComment => text.find("*/").map(|at| at + "*/".len()),
        State::ScriptLineComment => text.find(['\n', '\r']),
        _ => {
            let Some(at) = text.find(['"', '\'', '/']) else { return (state, text.len()) };
            let rest = &text[at..];
            let (state, length) = match rest.chars().next() {
                _ if rest.starts_with("//") => (State::ScriptLineComment, 2),
                _ if rest.starts_with("/*") => (State::ScriptComment, 2),
                Some(quote @ ('"' | '\'')) => (State::ScriptText(quote), 1),
                _ => (State::Script, 1),
            };
            return (state, at + length);
        }
    };
    end.map_or((state, text.len()), |end| (State::Script, end))
}
