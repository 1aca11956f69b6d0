//! Where tags begin and end.

use super::state::{Element, SPACES};

/// The first tag or comment of a text, and what has been read behind its name: `None` for a comment.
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

/// Letters and digits, between which single colons and hyphens may be.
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

/// Where the tag is that ends an element.
pub(super) fn end_of(text: &str, name: &str) -> Option<usize> {
    text.match_indices("</").map(|(at, _)| at).find(|at| {
        let behind = &text[at + 2..];
        behind.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
            && behind[name.len()..].starts_with(|c| SPACES.contains(&c) || matches!(c, '>' | '/'))
    })
}

/// Whether a `<script>` of this type is one; others hold text.
pub(super) fn is_script(kind: &str) -> bool {
    let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    kind.is_empty()
        || kind == "module"
        || kind.contains("javascript")
        || kind.contains("ecmascript")
        || kind.ends_with("json")
}
