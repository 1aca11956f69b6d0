//! Translates OTLP metric and attribute names according to the four translation strategies.

use std::borrow::Cow;

use pharos_config::server::TranslationStrategy;
use pharos_model::labels::quote;

use super::units::UnitWords;

/// The reason why a name cannot be translated. The error texts are those of Prometheus.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NameError {
    #[error("label name is empty")]
    EmptyLabel,
    #[error("label name {} contains only underscores", quote(.0))]
    Underscores(String),
    #[error("normalization for label name {} resulted in invalid name {}", quote(.0), quote(.1))]
    Label(String, String),
    #[error("normalization for metric {} resulted in empty name", quote(.0))]
    EmptyMetric(String),
    #[error("normalization for metric {} resulted in invalid name {}", quote(.0), quote(.1))]
    Metric(String, String),
}

/// The class of a metric that determines its name's type suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Suffix {
    /// A monotonic sum, which gets `_total`.
    Total,
    /// A gauge, which gets `_ratio` if its unit is `1`.
    Gauge,
    Other,
}

/// The rules for translating names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Namer {
    /// Whether names are restricted to the legacy (pre-UTF-8) character set.
    pub(super) escapes: bool,
    /// Whether unit and type suffixes are appended to metric names.
    pub(super) adds_suffixes: bool,
    /// Whether a label name that starts with a single underscore is prefixed with `key`.
    pub(super) marks_underscore: bool,
    /// Whether consecutive underscores are preserved instead of being collapsed into one.
    pub(super) keeps_underscores: bool,
}

impl Namer {
    pub(super) fn new(strategy: TranslationStrategy) -> Self {
        use TranslationStrategy::{
            NoTranslation, NoUtf8EscapingWithSuffixes, UnderscoreEscapingWithSuffixes,
            UnderscoreEscapingWithoutSuffixes,
        };
        let (escapes, adds_suffixes) = match strategy {
            UnderscoreEscapingWithSuffixes => (true, true),
            UnderscoreEscapingWithoutSuffixes => (true, false),
            NoUtf8EscapingWithSuffixes => (false, true),
            NoTranslation => (false, false),
        };
        Self { escapes, adds_suffixes, marks_underscore: true, keeps_underscores: true }
    }

    pub(super) fn metric(&self, name: &str, unit: &str, suffix: Suffix) -> Result<String, NameError> {
        let made = match (self.escapes, self.adds_suffixes) {
            (false, false) => return Ok(name.to_owned()),
            (false, true) => return Ok(with_suffixes(name, unit, suffix)),
            (true, false) => underscored(name.split(|char: char| !is_metric_char(char) && char != '_').filter(is_any)),
            (true, true) => underscored(words(name, unit, suffix).iter().map(String::as_str)),
        };
        match made.as_str() {
            "" => Err(NameError::EmptyMetric(name.to_owned())),
            made if made != name && is_underscores(made) => Err(NameError::Metric(name.to_owned(), made.to_owned())),
            _ => Ok(made),
        }
    }

    /// Translates an attribute name, from the configuration or from a point, to a label name.
    pub(super) fn label<'n>(&self, name: &'n str) -> Result<Cow<'n, str>, NameError> {
        if name.is_empty() {
            return Err(NameError::EmptyLabel);
        }
        if !self.escapes {
            let is_any = !is_underscores(name);
            return if is_any { Ok(name.into()) } else { Err(NameError::Underscores(name.to_owned())) };
        }

        let is_kept = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' && self.keeps_underscores;
        if name.as_bytes()[0].is_ascii_alphabetic() && name.bytes().all(is_kept) {
            return Ok(name.into());
        }

        let made = self.escaped_label(name);
        let made = if made.starts_with(|char: char| char.is_ascii_digit()) {
            format!("key_{made}")
        } else if self.marks_underscore && made.starts_with('_') && !made.starts_with("__") {
            format!("key{made}")
        } else {
            made
        };
        if is_underscores(&made) { Err(NameError::Label(name.to_owned(), made)) } else { Ok(made.into()) }
    }

    fn escaped_label(&self, name: &str) -> String {
        // The double underscores around a reserved name are preserved.
        let reserved = name.strip_prefix("__").and_then(|name| name.strip_suffix("__"));
        let mut made = String::with_capacity(name.len() + 4);
        for char in reserved.unwrap_or(name).chars() {
            if char.is_ascii_alphanumeric() {
                made.push(char);
            } else if self.keeps_underscores || !made.ends_with('_') {
                made.push('_');
            }
        }
        if reserved.is_some() { format!("__{made}__") } else { made }
    }
}

fn is_metric_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || char == ':'
}

fn is_any(text: &&str) -> bool {
    !text.is_empty()
}

fn is_underscores(name: &str) -> bool {
    name.bytes().all(|byte| byte == b'_')
}

/// Joins `parts` with underscores. A leading digit is prefixed with an underscore.
fn underscored<'p>(parts: impl Iterator<Item = &'p str>) -> String {
    let mut name = String::new();
    for part in parts {
        if !name.is_empty() || part.starts_with(|char: char| char.is_ascii_digit()) {
            name.push('_');
        }
        name.push_str(part);
    }
    name
}

/// Splits a name into words and appends the unit and type words, without duplicating them.
fn words(name: &str, unit: &str, suffix: Suffix) -> Vec<String> {
    let mut words: Vec<String> =
        name.split(|char: char| !is_metric_char(char)).filter(is_any).map(str::to_owned).collect();

    let UnitWords { mut main, per } = UnitWords::of(unit).escaped();
    if words.contains(&main) {
        main.clear();
    }
    let per = per.strip_suffix('_').unwrap_or(&per).to_owned();
    let has_per = !per.is_empty() && per != "per" && !words.contains(&per);
    if has_per {
        main = main.strip_suffix('_').map(str::to_owned).unwrap_or(main);
    }
    words.extend(Some(main).filter(|main| !main.is_empty()));
    words.extend(has_per.then_some(per));

    let last = match suffix {
        Suffix::Total => "total",
        Suffix::Gauge if unit == "1" => "ratio",
        _ => return words,
    };
    words.retain(|word| word != last);
    words.push(last.to_owned());
    words
}

/// Appends the unit and type suffixes to an unescaped name. Suffixes that the name already ends with are moved rather
/// than duplicated.
fn with_suffixes(name: &str, unit: &str, suffix: Suffix) -> String {
    let UnitWords { main, per } = UnitWords::of(unit);
    let kind = match suffix {
        Suffix::Total => "total",
        Suffix::Gauge if unit == "1" => "ratio",
        _ => "",
    };
    let mut made = without_end(without_end(name, kind), &per).to_owned();
    let main = if made.ends_with(&main) { "" } else { main.as_str() };
    for word in [main, &per, kind].into_iter().filter(is_any) {
        made.push('_');
        made.push_str(word);
    }
    made
}

/// Strips `word` and the character before it from the end of `name`.
fn without_end<'n>(name: &'n str, word: &str) -> &'n str {
    let before = if word.is_empty() { None } else { name.strip_suffix(word) };
    let mut chars = before.unwrap_or_default().chars();
    chars.next_back();
    if chars.as_str().is_empty() { name } else { chars.as_str() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRATEGIES: [TranslationStrategy; 4] = [
        TranslationStrategy::UnderscoreEscapingWithSuffixes,
        TranslationStrategy::UnderscoreEscapingWithoutSuffixes,
        TranslationStrategy::NoUtf8EscapingWithSuffixes,
        TranslationStrategy::NoTranslation,
    ];

    /// The expected names follow from Prometheus' rules for each strategy.
    #[test]
    fn each_strategy_names_metrics_in_its_way() {
        use Suffix::{Gauge, Other, Total};
        for (name, unit, suffix, names) in [
            (
                "http.server.duration",
                "ms",
                Other,
                [
                    "http_server_duration_milliseconds",
                    "http_server_duration",
                    "http.server.duration_milliseconds",
                    "http.server.duration",
                ],
            ),
            ("requests", "1", Total, ["requests_total", "requests", "requests_total", "requests"]),
            (
                "total.requests",
                "",
                Total,
                ["requests_total", "total_requests", "total.requests_total", "total.requests"],
            ),
            ("requests_total", "", Total, ["requests_total", "requests_total", "requests_total", "requests_total"]),
            ("load", "1", Gauge, ["load_ratio", "load", "load_ratio", "load"]),
            ("load.ratio", "1", Gauge, ["load_ratio", "load_ratio", "load_ratio", "load.ratio"]),
            ("net.io", "By/s", Gauge, ["net_io_bytes_per_second", "net_io", "net.io_bytes_per_second", "net.io"]),
            ("net_bytes", "By", Total, ["net_bytes_total", "net_bytes", "net_bytes_total", "net_bytes"]),
            ("a__b", "", Gauge, ["a_b", "a__b", "a__b", "a__b"]),
            ("_a.", "", Gauge, ["a", "_a", "_a.", "_a."]),
            ("2xx", "{x}", Gauge, ["_2xx", "_2xx", "2xx", "2xx"]),
            ("温度.x", "Cel", Gauge, ["x_celsius", "x", "温度.x_celsius", "温度.x"]),
            ("job:a", "s", Gauge, ["job:a_seconds", "job:a", "job:a_seconds", "job:a"]),
        ] {
            let made = STRATEGIES.map(|strategy| Namer::new(strategy).metric(name, unit, suffix).unwrap());
            assert_eq!(made, names, "{name}");
        }
    }

    #[test]
    fn names_without_a_letter_are_refused() {
        let text = |strategy, name| Namer::new(strategy).metric(name, "", Suffix::Gauge).unwrap_err().to_string();
        assert_eq!(text(STRATEGIES[0], "温度"), "normalization for metric \"温度\" resulted in empty name");
        assert_eq!(text(STRATEGIES[1], ""), "normalization for metric \"\" resulted in empty name");
        assert_eq!(text(STRATEGIES[1], "_._"), "normalization for metric \"_._\" resulted in invalid name \"___\"");
    }

    #[test]
    fn labels_are_escaped_unless_utf8_is_kept() {
        let namer = Namer::new(STRATEGIES[0]);
        let single = Namer { keeps_underscores: false, marks_underscore: false, ..namer };
        for (name, made, of_single) in [
            ("host", "host", "host"),
            ("http.method", "http_method", "http_method"),
            ("a..b", "a__b", "a_b"),
            ("_a", "key_a", "_a"),
            (".a", "key_a", "_a"),
            ("__a", "__a", "_a"),
            ("__a..b__", "__a__b__", "__a_b__"),
            ("1a", "key_1a", "key_1a"),
            ("aé", "a_", "a_"),
        ] {
            assert_eq!(namer.label(name).unwrap(), made);
            assert_eq!(single.label(name).unwrap(), of_single);
        }
        assert_eq!(namer.label("é").unwrap(), "key_");
        assert_eq!(Namer::new(STRATEGIES[3]).label("a.é").unwrap(), "a.é");
        let text = |strategy, name| Namer::new(strategy).label(name).unwrap_err().to_string();
        assert_eq!(text(STRATEGIES[0], ""), "label name is empty");
        assert_eq!(text(STRATEGIES[3], "__"), "label name \"__\" contains only underscores");
        assert_eq!(text(STRATEGIES[0], "__"), "normalization for label name \"__\" resulted in invalid name \"__\"");
        let text = single.label("é").unwrap_err().to_string();
        assert_eq!(text, "normalization for label name \"é\" resulted in invalid name \"_\"");
    }
}
