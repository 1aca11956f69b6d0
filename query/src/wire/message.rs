//! The wire format of annotations and raw samples.

use pharos_model::histogram;
use pharos_model::{CounterResetHint, FloatHistogram, Sample};

use super::{WireError, WireFormat, wire_enum, wire_struct};
use crate::annotation::Annotation;
use crate::functions::function_annotation::Monotonicity;
use crate::functions::{FunctionAnnotation, Severity};
use crate::value::{HistogramSample, Series};
use crate::warning::WarningKind;

type HistogramSpan = histogram::Span;

wire_struct!(Annotation { note, span });
wire_struct!(Monotonicity { samples, min_ts, max_ts, min_bucket, max_bucket, max_diff });

/// A [`Severity`] without the kind of a warning, which the receiver finds from the text.
enum WireSeverity {
    Warning,
    Info,
}

wire_enum!(WireSeverity { 0 = Warning, 1 = Info });

impl WireFormat for FunctionAnnotation {
    fn encode(&self, out: &mut Vec<u8>) {
        let Self { severity, text, argument, monotonicity } = self;
        let severity = if *severity == Severity::Info { WireSeverity::Info } else { WireSeverity::Warning };
        severity.encode(out);
        text.encode(out);
        argument.encode(out);
        monotonicity.encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let severity = WireSeverity::decode(bytes)?;
        let text = String::decode(bytes)?;
        let severity = match severity {
            WireSeverity::Warning => Severity::Warning(WarningKind::from_text(&text)),
            WireSeverity::Info => Severity::Info,
        };
        Ok(Self { severity, text, argument: WireFormat::decode(bytes)?, monotonicity: WireFormat::decode(bytes)? })
    }
}

/// A series ends its message, so it can leave out the start timestamps if there are none.
impl WireFormat for Series {
    fn encode(&self, out: &mut Vec<u8>) {
        let Self { labels, samples, histograms, start_timestamps } = self;
        labels.encode(out);
        samples.encode(out);
        histograms.encode(out);
        if !start_timestamps.is_empty() {
            start_timestamps.encode(out);
        }
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        Ok(Self {
            labels: WireFormat::decode(bytes)?,
            samples: WireFormat::decode(bytes)?,
            histograms: WireFormat::decode(bytes)?,
            start_timestamps: if bytes.is_empty() { Vec::new() } else { WireFormat::decode(bytes)? },
        })
    }
}

wire_struct!(Sample { ts, value });
wire_struct!(HistogramSample { ts, histogram });
wire_struct!(FloatHistogram {
    counter_reset_hint,
    schema,
    zero_threshold,
    zero_count,
    count,
    sum,
    positive_spans,
    negative_spans,
    positive_buckets,
    negative_buckets,
    custom_values,
});
wire_struct!(HistogramSpan { offset, length });
wire_enum!(CounterResetHint { 0 = Unknown, 1 = CounterReset, 2 = NotCounterReset, 3 = Gauge });
