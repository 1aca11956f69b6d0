//! Formats and parses floats as Go does. PromQL, the HTTP API and the exposition formats depend on the exact strings.

use std::ops::Range;

/// The range of non-zero magnitudes that the query API formats without an exponent.
const JSON_WITHOUT_EXPONENT: Range<f64> = 1e-6..1e21;
/// The range of magnitudes that `zmij` formats without an exponent.
const SHORTEST_WITHOUT_EXPONENT: Range<f64> = 1e-5..INTEGERS_BELOW;
/// Integer values below this limit are formatted directly as integers. It is well within the range that an `f64`
/// represents exactly.
const INTEGERS_BELOW: f64 = 1e15;

/// Formats like Go's `strconv.FormatFloat(value, 'f', -1, 64)`: the shortest digits that round-trip, without an
/// exponent. The special values are `NaN`, `+Inf` and `-Inf`.
pub fn format_f(value: f64) -> String {
    match value {
        v if v.is_nan() => "NaN".into(),
        f64::INFINITY => "+Inf".into(),
        f64::NEG_INFINITY => "-Inf".into(),
        v => format!("{v}"),
    }
}

/// Formats like Go's `'e', -1`: the shortest digits, and a signed exponent of at least two digits (`1e+06`).
pub fn format_e(value: f64) -> String {
    if value.is_finite() { with_signed_exponent(&format!("{value:e}")) } else { format_f(value) }
}

/// Formats like Go's `'e', decimals`, with `decimals` digits after the decimal point.
pub fn format_e_to(value: f64, decimals: usize) -> String {
    if value.is_finite() { with_signed_exponent(&format!("{value:.decimals$e}")) } else { format_f(value) }
}

fn with_signed_exponent(text: &str) -> String {
    let (mantissa, exponent) = text.split_once('e').expect("LowerExp writes an exponent");
    let (sign, digits) = match exponent.strip_prefix('-') {
        Some(digits) => ('-', digits),
        None => ('+', exponent),
    };
    format!("{mantissa}e{sign}{digits:0>2}")
}

/// Formats a value for the query API. Uses [`format_e`] if `0 < |value| < 1e-6` or `|value| >= 1e21`, and [`format_f`]
/// otherwise.
pub fn format_json(value: f64) -> String {
    with_exponent_outside(value, JSON_WITHOUT_EXPONENT)
}

/// Appends the output of [`format_json`]. Common values are written without an intermediate string.
pub fn push_json(out: &mut Vec<u8>, value: f64) {
    let magnitude = value.abs();
    if magnitude < INTEGERS_BELOW && value as i64 as f64 == value && (value != 0.0 || value.is_sign_positive()) {
        if value < 0.0 {
            out.push(b'-');
        }
        push_u64(out, magnitude as u64);
    } else if SHORTEST_WITHOUT_EXPONENT.contains(&magnitude) {
        out.extend_from_slice(zmij::Buffer::new().format_finite(value).as_bytes());
    } else {
        out.extend_from_slice(format_json(value).as_bytes());
    }
}

/// Appends a number's decimal digits.
pub fn push_u64(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Formats like Go's `strconv.FormatFloat(value, 'g', -1, 64)`, `%g` and `%v`. Uses [`format_e`] if the exponent is
/// below -4 or at least 6, and [`format_f`] otherwise.
pub fn format_g(value: f64) -> String {
    with_exponent_outside(value, 1e-4..1e6)
}

fn with_exponent_outside(value: f64, plain: Range<f64>) -> String {
    let magnitude = value.abs();
    if magnitude != 0.0 && !plain.contains(&magnitude) { format_e(value) } else { format_f(value) }
}

/// Formats `le` and `quantile` values as OpenMetrics requires: like [`format_g`], with `.0` appended if there is
/// neither a decimal point nor an exponent.
pub fn format_openmetrics(value: f64) -> String {
    let text = format_g(value);
    if value.is_finite() && !text.contains(['e', '.']) { text + ".0" } else { text }
}

/// The error for a string that is not a valid float.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum FloatError {
    #[error("invalid syntax")]
    Syntax,
    /// The number is out of range. The field is the infinity that it rounds to.
    #[error("value out of range")]
    Range(f64),
}

/// Parses like Go's `strconv.ParseFloat(text, 64)`. It accepts decimal and hexadecimal floats (`0x1.8p-2`), single
/// underscores between digits, case-insensitive `inf`, `infinity` and `nan`, and a sign on everything except `nan`. The
/// text exposition formats are stricter, so their parsers must first reject `_`, `p` and `P`, as Prometheus does.
pub fn parse_float_checked(text: &str) -> Result<f64, FloatError> {
    let (negative, unsigned) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    let magnitude = if unsigned.eq_ignore_ascii_case("inf") || unsigned.eq_ignore_ascii_case("infinity") {
        return Ok(if negative { f64::NEG_INFINITY } else { f64::INFINITY });
    } else if text.eq_ignore_ascii_case("nan") {
        return Ok(f64::from_bits(crate::sample::NORMAL_NAN_BITS));
    } else if let Some(hex) = unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X")) {
        hexadecimal(hex)
    } else {
        decimal(unsigned)
    }
    .ok_or(FloatError::Syntax)?;
    let value = if negative { -magnitude } else { magnitude };
    if value.is_infinite() { Err(FloatError::Range(value)) } else { Ok(value) }
}

/// Like [`parse_float_checked`], but an out-of-range number becomes an infinity, which is the value that Go returns
/// with its error.
pub fn parse_float(text: &str) -> Option<f64> {
    match parse_float_checked(text) {
        Ok(value) | Err(FloatError::Range(value)) => Some(value),
        Err(FloatError::Syntax) => None,
    }
}

fn decimal(text: &str) -> Option<f64> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }
    without_underscores(text, u8::is_ascii_digit)?.parse().ok()
}

/// Parses like Go's `strconv.ParseUint(text, 0, 64)`. The prefix determines the base (`0x`, `0b`, `0o`, or a bare `0`
/// for octal). Single underscores are allowed between digits and after the prefix.
pub fn parse_uint(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let (digits, radix) = match lower.as_bytes() {
        [b'0', b'x', ..] => (&lower[2..], 16),
        [b'0', b'b', ..] => (&lower[2..], 2),
        [b'0', b'o', ..] => (&lower[2..], 8),
        [b'0', _, ..] => (&lower[1..], 8),
        _ => (&*lower, 10),
    };
    let digits = if radix == 10 { digits } else { digits.strip_prefix('_').unwrap_or(digits) };
    let digits = without_underscores(digits, u8::is_ascii_hexdigit)?;
    // `from_str_radix` would also accept a sign.
    if digits.starts_with('+') { None } else { u64::from_str_radix(&digits, radix).ok() }
}

/// Parses the part after `0x`: digits, an optional point, and a mandatory binary exponent.
fn hexadecimal(text: &str) -> Option<f64> {
    // The prefix counts as a digit before an underscore.
    let text = without_underscores(&format!("0{text}"), u8::is_ascii_hexdigit)?;
    let (digits, exponent) = text.split_once(['p', 'P'])?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    // The first digit is the `0` that was inserted above for the prefix, so at least one more is required.
    if whole.len() + fraction.len() < 2 {
        return None;
    }

    let mut mantissa = 0u64;
    let mut scale = 0i64;
    let mut sticky = false;
    for (at, digit) in whole.bytes().chain(fraction.bytes()).enumerate() {
        let digit = u64::from(char::from(digit).to_digit(16)?);
        if mantissa >> 60 == 0 {
            mantissa = mantissa << 4 | digit;
        } else {
            sticky |= digit != 0;
            scale += 4;
        }
        if at >= whole.len() {
            scale -= 4;
        }
    }

    Some(scaled(mantissa, sticky, scale.saturating_add(binary_exponent(exponent)?)))
}

/// Parses an optionally signed exponent. Values far outside the range of a float's exponent are clamped.
fn binary_exponent(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let magnitude = digits.parse().unwrap_or(i64::MAX / 2).min(i64::MAX / 2);
    Some(if text.starts_with('-') { -magnitude } else { magnitude })
}

/// Returns `mantissa * 2^exponent`, rounded half to even. `sticky` indicates that non-zero digits below the mantissa
/// were dropped.
fn scaled(mantissa: u64, sticky: bool, exponent: i64) -> f64 {
    if mantissa == 0 {
        return 0.0;
    }
    let leading = exponent.saturating_add(i64::from(63 - mantissa.leading_zeros()));
    if leading > 1023 {
        return f64::INFINITY;
    }

    // `unit` is the binary exponent of the result's lowest bit.
    let unit = (leading - 52).max(-1074);
    let dropped = unit.saturating_sub(exponent);
    let units = match u32::try_from(dropped) {
        Err(_) if dropped < 0 => mantissa << -dropped,
        Ok(bits @ 0..=63) => {
            let kept = mantissa >> bits;
            let rest = mantissa - (kept << bits);
            let half = 1u64.checked_shl(bits).unwrap_or(0) >> 1;
            let up = bits > 0 && (rest > half || rest == half && (sticky || kept & 1 == 1));
            kept + u64::from(up)
        }
        Ok(64) => u64::from(mantissa > 1 << 63 || mantissa == 1 << 63 && sticky),
        _ => 0,
    };

    let power = match unit {
        -1074..=-1023 => f64::from_bits(1 << (unit + 1074)),
        _ => f64::from_bits(((unit + 1023) as u64) << 52),
    };
    units as f64 * power
}

/// The text without its underscores, each of which must stand between two digits.
fn without_underscores(text: &str, is_digit: fn(&u8) -> bool) -> Option<String> {
    let bytes = text.as_bytes();
    let digit_at = |at: Option<usize>| at.and_then(|at| bytes.get(at)).is_some_and(is_digit);
    for (at, _) in text.match_indices('_') {
        if !digit_at(at.checked_sub(1)) || !digit_at(Some(at + 1)) {
            return None;
        }
    }
    Some(text.replace('_', ""))
}

#[cfg(test)]
mod tests;
