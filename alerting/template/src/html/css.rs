//! Context tracking in CSS: strings, URLs, comments and escape sequences.

use super::state::{SPACES, State, UrlPart};

/// Reads CSS up to the next state change. Returns the new state, the URL part, and the number of bytes read.
pub(super) fn moved(state: State, url: UrlPart, text: &str) -> (State, UrlPart, usize) {
    let end = match state {
        State::CssText(quote) | State::CssUrl(Some(quote)) => end_of_quoted(text, quote),
        State::CssUrl(None) => text.find(|c| SPACES.contains(&c) || c == ')'),
        State::CssComment => return comment(state, url, text, text.find("*/").map(|at| at + "*/".len())),
        State::CssLineComment => return comment(state, url, text, text.find(['\n', '\r'])),
        _ => {
            let (state, read) = into_part(text);
            return (state, url, read);
        }
    };
    match end {
        Some(end) => (State::Css, url, end + 1),
        None => (state, url.behind(&decode(text)), text.len()),
    }
}

fn comment(state: State, url: UrlPart, text: &str, end: Option<usize>) -> (State, UrlPart, usize) {
    end.map_or((state, url, text.len()), |end| (State::Css, url, end))
}

fn into_part(text: &str) -> (State, usize) {
    for (at, c) in text.char_indices() {
        match c {
            '"' | '\'' => return (State::CssText(c), at + 1),
            '/' if text[at..].starts_with("//") => return (State::CssLineComment, at + 2),
            '/' if text[at..].starts_with("/*") => return (State::CssComment, at + 2),
            '(' if ends_with_url(&text[..at]) => {
                let behind = text[at + 1..].trim_start_matches(SPACES);
                let quote = behind.chars().next().filter(|c| matches!(c, '"' | '\''));
                return (State::CssUrl(quote), text.len() - behind.len() + usize::from(quote.is_some()));
            }
            _ => {}
        }
    }
    (State::Css, text.len())
}

fn ends_with_url(text: &str) -> bool {
    let text = text.trim_end_matches(SPACES).to_ascii_lowercase();
    let before = text.strip_suffix("url").and_then(|before| before.chars().next_back().or(Some(' ')));
    before.is_some_and(|c| !is_name(c))
}

pub(super) fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_') || !c.is_ascii()
}

/// Returns the position of the closing quote, skipping quotes that are escaped with a backslash.
pub(super) fn end_of_quoted(text: &str, quote: char) -> Option<usize> {
    let mut is_escaped = false;
    text.char_indices().find_map(|(at, c)| {
        let ends = c == quote && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends.then_some(at)
    })
}

/// Decodes CSS escapes. A backslash with up to six hex digits is a code point, and consumes one following space. A
/// backslash before any other character yields that character.
pub(super) fn decode(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        let digits = rest.bytes().take(6).take_while(u8::is_ascii_hexdigit).count();
        if digits > 0 {
            let code = u32::from_str_radix(&rest[..digits], 16).unwrap_or(0);
            out.push(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER));
            rest = rest[digits..].strip_prefix(SPACES).unwrap_or(&rest[digits..]);
        } else if let Some(c) = rest.chars().next() {
            out.push(c);
            rest = &rest[c.len_utf8()..];
        }
    }
    out + rest
}
