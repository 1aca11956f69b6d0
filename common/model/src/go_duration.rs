//! Go's duration syntax (`1h2m3.5s`), for the places where Prometheus uses it instead of its own.

const UNITS: [(&str, f64); 8] =
    [("ns", 1.0), ("us", 1e3), ("µs", 1e3), ("μs", 1e3), ("ms", 1e6), ("s", 1e9), ("m", 60e9), ("h", 3600e9)];

/// Parses a duration such as `1.5h`, `-2ms` or `0` into nanoseconds.
pub fn parse_ns(text: &str) -> Result<i64, String> {
    let invalid = || format!("time: invalid duration {text:?}");
    let (sign, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, text.strip_prefix('+').unwrap_or(text)),
    };

    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() {
        return Err(invalid());
    }

    let mut ns = 0.0;
    while !rest.is_empty() {
        let digits = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .ok_or_else(|| format!("time: missing unit in duration {text:?}"))?;
        let number: f64 = rest[..digits].parse().map_err(|_| invalid())?;
        rest = &rest[digits..];

        let unit_end = rest.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(rest.len());
        let (_, unit_ns) = UNITS
            .into_iter()
            .find(|(unit, _)| *unit == &rest[..unit_end])
            .ok_or_else(|| format!("time: unknown unit {:?} in duration {text:?}", &rest[..unit_end]))?;
        ns += number * unit_ns;
        rest = &rest[unit_end..];
    }

    if ns >= i64::MAX as f64 { Err(invalid()) } else { Ok((sign * ns) as i64) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_read_as_in_go() {
        for (text, ns) in [
            ("0", 0),
            ("1s", 1_000_000_000),
            ("-1.5h", -5_400_000_000_000),
            ("1m30s", 90_000_000_000),
            ("100ms", 100_000_000),
            ("2µs", 2000),
        ] {
            assert_eq!(parse_ns(text), Ok(ns), "{text}");
        }
        for bad in ["", "-", "1", "s", "1d", "1s2", "1..5s", "99999999999h"] {
            assert!(parse_ns(bad).is_err(), "{bad}");
        }
    }
}
