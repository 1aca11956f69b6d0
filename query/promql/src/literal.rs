//! Parses number and string literals, with Go's rules and error messages.

use std::hash::{Hash, Hasher};

use pharos_model::escapes::unescape;
use pharos_model::labels::quote;
use pharos_model::number::{parse_float_checked, parse_uint};

/// A number literal such as `1.5`, `0x1f` or `Inf`, or a duration used as a number (`5m` is 300).
#[derive(Clone, Copy, Debug)]
pub struct NumberLiteral {
    /// A number's value, or a duration in seconds.
    pub value: f64,
    /// Whether the literal was written as a duration, in which case it is also printed as one.
    pub is_duration: bool,
}

impl NumberLiteral {
    /// Returns the negated literal. NaN keeps its bits, because it is printed without a sign.
    pub(crate) fn negated(self) -> Self {
        let value = if self.value.is_nan() { self.value } else { -self.value };
        Self { value, ..self }
    }
}

/// Compares the value by its bits, like all floats in a syntax tree.
impl PartialEq for NumberLiteral {
    fn eq(&self, other: &Self) -> bool {
        (self.value.to_bits(), self.is_duration) == (other.value.to_bits(), other.is_duration)
    }
}

impl Eq for NumberLiteral {}

impl Hash for NumberLiteral {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.value.to_bits(), self.is_duration).hash(state);
    }
}

/// Parses a number literal: an integer in base 2, 8 (also with just a leading zero), 10 or 16, or else a float. The
/// error message matches that of Go's `strconv.ParseFloat`.
pub(crate) fn parse_number(text: &str) -> Result<f64, String> {
    if let Some(integer) = parse_uint(text).filter(|integer| i64::try_from(*integer).is_ok()) {
        return Ok(integer as f64);
    }
    parse_float_checked(text).map_err(|error| format!("strconv.ParseFloat: parsing {}: {error}", quote(text)))
}

/// Returns the bytes of a quoted string, with escapes resolved.
pub(crate) fn unquote(quoted: &str) -> Vec<u8> {
    let quote = quoted.as_bytes()[0];
    let inner = &quoted[1..quoted.len() - 1];
    match quote {
        b'`' => inner.as_bytes().to_vec(),
        _ => unescape(inner, quote).expect("the lexer has checked the escapes"),
    }
}

/// Quotes a string like Go's `strconv.Quote`. Bytes that are not valid UTF-8 are written in the form `\xff`.
pub(crate) fn quote_bytes(bytes: &[u8]) -> String {
    let mut out = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        let quoted = quote(chunk.valid());
        out.push_str(&quoted[1..quoted.len() - 1]);
        for byte in chunk.invalid() {
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_go_s_bases_and_underscores() {
        for (text, value) in [
            ("1", 1.0),
            ("0755", 493.0),
            ("08", 8.0),
            ("0x1F", 31.0),
            ("0x_1f", 31.0),
            ("1_000", 1000.0),
            ("1_000.5", 1000.5),
            ("5e-3", 0.005),
            (".5", 0.5),
            ("5.", 5.0),
            ("Inf", f64::INFINITY),
            ("9223372036854775808", 9223372036854775808.0),
        ] {
            assert_eq!(parse_number(text), Ok(value), "{text}");
        }
        assert!(parse_number("NaN").is_ok_and(f64::is_nan));
        assert_eq!(parse_number("1e999"), Err("strconv.ParseFloat: parsing \"1e999\": value out of range".into()));
        assert_eq!(parse_number("0x"), Err("strconv.ParseFloat: parsing \"0x\": invalid syntax".into()));
    }

    #[test]
    fn escapes_stand_for_bytes() {
        for (quoted, bytes) in [
            (r#""\xff""#, b"\xff".as_slice()),
            (r#""\377""#, b"\xff"),
            (r#""\u00ff""#, "ÿ".as_bytes()),
            (r#""\U0001F600""#, "😀".as_bytes()),
            (r#"'a\'b\\"'"#, br#"a'b\""#),
            (r"`a\n`", br"a\n"),
            (r#""\a\b\f\n\r\t\v""#, b"\x07\x08\x0c\n\r\t\x0b"),
        ] {
            assert_eq!(unquote(quoted), bytes, "{quoted}");
        }
        assert_eq!(quote_bytes(b"a\xff\"\n"), r#""a\xff\"\n""#);
    }
}
