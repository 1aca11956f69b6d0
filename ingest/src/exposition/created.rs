//! Finds the start timestamps of OpenMetrics counters. They are given by `…_created` lines, which follow the series
//! that they apply to.
//!
//! The results match those of Prometheus. The next `_created` line in the same run of series applies if it belongs to
//! the same metric, and it also applies to further series of that metric. Each run is scanned only once.

use std::ops::Range;

use pharos_model::{MetricType, TimestampMs};

use super::lexer::{Dialect, Lexer};
use super::line::{Entry, Line};
use super::series::QUANTILE_LABEL;
use pharos_model::labels::BUCKET_LABEL;

const SUFFIX: &[u8] = b"_created";
/// Separates the parts of a key. It cannot occur in a name or value.
const SEPARATOR: u8 = 0xff;

/// The start timestamps from the `_created` lines of a body.
#[derive(Debug, Default)]
pub(super) struct CreatedTimestamps {
    /// The length of the family name in the most recent metadata line.
    family_bytes: usize,
    /// The range of the body that has been scanned into `lines`.
    looked_through: Range<usize>,
    lines: Vec<CreatedLine>,
    /// The key and start timestamp of the most recent match.
    last: Option<(Vec<u8>, TimestampMs)>,
    scratch: Line,
}

#[derive(Debug)]
struct CreatedLine {
    at: usize,
    /// The key of the metric that the line applies to.
    key: Vec<u8>,
    start: TimestampMs,
}

/// Returns whether metrics of this type may have `_created` lines.
fn has_starts(metric_type: MetricType) -> bool {
    matches!(metric_type, MetricType::Counter | MetricType::Summary | MetricType::Histogram)
}

impl CreatedTimestamps {
    pub(super) fn set_family(&mut self, name: &[u8]) {
        self.family_bytes = name.len();
    }

    /// If a `_created` line starts at `at`, returns the offset of the next line, so that it is not emitted as a sample.
    pub(super) fn skip(&mut self, body: &[u8], at: usize, metric_type: MetricType) -> Option<usize> {
        if !has_starts(metric_type) || !may_be_created(&body[at..]) {
            return None;
        }
        let mut lexer = Lexer::new(body, Dialect::OpenMetrics, at);
        // Leave invalid lines for the main parser to reject.
        let is_series = matches!(self.scratch.read(&mut lexer), Ok(Some(Entry::Series)));
        (is_series && base(body, &self.scratch).is_some()).then_some(lexer.pos)
    }

    /// Returns the start timestamp of the series whose line spans `at..next`.
    pub(super) fn start_of(
        &mut self,
        body: &[u8],
        Range { start: at, end: next }: Range<usize>,
        metric_type: MetricType,
    ) -> Option<TimestampMs> {
        if !has_starts(metric_type) {
            self.last = None;
            return None;
        }

        self.scratch.read_series(&mut Lexer::new(body, Dialect::OpenMetrics, at)).ok()?;
        let name = &body[self.scratch.name.clone()?];
        let key = key(body, &self.scratch, &name[..self.family_bytes.min(name.len())], metric_type);
        if let Some((_, start)) = self.last.as_ref().filter(|(last, start)| *last == key && *start > 0) {
            return Some(*start);
        }

        if !self.looked_through.contains(&next) {
            self.scan_ahead(body, next, metric_type);
        }
        let following = self.lines.partition_point(|line| line.at < next);
        self.last = self.lines.get(following).filter(|line| line.key == key).map(|line| (key, line.start));
        self.last.as_ref().map(|(_, start)| *start).filter(|start| *start != 0)
    }

    /// Collects the `_created` lines from `from` to the end of the run of series, which is the next metadata line.
    fn scan_ahead(&mut self, body: &[u8], from: usize, metric_type: MetricType) {
        self.lines.clear();
        let mut at = from;
        while at < body.len() && body[at] != b'#' {
            let len = body[at..].iter().position(|byte| *byte == b'\n').map_or(body.len() - at, |newline| newline + 1);
            if may_be_created(&body[at..]) {
                let mut lexer = Lexer::new(body, Dialect::OpenMetrics, at);
                if matches!(self.scratch.read(&mut lexer), Ok(Some(Entry::Series)))
                    && let Some(base) = base(body, &self.scratch)
                {
                    let key = key(body, &self.scratch, base, metric_type);
                    self.lines.push(CreatedLine { at, key, start: (self.scratch.value * 1000.0) as TimestampMs });
                }
            }
            at += len;
        }
        self.looked_through = from..at + 1;
    }
}

/// Returns whether the series at the start of `rest` may have a name that ends in `_created`. This is always true for a
/// quoted name.
fn may_be_created(rest: &[u8]) -> bool {
    rest.first() == Some(&b'{')
        || rest.iter().position(|byte| matches!(byte, b'{' | b' ')).is_some_and(|end| rest[..end].ends_with(SUFFIX))
}

/// Returns the name of a `_created` line without the suffix, or `None` for other lines.
fn base<'b>(body: &'b [u8], line: &Line) -> Option<&'b [u8]> {
    body[line.name.clone()?].strip_suffix(SUFFIX)
}

/// Builds the key of a metric from its family name and its labels, verbatim and in exposed order, excluding `le` or
/// `quantile`.
fn key(body: &[u8], line: &Line, family: &[u8], metric_type: MetricType) -> Vec<u8> {
    let left_out = match metric_type {
        MetricType::Histogram => BUCKET_LABEL.as_bytes(),
        MetricType::Summary => QUANTILE_LABEL.as_bytes(),
        _ => b"",
    };
    let mut key = family.to_vec();
    for label in &line.labels.spans {
        let name = &body[label.name.clone()];
        if name != left_out {
            for part in [name, &body[label.value.clone()]] {
                key.push(SEPARATOR);
                key.extend_from_slice(part);
            }
        }
    }
    key
}
