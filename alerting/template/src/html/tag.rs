//! Scanning for HTML start and end tags.

use super::state::{Element, SPACES};

/// Finds the first tag or comment in `text`. Returns its element, or `None` for a comment, and the offset after the tag
/// name or comment opener.
pub(super) fn open(text: &str) -> Option<(Option<Element>, usize)> {
    let mut from = 0;
    while let Some(open) = text[from..].find('<').map(|at| from + at) {
        let behind = &text[open + 1..];
        if behind.starts_with("!--") {
            return Some((None, open + "<!--".len()));
        }
        let (name, is_end) = behind.strip_prefix('/').map_or((behind, false), |name| (name, true));
        let length = tag_name_length(name);
        from = text.len() - name.len() + length;
        if length > 0 {
            let element = if is_end { Element::Other } else { Element::named(&name[..length]) };
            return Some((Some(element), from));
        }
    }
    None
}

pub(super) fn ends_name(c: char) -> bool {
    SPACES.contains(&c) || matches!(c, '=' | '>')
}

/// Returns the length of a tag name: letters and digits, optionally separated by single colons or hyphens.
fn tag_name_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let is_part = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_alphanumeric);
    if !bytes.first().is_some_and(u8::is_ascii_alphabetic) {
        return 0;
    }
    let mut length = 1;
    loop {
        match bytes.get(length) {
            _ if is_part(length) => length += 1,
            Some(b':' | b'-') if is_part(length + 1) => length += 2,
            _ => return length,
        }
    }
}

/// Returns the position of the end tag of the element `name`.
pub(super) fn end_of(text: &str, name: &str) -> Option<usize> {
    text.match_indices("</").map(|(at, _)| at).find(|at| {
        let behind = &text[at + 2..];
        behind.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
            && behind[name.len()..].starts_with(|c| SPACES.contains(&c) || matches!(c, '>' | '/'))
    })
}

/// Returns whether a `<script>` of this type holds a script. Other types hold plain text.
pub(super) fn is_script(kind: &str) -> bool {
    let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    kind.is_empty()
        || kind == "module"
        || kind.contains("javascript")
        || kind.contains("ecmascript")
        || kind.ends_with("json")
}
