//! Exposition parse errors. They are worded as in Prometheus, because they appear as `lastError` on the targets page.

use std::fmt;

use pharos_config::label_limits::LabelLimitError;
use pharos_model::MetricType;
use pharos_model::labels::quote;

use super::token::Token;
use crate::wire::WireError;

/// Maximum length of the body excerpt in an error.
const EXCERPT_BYTES_MAX: usize = 1024;

/// The position in the body at which parsing failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// A line of a text format, counted from 1.
    Line(usize),
    /// A byte offset, counted from 0. Used for protobuf, and for errors in the labels of a text format.
    Byte(usize),
}

/// The reason why an exposition is rejected. Displays as the Prometheus error text, without the position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind}")]
pub struct ParseError {
    pub kind: ParseErrorKind,
    pub at: Position,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseErrorKind {
    #[error("{expected}, got {got} (\"{token}\") while parsing: {line}")]
    Unexpected { expected: &'static str, got: String, token: Token, line: String },
    #[error("expected text in {0}")]
    NoText(&'static str),
    #[error("invalid metric type {0}")]
    MetricType(String),
    #[error("help text {0} is not a valid utf8 string")]
    HelpNotUtf8(String),
    #[error("unit {unit} not a suffix of metric {metric}")]
    Unit { unit: String, metric: String },
    #[error("{metric_type} metric {metric} must have an empty unit, got {unit}")]
    UnitOfType { metric_type: MetricType, metric: String, unit: String },
    #[error("info metric family name {0} must end with _info")]
    InfoName(String),
    #[error("unexpected carriage return in {0}")]
    CarriageReturn(String),
    #[error("value of {series} does not fit the metric type {metric_type}")]
    ValueOfType { metric_type: MetricType, series: String },
    #[error(transparent)]
    Composite(#[from] CompositeError),
    #[error("invalid UTF-8 label value: {0}")]
    LabelValueNotUtf8(String),
    #[error("metric name already set while parsing: {0}")]
    NameAlreadySet(String),
    #[error("metric name not set while parsing: {0}")]
    NameNotSet(String),
    #[error("{reason} while parsing: {line}")]
    Float { reason: FloatError, line: String },
    #[error("strconv.ParseInt: parsing {text}: value out of range while parsing: {line}")]
    TimestampRange { text: String, line: String },
    #[error("invalid timestamp {0}")]
    Timestamp(&'static str),
    #[error("invalid exemplar timestamp {0}")]
    ExemplarTimestamp(&'static str),
    #[error("data does not end with # EOF")]
    NoEof,
    #[error("unexpected data after # EOF")]
    DataAfterEof,
    #[error("missing metric name (__name__ label)")]
    NoName,
    #[error("invalid metric name or label names: {0}")]
    Names(String),
    #[error("label name {0} is not unique: invalid sample")]
    DuplicateLabel(String),
    #[error(transparent)]
    Limit(#[from] LabelLimitError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("invalid metric name: {0}")]
    MetricName(String),
    #[error("invalid help for metric {metric}: {help}")]
    Help { metric: String, help: String },
    #[error("unknown metric type for metric {metric}: {number}")]
    MetricTypeNumber { metric: String, number: u64 },
    #[error("{0}")]
    Histogram(String),
    #[error("metric has more than {limit} buckets or quantiles")]
    Points { limit: usize },
    #[error("invalid label name: {0}")]
    LabelName(String),
    #[error("invalid label value: {0}")]
    LabelValue(String),
}

impl ParseErrorKind {
    /// Returns whether the text is syntactically valid and only the resulting label set is invalid.
    pub fn is_about_labels(&self) -> bool {
        matches!(self, Self::DuplicateLabel(_) | Self::Limit(_))
    }
}

/// The reason why a string is not a valid float. The error texts are those of Go's `strconv` and of Prometheus.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FloatError {
    #[error("unsupported character in float")]
    Unsupported,
    #[error("strconv.ParseFloat: parsing {0}: invalid syntax")]
    Syntax(String),
    #[error("strconv.ParseFloat: parsing {0}: value out of range")]
    Range(String),
}

/// An error in a composite value, which is written in braces.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompositeError {
    #[error("composite value is not well formed")]
    Malformed,
    #[error("unknown composite field {0:?}")]
    UnknownField(String),
    #[error("duplicate composite field {0:?}")]
    RepeatedField(&'static str),
    #[error("composite fields must appear in specification order: {0:?} comes too late")]
    FieldOrder(&'static str),
    #[error("missing required field: {0}")]
    MissingField(&'static str),
    #[error("invalid {field}: {reason}")]
    Number { field: &'static str, reason: FloatError },
    #[error("invalid {field}: {text:?}")]
    Field { field: &'static str, text: String },
    #[error("classic histogram buckets must include a +Inf threshold")]
    NoInfiniteBucket,
}

/// Formats bytes like Go's `%q`, with invalid UTF-8 as `\xff`. Long strings are truncated.
pub(super) fn quote_bytes(bytes: &[u8]) -> String {
    let (bytes, is_cut) = match bytes.get(..EXCERPT_BYTES_MAX) {
        Some(head) if bytes.len() > EXCERPT_BYTES_MAX => (head, true),
        _ => (bytes, false),
    };
    let mut out = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        let quoted = quote(chunk.valid());
        out.push_str(&quoted[1..quoted.len() - 1]);
        for byte in chunk.invalid() {
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out.push('"');
    if is_cut {
        out.push_str("...");
    }
    out
}

/// Formats bytes like Go's `%s`. Long strings are truncated.
pub(super) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(EXCERPT_BYTES_MAX)]).into_owned()
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(line) => write!(f, "line {line}"),
            Self::Byte(byte) => write!(f, "byte {byte}"),
        }
    }
}
