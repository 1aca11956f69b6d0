//! Decoding of HTML character references.

use std::borrow::Cow;

pub(super) fn decode(text: &str) -> Cow<'_, str> {
    if !text.contains('&') {
        return Cow::Borrowed(text);
    }
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find('&') {
        out.push_str(&rest[..at]);
        let entity = rest[at + 1..].split_once(';').and_then(|(name, behind)| Some((character(name)?, behind)));
        let (c, behind) = entity.unwrap_or(('&', &rest[at + 1..]));
        out.push(c);
        rest = behind;
    }
    Cow::Owned(out + rest)
}

fn character(name: &str) -> Option<char> {
    match (name, name.strip_prefix('#')) {
        ("amp", _) => Some('&'),
        ("lt", _) => Some('<'),
        ("gt", _) => Some('>'),
        ("quot", _) => Some('"'),
        ("apos", _) => Some('\''),
        (_, Some(code)) => {
            let hexadecimal = code.strip_prefix(['x', 'X']).map(|code| u32::from_str_radix(code, 16));
            char::from_u32(hexadecimal.unwrap_or_else(|| code.parse()).ok()?)
        }
        _ => None,
    }
}
