//! Parses the text format into metric families.
//!
//! The scrape parsers yield individual samples. This parser groups the samples into summaries and histograms, and
//! rejects a body with the same error texts as the Pushgateway.

mod tokens;

use std::collections::{BTreeMap, HashMap, HashSet};

use pharos_model::labels::{is_legacy_label_name, is_legacy_metric_name, quote};
use pharos_model::number::parse_float_checked;

use self::tokens::{Stop, Tokens};
use crate::family::{
    Bucket, COUNTER, Counter, GAUGE, GAUGE_HISTOGRAM, Gauge, HISTOGRAM, LabelPair, Metric, MetricFamily, Quantile,
    SUMMARY, TYPES, UNTYPED,
};
use crate::limits::{GROUP_BYTES_MAX, InvalidPush, LABEL_FRAMING_BYTES, LABELS_MAX, too_many_labels};

/// The least that a stored family, metric, bucket or quantile takes, without names and labels.
const ENTRY_BYTES_MIN: usize = 4;

/// Reads a body in the text format.
pub fn parse(body: &[u8]) -> Result<BTreeMap<String, MetricFamily>, InvalidPush> {
    let mut parser = Parser {
        tokens: Tokens::new(body),
        families: BTreeMap::new(),
        parts: HashMap::new(),
        label_names: HashSet::new(),
        stored_bytes: 0,
        line: 0,
    };

    let ended = loop {
        parser.line += 1;
        match parser.tokens.skip_blanks() {
            Err(Stop::End) => break Ok(()),
            Err(error) => break Err(error),
            Ok(()) => {}
        }
        if let Err(error) = parser.read_line() {
            break Err(error);
        }
        if parser.stored_bytes > GROUP_BYTES_MAX {
            return Err(InvalidPush::GroupTooLarge);
        }
    };

    let line = parser.line;
    ended.map_err(|stop| {
        let problem = match stop {
            Stop::End => "unexpected end of input stream".to_owned(),
            Stop::Error(problem) => problem,
        };
        InvalidPush::Text { line, problem }
    })?;

    let mut families = parser.families;
    families.retain(|_, family| !family.metric.is_empty());
    families.values_mut().flat_map(|family| &mut family.metric).for_each(normalize);
    Ok(families)
}

type Labels = BTreeMap<String, String>;

struct Parser<'a> {
    tokens: Tokens<'a>,
    families: BTreeMap<String, MetricFamily>,
    /// The position within its family of each summary or histogram, which spans several lines.
    parts: HashMap<(String, Labels), usize>,
    /// The names of the labels on the current line.
    label_names: HashSet<String>,
    /// A lower bound of the size that the families so far take in a group.
    stored_bytes: usize,
    line: usize,
}

/// A sample that has been parsed up to its value.
struct Sample {
    family: String,
    r#type: i32,
    part: Part,
    labels: Vec<(String, String)>,
    /// The value of the `quantile` or `le` label, which is then omitted from `labels`.
    bound: Option<f64>,
}

/// The part of a summary or histogram that a line provides.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    Value,
    Count,
    Sum,
}

fn error<T>(problem: String) -> Result<T, Stop> {
    Err(Stop::Error(problem))
}

fn float(text: &str) -> Option<f64> {
    if text.contains(['p', 'P', '_']) { None } else { parse_float_checked(text).ok() }
}

impl Parser<'_> {
    /// Parses one line, starting at its first non-blank byte.
    fn read_line(&mut self) -> Result<(), Stop> {
        match self.tokens.byte {
            b'#' => self.comment(),
            b'\n' => Ok(()),
            b'{' => {
                let mut sample = None;
                self.labels(&mut sample)?;
                self.value(sample)
            }
            _ => {
                let name = self.tokens.metric_name()?;
                if name.is_empty() {
                    return error("invalid metric name".into());
                }
                let mut sample = Some(self.begin(&name)?);
                self.tokens.skip_blanks_from_here()?;
                if self.tokens.byte == b'{' {
                    self.labels(&mut sample)?;
                }
                self.value(sample)
            }
        }
    }

    fn comment(&mut self) -> Result<(), Stop> {
        self.tokens.skip_blanks()?;
        let keyword = self.tokens.until_white_space()?;
        if self.tokens.byte == b'\n' || !matches!(keyword.as_str(), "HELP" | "TYPE") {
            return self.tokens.skip_line();
        }

        self.tokens.skip_blanks()?;
        let name = self.tokens.metric_name()?;
        match self.tokens.byte {
            b'\n' => return Ok(()),
            b' ' | b'\t' => {}
            _ => return error("invalid metric name in comment".into()),
        }

        let (family, _) = self.family(&name)?;
        self.tokens.skip_blanks()?;
        if self.tokens.byte == b'\n' {
            return Ok(());
        }

        let shown = quote(&family);
        let known = self.families.get_mut(&family).expect("it was made");
        if keyword == "HELP" {
            if known.help.is_some() {
                return error(format!("second HELP line for metric name {shown}"));
            }
            known.help = Some(self.tokens.help()?);
            return Ok(());
        }

        if known.r#type.is_some() {
            return error(format!("second TYPE line for metric name {shown}, or TYPE reported after samples"));
        }
        let text = self.tokens.line()?;
        let upper = text.to_uppercase();
        let number = TYPES.iter().position(|known| *known == upper);
        let number = number.or((upper == "GAUGEHISTOGRAM").then_some(GAUGE_HISTOGRAM as usize));
        match number {
            Some(number) => known.r#type = Some(number as i32),
            None => return error(format!("unknown metric type {}", quote(&text))),
        }
        Ok(())
    }

    /// Returns the family that `name` belongs to, creating it if necessary, and the part of it that the name denotes.
    fn family(&mut self, name: &str) -> Result<(String, Part), Stop> {
        if !is_legacy_metric_name(name) {
            return error(format!("invalid metric name {}", quote(name)));
        }
        if self.families.contains_key(name) {
            return Ok((name.to_owned(), Part::Value));
        }

        let without = |suffix: &str| name.strip_suffix(suffix).filter(|base| !base.is_empty());
        let is = |base: &str, types: &[i32]| {
            self.families.get(base).is_some_and(|family| types.contains(&family.r#type.unwrap_or(COUNTER)))
        };
        let histograms = [HISTOGRAM, GAUGE_HISTOGRAM];
        for (suffix, part) in [("_count", Part::Count), ("_sum", Part::Sum), ("_bucket", Part::Value)] {
            let Some(base) = without(suffix) else { continue };
            if is(base, &histograms) || part != Part::Value && is(base, &[SUMMARY]) {
                return Ok((base.to_owned(), part));
            }
        }

        self.stored_bytes += ENTRY_BYTES_MIN + name.len();
        self.families.insert(name.to_owned(), MetricFamily { name: Some(name.to_owned()), ..MetricFamily::default() });
        Ok((name.to_owned(), Part::Value))
    }

    /// Starts a sample. A family that has no `TYPE` line before its first sample becomes untyped.
    fn begin(&mut self, name: &str) -> Result<Sample, Stop> {
        let (family, part) = self.family(name)?;
        let r#type = *self.families.get_mut(&family).expect("it was made").r#type.get_or_insert(UNTYPED);
        Ok(Sample { family, r#type, part, labels: Vec::new(), bound: None })
    }

    /// Parses labels up to the closing brace. The metric name may appear among them if it did not precede the brace.
    fn labels(&mut self, sample: &mut Option<Sample>) -> Result<(), Stop> {
        let may_name = sample.is_none();
        let mut early = Vec::new();
        self.label_names.clear();

        loop {
            self.tokens.skip_blanks()?;
            if self.tokens.byte == b'}' {
                break;
            }

            let name = self.tokens.label_name()?;
            let shown = || quote(sample.as_ref().map_or("", |sample| sample.family.as_str()));
            if name.is_empty() {
                return error(format!("invalid label name for metric {}", shown()));
            }

            self.tokens.skip_blanks_from_here()?;
            if self.tokens.byte != b'=' {
                if !may_name {
                    return error(format!("expected '=' after label name, found {}", quote_byte(self.tokens.byte)));
                }
                if sample.is_some() {
                    return error(format!("multiple metric names for metric {}", shown()));
                }
                if !matches!(self.tokens.byte, b',' | b'}') {
                    return error(format!("unexpected end of metric name {}", quote_byte(self.tokens.byte)));
                }
                *sample = Some(self.begin(&name)?);
                if self.tokens.byte == b'}' {
                    break;
                }
                continue;
            }

            self.label(name, sample, &mut early)?;
            if self.tokens.byte == b'}' {
                break;
            }
        }

        let Some(sample) = sample else { return error("invalid metric name".into()) };
        early.append(&mut sample.labels);
        sample.labels = early;
        self.tokens.skip_blanks()
    }

    /// Parses a label's value and the delimiter after it. `early` collects the labels that precede the metric name.
    fn label(
        &mut self,
        name: String,
        sample: &mut Option<Sample>,
        early: &mut Vec<(String, String)>,
    ) -> Result<(), Stop> {
        let family = sample.as_ref().map_or("", |sample| sample.family.as_str());
        if name == "__name__" {
            return error("label name \"__name__\" is reserved".into());
        }
        if !is_legacy_label_name(&name) {
            return error(format!("invalid label name {}", quote(&name)));
        }

        let is_bound = match sample.as_ref().map(|sample| sample.r#type) {
            Some(SUMMARY) => name == "quantile",
            Some(HISTOGRAM | GAUGE_HISTOGRAM) => name == "le",
            _ => false,
        };
        if !is_bound && !self.label_names.insert(name.clone()) {
            return error(format!("duplicate label names for metric {}", quote(family)));
        }
        if self.label_names.len() > LABELS_MAX {
            return error(too_many_labels());
        }

        self.tokens.skip_blanks()?;
        if self.tokens.byte != b'"' {
            let found = quote_byte(self.tokens.byte);
            return error(format!("expected '\"' at start of label value, found {found}"));
        }
        let value = match String::from_utf8(self.tokens.label_value()?) {
            Ok(value) => value,
            Err(bytes) => return error(format!("invalid label value {}", quote_bytes(bytes.as_bytes()))),
        };

        if is_bound {
            let bound = float(&value);
            if bound.is_none() {
                let value = quote(&value);
                return error(format!("expected float as value for '{name}' label, got {value}"));
            }
            sample.as_mut().expect("only then").bound = bound;
        }

        self.tokens.skip_blanks()?;
        if !matches!(self.tokens.byte, b',' | b'}') {
            return error(format!("unexpected end of label value {}", quote(&value)));
        }
        if !is_bound {
            sample.as_mut().map_or(early, |sample| &mut sample.labels).push((name, value));
        }
        Ok(())
    }

    fn value(&mut self, sample: Option<Sample>) -> Result<(), Stop> {
        let sample = sample.expect("labels have a metric");
        let text = self.tokens.until_white_space()?;
        let Some(value) = float(&text) else {
            return error(format!("expected float as value, got {}", quote(&text)));
        };

        let family = sample.family.clone();
        let at = self.metric_position(&sample);
        let known = self.families.get_mut(&family).expect("it was made");
        let metric = &mut known.metric[at];
        set_value(metric, known.r#type.unwrap_or(COUNTER), &sample, value)?;
        if self.tokens.byte == b'\n' {
            return Ok(());
        }

        self.tokens.skip_blanks()?;
        let text = self.tokens.until_white_space()?;
        let Ok(timestamp) = text.parse() else {
            return error(format!("expected integer as timestamp, got {}", quote(&text)));
        };
        self.families.get_mut(&family).expect("it was made").metric[at].timestamp_ms = Some(timestamp);
        match self.tokens.line()? {
            rest if rest.is_empty() => Ok(()),
            rest => error(format!("spurious string after timestamp: {}", quote(&rest))),
        }
    }

    /// Returns the position within its family of the metric that a sample belongs to, adding the metric if it is new.
    fn metric_position(&mut self, sample: &Sample) -> usize {
        let family = self.families.get_mut(&sample.family).expect("it was made");
        let next = family.metric.len();
        self.stored_bytes += if sample.bound.is_some() { ENTRY_BYTES_MIN } else { 0 };
        if matches!(family.r#type, Some(SUMMARY | HISTOGRAM | GAUGE_HISTOGRAM)) {
            let labels: Labels = sample.labels.iter().cloned().collect();
            let at = *self.parts.entry((sample.family.clone(), labels)).or_insert(next);
            if at < next {
                return at;
            }
        }
        let label_bytes = sample.labels.iter().map(|(name, value)| name.len() + value.len() + LABEL_FRAMING_BYTES);
        self.stored_bytes += ENTRY_BYTES_MIN + label_bytes.sum::<usize>();
        let label = sample.labels.iter().map(|(name, value)| LabelPair::new(name, value)).collect();
        family.metric.push(Metric { label, ..Metric::default() });
        next
    }
}

fn set_value(metric: &mut Metric, r#type: i32, sample: &Sample, value: f64) -> Result<(), Stop> {
    let whole = (value == value as u64 as f64).then_some(value as u64);
    let negative = |what: &str| error(format!("negative {what} for histogram {}", quote(&sample.family)));

    match r#type {
        COUNTER => metric.counter = Some(Box::new(Counter { value: Some(value), ..Counter::default() })),
        GAUGE => metric.gauge = Some(Gauge { value: Some(value) }),
        UNTYPED => metric.untyped = Some(Gauge { value: Some(value) }),
        SUMMARY => {
            let summary = metric.summary.get_or_insert_default();
            match (sample.part, sample.bound) {
                (Part::Count, _) => summary.sample_count = Some(value as u64),
                (Part::Sum, _) => summary.sample_sum = Some(value),
                (Part::Value, Some(quantile)) if !quantile.is_nan() => {
                    summary.quantile.push(Quantile { quantile: Some(quantile), value: Some(value) });
                }
                _ => {}
            }
        }
        _ => {
            let histogram = metric.histogram.get_or_insert_default();
            match (sample.part, sample.bound) {
                (Part::Count, _) if whole.is_none() && value < 0.0 => return negative("count"),
                (Part::Count, _) => match whole {
                    Some(_) => histogram.sample_count = whole,
                    None => histogram.sample_count_float = Some(value),
                },
                (Part::Sum, _) => histogram.sample_sum = Some(value),
                (Part::Value, Some(bound)) if !bound.is_nan() => {
                    if whole.is_none() && value < 0.0 {
                        return negative("bucket population");
                    }
                    let cumulative_count_float = if whole.is_none() { Some(value) } else { None };
                    let upper_bound = Some(bound);
                    histogram.bucket.push(Bucket {
                        cumulative_count: whole,
                        upper_bound,
                        cumulative_count_float,
                        ..Bucket::default()
                    });
                }
                _ => {}
            }
        }
    }

    Ok(())
}

/// Converts all counts of a histogram to floats if any of them is a float.
fn normalize(metric: &mut Metric) {
    let Some(histogram) = &mut metric.histogram else { return };
    let is_float = |count: Option<f64>| count.unwrap_or(0.0) != 0.0;
    let buckets = histogram.bucket.iter().any(|bucket| is_float(bucket.cumulative_count_float));
    if !buckets && !is_float(histogram.sample_count_float) {
        return;
    }
    if !is_float(histogram.sample_count_float) {
        histogram.sample_count_float = Some(histogram.sample_count.take().unwrap_or(0) as f64);
    }
    for bucket in histogram.bucket.iter_mut().filter(|bucket| !is_float(bucket.cumulative_count_float)) {
        bucket.cumulative_count_float = Some(bucket.cumulative_count.take().unwrap_or(0) as f64);
    }
}

/// Formats a byte in single quotes, as Go does.
fn quote_byte(byte: u8) -> String {
    match char::from(byte) {
        '\'' => "'\\''".into(),
        '"' => "'\"'".into(),
        other => format!("'{}'", quote(&other.to_string()).trim_matches('"')),
    }
}

/// Like [`quote`], for bytes that are not valid UTF-8.
fn quote_bytes(bytes: &[u8]) -> String {
    let mut shown = String::new();
    for chunk in bytes.utf8_chunks() {
        let valid = quote(chunk.valid());
        shown.push_str(&valid[1..valid.len() - 1]);
        chunk.invalid().iter().for_each(|byte| shown.push_str(&format!("\\x{byte:02x}")));
    }
    format!("\"{shown}\"")
}
