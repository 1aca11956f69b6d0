//! Texts in quotes, by the rules of Go's `strconv.Unquote`.

use pharos_model::escapes::unescape;

/// The text between the quotes, its escapes replaced; in back quotes there are none.
pub(crate) fn unquote(written: &str) -> Result<String, String> {
    let (quote, inner) = (written.as_bytes()[0], &written[1..written.len() - 1]);
    if quote == b'`' {
        return Ok(inner.replace('\r', ""));
    }
    // Bytes may be written singly, and then make no text.
    let text = unescape(inner, quote).and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| "invalid syntax".to_owned())
}
