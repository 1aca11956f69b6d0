//! Parses the floats in expositions as Prometheus does.

use pharos_model::number;

use super::error::{FloatError, quote_bytes};

/// The powers of ten that an `f64` represents exactly.
const EXACT_POWERS: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20,
    1e21, 1e22,
];
/// The number of decimal digits that always fit the 53-bit mantissa of an `f64`.
const EXACT_DIGITS: usize = 15;

/// Parses a plain decimal at the start of `bytes`, and returns it with its length in bytes.
///
/// Succeeds only if a single `f64` division or multiplication gives the exact result, which holds for nearly all
/// exposed values. The caller must check that the token ends there, and use [`parse`] for everything else.
#[inline]
pub(super) fn short_decimal(bytes: &[u8]) -> Option<(f64, usize)> {
    let is_negative = bytes.first() == Some(&b'-');
    let mut at = usize::from(is_negative);
    let mut mantissa = 0u64;
    let mut digits = 0;
    let mut exponent = 0i32;
    while let Some(digit) = digit_at(bytes, at) {
        mantissa = mantissa.wrapping_mul(10).wrapping_add(digit);
        (digits, at) = (digits + 1, at + 1);
    }

    if bytes.get(at) == Some(&b'.') {
        at += 1;
        while let Some(digit) = digit_at(bytes, at) {
            mantissa = mantissa.wrapping_mul(10).wrapping_add(digit);
            (digits, exponent, at) = (digits + 1, exponent - 1, at + 1);
        }
    }
    if digits == 0 || digits > EXACT_DIGITS {
        return None;
    }

    if matches!(bytes.get(at), Some(b'e' | b'E')) {
        let (power, length) = short_exponent(&bytes[at + 1..])?;
        (exponent, at) = (exponent + power, at + 1 + length);
    }

    let power = *EXACT_POWERS.get(exponent.unsigned_abs() as usize)?;
    let magnitude = if exponent < 0 { mantissa as f64 / power } else { mantissa as f64 * power };
    Some((if is_negative { -magnitude } else { magnitude }, at))
}

/// Parses an exponent of at most three digits, such as `+06`, `-5` or `21`.
fn short_exponent(bytes: &[u8]) -> Option<(i32, usize)> {
    let is_negative = bytes.first() == Some(&b'-');
    let start = usize::from(is_negative || bytes.first() == Some(&b'+'));
    let mut power = 0;
    let mut at = start;
    while let Some(digit) = digit_at(bytes, at) {
        (power, at) = (power * 10 + digit as i32, at + 1);
        if at > start + 3 {
            return None;
        }
    }
    (at > start).then_some((if is_negative { -power } else { power }, at))
}

#[inline]
fn digit_at(bytes: &[u8], at: usize) -> Option<u64> {
    let digit = bytes.get(at)?.wrapping_sub(b'0');
    (digit < 10).then_some(u64::from(digit))
}

/// Parses a whole token with Go's float syntax, excluding hexadecimal floats and underscores. NaN is canonicalized.
pub(super) fn parse(token: &[u8]) -> Result<f64, FloatError> {
    if token.iter().any(|b| b"pP_".contains(b)) {
        return Err(FloatError::Unsupported);
    }
    let syntax = || FloatError::Syntax(quote_bytes(token));
    match number::parse_float_checked(std::str::from_utf8(token).map_err(|_| syntax())?) {
        Ok(value) => Ok(value),
        Err(number::FloatError::Syntax) => Err(syntax()),
        Err(number::FloatError::Range(_)) => Err(FloatError::Range(quote_bytes(token))),
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::sample::NORMAL_NAN_BITS;

    use super::*;

    #[test]
    fn values_read_as_in_go() {
        for (text, value) in [
            ("0", 0.0),
            ("-0", -0.0),
            ("12345", 12345.0),
            ("1.", 1.0),
            (".5", 0.5),
            ("-1.5", -1.5),
            ("+3", 3.0),
            ("4.9351e-05", 4.9351e-05),
            ("8.68748e+06", 8.68748e6),
            ("1e22", 1e22),
            ("1e23", 1e23),
            ("9007199254740993", 9007199254740992.0),
            ("1.7976931348623157e308", f64::MAX),
            ("5e-324", 5e-324),
            ("1e-400", 0.0),
            ("+Inf", f64::INFINITY),
            ("-inf", f64::NEG_INFINITY),
            ("Infinity", f64::INFINITY),
        ] {
            assert_eq!(parse(text.as_bytes()).unwrap().to_bits(), value.to_bits(), "{text}");
        }
        for text in ["NaN", "nan", "NAN"] {
            assert_eq!(parse(text.as_bytes()).unwrap().to_bits(), NORMAL_NAN_BITS);
        }
    }

    #[test]
    fn invalid_values_are_rejected_with_the_errors_of_go_and_prometheus() {
        for (text, error) in [
            ("true", r#"strconv.ParseFloat: parsing "true": invalid syntax"#),
            ("", r#"strconv.ParseFloat: parsing "": invalid syntax"#),
            ("1e", r#"strconv.ParseFloat: parsing "1e": invalid syntax"#),
            (".", r#"strconv.ParseFloat: parsing ".": invalid syntax"#),
            ("0x10", r#"strconv.ParseFloat: parsing "0x10": invalid syntax"#),
            ("+nan", r#"strconv.ParseFloat: parsing "+nan": invalid syntax"#),
            ("1e999", r#"strconv.ParseFloat: parsing "1e999": value out of range"#),
            ("1_0", "unsupported character in float"),
            ("0x1p-2", "unsupported character in float"),
        ] {
            assert_eq!(parse(text.as_bytes()).unwrap_err().to_string(), error, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn the_short_way_agrees_with_the_long_way(text in "-?[0-9]{0,17}(\\.[0-9]{0,8})?([eE][+-]?[0-9]{0,4})?") {
            if let Some((value, length)) = short_decimal(text.as_bytes()) && length == text.len() {
                proptest::prop_assert_eq!(value.to_bits(), parse(text.as_bytes()).unwrap().to_bits());
            }
        }
    }
}
