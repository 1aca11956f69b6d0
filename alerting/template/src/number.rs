//! Number literals in templates: Go's integers in any base, floats, and character constants.

use pharos_model::number::{parse_float_checked, parse_uint};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Number {
    Int(i64),
    Float(f64),
}

/// Parses a number literal. Fails with Go's error text for invalid syntax and for integers that overflow `int`.
pub(crate) fn parse(text: &str) -> Result<Number, &'static str> {
    if let Some(magnitude) = parse_uint(text.strip_prefix(['+', '-']).unwrap_or(text)) {
        let magnitude = i128::from(magnitude);
        let signed = if text.starts_with('-') { -magnitude } else { magnitude };
        return i64::try_from(signed).map(Number::Int).map_err(|_| "integer overflow");
    }
    match parse_float_checked(text) {
        Ok(float) if text.contains(['.', 'e', 'E', 'p', 'P']) => Ok(Number::Float(float)),
        Ok(_) => Err("integer overflow"),
        Err(_) => Err("illegal number syntax"),
    }
}
