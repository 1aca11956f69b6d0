//! Decodes Go-style escape sequences in quoted strings, which both PromQL and templates use. [`crate::labels::quote`]
//! is the inverse.

/// Decodes the contents of a quoted string by the rules of Go's `strconv.Unquote`. Returns `None` for an invalid escape
/// sequence. The result need not be UTF-8, because `\xff` is a single byte.
pub fn unescape(inner: &str, quote: u8) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(inner.len());
    let mut rest = inner;
    while let Some((plain, escape)) = rest.split_once('\\') {
        out.extend_from_slice(plain.as_bytes());
        rest = push_escape(&mut out, escape, quote)?;
    }
    out.extend_from_slice(rest.as_bytes());
    Some(out)
}

/// Decodes the escape sequence at the start of `text`, which excludes the backslash, and appends it to `out`. Returns
/// the remaining text.
fn push_escape<'a>(out: &mut Vec<u8>, text: &'a str, quote: u8) -> Option<&'a str> {
    let kind = *text.as_bytes().first()?;
    let (from, to, radix) = match kind {
        b'x' => (1, 3, 16),
        b'u' => (1, 5, 16),
        b'U' => (1, 9, 16),
        b'0'..=b'7' => (0, 3, 8),
        _ => {
            out.push(match kind {
                b'a' => 0x07,
                b'b' => 0x08,
                b'f' => 0x0c,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'v' => 0x0b,
                _ if kind == b'\\' || kind == quote => kind,
                _ => return None,
            });
            return Some(&text[1..]);
        }
    };

    // `from_str_radix` would also accept a sign.
    let digits = text.get(from..to).filter(|digits| !digits.starts_with('+'))?;
    let value = u32::from_str_radix(digits, radix).ok()?;
    if matches!(kind, b'u' | b'U') {
        out.extend_from_slice(char::from_u32(value)?.encode_utf8(&mut [0; 4]).as_bytes());
    } else {
        out.push(u8::try_from(value).ok()?);
    }
    Some(&text[to..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_stand_for_bytes() {
        for (inner, bytes) in [
            (r"\xff", b"\xff".as_slice()),
            (r"\377", b"\xff"),
            (r"\u00ff", "ÿ".as_bytes()),
            (r"\U0001F600", "😀".as_bytes()),
            (r#"'a\"b\\'"#, br#"'a"b\'"#),
            (r"\a\b\f\n\r\t\v", b"\x07\x08\x0c\n\r\t\x0b"),
        ] {
            assert_eq!(unescape(inner, b'"').as_deref(), Some(bytes), "{inner}");
        }
    }

    #[test]
    fn escapes_that_go_rejects_are_rejected() {
        for inner in [r"\'", r"\", r"\ ", r"\ä", r"\x+f", r"\x1", r"\400", r"\u12", r"\xää", r"\ud800", r"\U00110000"]
        {
            assert_eq!(unescape(inner, b'"'), None, "{inner}");
        }
        assert_eq!(unescape(r"\'", b'\'').as_deref(), Some(b"'".as_slice()));
    }
}
