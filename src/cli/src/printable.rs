//! Escapes control characters in output. Label values, alerts and silences come from other people, and a terminal
//! would carry out the escape sequences in them.

use std::fmt::Write as _;

/// Replaces control characters other than tabs and line endings with escapes such as `\u001b`. JSON stays valid and
/// keeps its meaning, because it uses the same escapes.
pub(super) fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, char) in text.char_indices() {
        if !char.is_control() || matches!(char, '\t' | '\n') || text[at..].starts_with("\r\n") {
            out.push(char);
        } else {
            write!(out, "\\u{:04x}", u32::from(char)).expect("writing to a string cannot fail");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tabs_and_line_endings_stay_raw() {
        assert_eq!(printable("é\tb\r\nc\n"), "é\tb\r\nc\n");
        assert_eq!(printable("\x1b[2J\x07\r\x7f\u{9b}"), r"\u001b[2J\u0007\u000d\u007f\u009b");
    }
}
