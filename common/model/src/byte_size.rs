//! Byte sizes in the syntax of Prometheus' flags and configuration: `512MB`, `1.5GiB`, `1GiB512MiB`. All units are
//! powers of 1024.

/// The error for an invalid byte size. The messages begin with those of the library that Prometheus uses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ByteSizeError {
    #[error("units: invalid {0}")]
    Invalid(String),
    #[error("units: missing unit in {0}")]
    MissingUnit(String),
    #[error("units: unknown unit {unit} in {text}: {VALID_UNITS}")]
    UnknownUnit { unit: String, text: String },
    #[error("units: overflow parsing unit")]
    OutOfRange,
}

const VALID_UNITS: &str = "the valid units are B, KB, MB, GB, TB, PB and EB, or B, KiB, MiB, GiB, TiB, PiB and EiB";
/// The unit prefixes, each 1024 times the previous one.
const PREFIXES: [&str; 7] = ["", "K", "M", "G", "T", "P", "E"];

/// Parses a size into bytes, rounding down. `0` needs no unit. `KB` and `KiB` are equivalent, but one string cannot mix
/// both styles.
pub fn parse(text: &str) -> Result<i64, ByteSizeError> {
    parse_with(text, "iB").or_else(|_| parse_with(text, "B"))
}

fn parse_with(text: &str, suffix: &str) -> Result<i64, ByteSizeError> {
    let invalid = || ByteSizeError::Invalid(text.to_owned());
    let (negative, mut rest) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };

    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() {
        return Err(invalid());
    }

    let mut bytes = 0.0;
    while !rest.is_empty() {
        let number_len = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let (number, tail) = rest.split_at(number_len);
        let unit_len = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit_len);

        let number: f64 = number.parse().map_err(|_| invalid())?;
        if unit.is_empty() {
            return Err(ByteSizeError::MissingUnit(text.to_owned()));
        }
        bytes += number
            * unit_bytes(unit, suffix)
                .ok_or_else(|| ByteSizeError::UnknownUnit { unit: unit.to_owned(), text: text.to_owned() })?;
        rest = tail;
    }

    // The largest float below 2^63 is an integer, so the cast is exact.
    if bytes >= i64::MAX as f64 {
        return Err(ByteSizeError::OutOfRange);
    }
    Ok(if negative { -(bytes as i64) } else { bytes as i64 })
}

fn unit_bytes(unit: &str, suffix: &str) -> Option<f64> {
    if unit == "B" {
        return Some(1.0);
    }
    let prefix = unit.strip_suffix(suffix).filter(|prefix| !prefix.is_empty())?;
    let power = PREFIXES.iter().position(|known| *known == prefix)?;
    Some(1024f64.powi(power as i32))
}

/// Formats a size in whole units, from the largest to the smallest: `1GiB512MiB`, `0B`.
pub fn format(bytes: i64) -> String {
    if bytes == 0 {
        return "0B".into();
    }
    let mut rest = bytes;
    let mut parts = Vec::new();
    for (power, prefix) in PREFIXES.iter().enumerate() {
        if rest % 1024 != 0 {
            parts.push(format!("{}{prefix}{}", rest % 1024, if power == 0 { "B" } else { "iB" }));
        }
        rest /= 1024;
    }
    parts.reverse();
    parts.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_read_and_print() {
        for (text, bytes, back) in [
            ("0", 0, "0B"),
            ("0B", 0, "0B"),
            ("1B", 1, "1B"),
            ("1KB", 1024, "1KiB"),
            ("1KiB", 1024, "1KiB"),
            ("512MB", 512 << 20, "512MiB"),
            ("1.5GiB", 1536 << 20, "1GiB512MiB"),
            ("1GB512MB", 1536 << 20, "1GiB512MiB"),
            ("+.5KB", 512, "512B"),
            ("10TB", 10 << 40, "10TiB"),
            ("2PB", 2 << 50, "2PiB"),
            ("1EB", 1 << 60, "1EiB"),
            ("1025B", 1025, "1KiB1B"),
            ("-1KB", -1024, "-1KiB"),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
            assert_eq!(format(bytes), back);
        }
    }

    #[test]
    fn invalid_sizes_are_rejected() {
        for (text, error) in [
            ("", "units: invalid "),
            ("-", "units: invalid -"),
            ("MB", "units: invalid MB"),
            (".MB", "units: invalid .MB"),
            ("1.2.3MB", "units: invalid 1.2.3MB"),
            ("10", "units: missing unit in 10"),
            ("1KB5", "units: missing unit in 1KB5"),
            ("8EB", "units: overflow parsing unit"),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), error, "{text}");
        }
    }

    #[test]
    fn an_unknown_unit_is_reported_with_the_valid_ones() {
        for (text, unit) in [("4Gi", "Gi"), ("1K", "K"), ("1kB", "kB"), ("1GB1MiB", "MiB"), ("1 MB", " MB")] {
            let expected = format!("units: unknown unit {unit} in {text}: {VALID_UNITS}");
            assert_eq!(parse(text).unwrap_err().to_string(), expected);
        }
    }
}
