//! Translates the UCUM units of OpenTelemetry to the words used in Prometheus metric names.

/// A metric's unit, split into the main unit and the "per" unit. Either may be empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct UnitWords {
    pub(super) main: String,
    /// The denominator, which starts with `per_`.
    pub(super) per: String,
}

const MAIN: &[(&str, &str)] = &[
    ("d", "days"),
    ("h", "hours"),
    ("min", "minutes"),
    ("s", "seconds"),
    ("ms", "milliseconds"),
    ("us", "microseconds"),
    ("ns", "nanoseconds"),
    ("By", "bytes"),
    ("KiBy", "kibibytes"),
    ("MiBy", "mebibytes"),
    ("GiBy", "gibibytes"),
    ("TiBy", "tibibytes"),
    ("KBy", "kilobytes"),
    ("MBy", "megabytes"),
    ("GBy", "gigabytes"),
    ("TBy", "terabytes"),
    ("m", "meters"),
    ("V", "volts"),
    ("A", "amperes"),
    ("J", "joules"),
    ("W", "watts"),
    ("g", "grams"),
    ("Cel", "celsius"),
    ("Hz", "hertz"),
    ("1", ""),
    ("%", "percent"),
];
const PER: &[(&str, &str)] =
    &[("s", "second"), ("m", "minute"), ("h", "hour"), ("d", "day"), ("w", "week"), ("mo", "month"), ("y", "year")];

impl UnitWords {
    /// Translates a unit. An unknown unit is kept as it is, and an annotation in braces is not a unit.
    pub(super) fn of(unit: &str) -> Self {
        let (main, per) = unit.split_once('/').unwrap_or((unit, ""));
        let per = word(per, PER);
        Self { main: word(main, MAIN), per: if per.is_empty() { per } else { format!("per_{per}") } }
    }

    /// Restricts the words to letters, digits, colons and single underscores.
    pub(super) fn escaped(self) -> Self {
        Self { main: escape(&self.main), per: escape(&self.per) }
    }

    /// Returns the unit as it appears in metadata and in the `__unit__` label.
    pub(super) fn joined(&self) -> String {
        let text = match (self.main.as_str(), self.per.as_str()) {
            ("", per) => per.to_owned(),
            (main, "") => main.to_owned(),
            (main, per) => format!("{main}_{per}"),
        };
        let text = text.strip_prefix('_').unwrap_or(&text);
        text.strip_suffix('_').unwrap_or(text).to_owned()
    }
}

fn word(unit: &str, words: &[(&str, &str)]) -> String {
    let unit = unit.trim();
    if unit.contains(['{', '}']) {
        return String::new();
    }
    words.iter().find(|(known, _)| *known == unit).map_or(unit, |(_, word)| word).to_owned()
}

fn escape(word: &str) -> String {
    let mut escaped = String::with_capacity(word.len());
    for char in word.chars() {
        let char = if char.is_ascii_alphanumeric() || char == ':' { char } else { '_' };
        if char != '_' || !escaped.ends_with('_') {
            escaped.push(char);
        }
    }
    escaped.strip_prefix('_').map(str::to_owned).unwrap_or(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_become_words() {
        for (unit, words) in [
            ("ms", "milliseconds"),
            ("By/s", "bytes_per_second"),
            ("1", ""),
            ("1/min", "per_min"),
            ("{requests}/s", "per_second"),
            ("{requests}", ""),
            ("/s", "per_second"),
            (" s ", "seconds"),
            ("%", "percent"),
            ("foo", "foo"),
            ("m/s/s", "meters_per_s_s"),
            ("a b", "a_b"),
            ("°F", "F"),
            ("", ""),
        ] {
            assert_eq!(UnitWords::of(unit).escaped().joined(), words, "{unit}");
        }
    }
}
