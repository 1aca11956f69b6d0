//! Unquoting of string literals, following Go's `strconv.Unquote`.

use pharos_model::escapes::unescape;

/// Returns the content of a literal with its escapes decoded. Literals in backticks have no escapes.
pub(crate) fn unquote(written: &str) -> Result<String, String> {
    let quote = written.as_bytes()[0];
    let inner = &written[1..written.len() - 1];
    if quote == b'`' {
        return Ok(inner.replace('\r', ""));
    }
    // Escapes can denote single bytes, which may not form valid UTF-8.
    let text = unescape(inner, quote).and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| "invalid syntax".to_owned())
}
