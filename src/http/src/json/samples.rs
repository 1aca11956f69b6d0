//! Serializes the float samples of a matrix, which are most of the bytes that a node sends.
//!
//! Copying text is several times faster than formatting a number. The series of a range query have the same
//! timestamps, and many values repeat, so their texts are kept.

use pharos_model::{Sample, TimestampMs, number};
use pharos_node::json::write_timestamp;

/// Timestamps are kept for this many samples of a series, which is more than a dashboard requests.
const TIMESTAMPS_MAX: usize = 2_048;
/// No timestamp or value is longer than this, including its punctuation.
const TEXT_BYTES_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct SampleWriter {
    /// The timestamp that was last written at each position of a series.
    timestamps: Vec<(TimestampMs, Text)>,
    /// The bits of the last value, and its text once it has been repeated.
    value: (u64, Option<Text>),
}

impl SampleWriter {
    /// Writes the sample at position `at` of its series. `has_more` tells whether another series follows.
    #[inline]
    pub(super) fn write(&mut self, out: &mut Vec<u8>, at: usize, sample: Sample, has_more: bool) {
        match self.timestamps.get(at) {
            Some((ts, text)) if *ts == sample.ts => text.write(out),
            _ if has_more && at < TIMESTAMPS_MAX => {
                let kept = (sample.ts, Text::record(out, |out| write_start(out, sample.ts)));
                self.timestamps.truncate(at);
                self.timestamps.push(kept);
            }
            _ => write_start(out, sample.ts),
        }
        match &mut self.value {
            (bits, _) if *bits != sample.value.to_bits() => {
                self.value = (sample.value.to_bits(), None);
                write_end(out, sample.value);
            }
            (_, Some(text)) => text.write(out),
            (_, text) => *text = Some(Text::record(out, |out| write_end(out, sample.value))),
        }
    }
}

pub(super) fn write_sample(out: &mut Vec<u8>, sample: &Sample) {
    write_start(out, sample.ts);
    write_end(out, sample.value);
}

#[inline]
fn write_start(out: &mut Vec<u8>, ts: TimestampMs) {
    out.push(b'[');
    write_timestamp(out, ts);
    out.extend_from_slice(b",\"");
}

#[inline]
fn write_end(out: &mut Vec<u8>, value: f64) {
    number::push_json(out, value);
    out.extend_from_slice(b"\"]");
}

/// A short text, padded so that copying it needs no call of `memcpy`.
#[derive(Clone, Copy, Debug)]
struct Text {
    bytes: [u8; TEXT_BYTES_MAX],
    len: usize,
}

impl Text {
    /// Returns what `write` appends to `out`.
    fn record(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) -> Self {
        let start = out.len();
        write(out);
        let mut text = Self { bytes: [0; TEXT_BYTES_MAX], len: out.len() - start };
        text.bytes[..text.len].copy_from_slice(&out[start..]);
        text
    }

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        let end = out.len() + self.len;
        out.extend_from_slice(&self.bytes);
        out.truncate(end);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    proptest! {
        #[test]
        fn cached_texts_equal_formatted_ones(series in vec(vec((
            select(vec![0, 1_500, -1, i64::MIN, i64::MAX]),
            select(vec![0.0, -0.0, f64::NAN, f64::MIN, -1.234_567_890_123_456_7e-6, -9.999_999_999_999_999e20]),
        ), 0..8), 0..8)) {
            let mut writer = SampleWriter::default();
            let mut kept = Vec::new();
            let mut formatted = Vec::new();
            for (at, &(ts, value)) in series.iter().flat_map(|samples| samples.iter().enumerate()) {
                writer.write(&mut kept, at, Sample { ts, value }, true);
                write_sample(&mut formatted, &Sample { ts, value });
            }
            prop_assert_eq!(kept, formatted);
        }
    }
}
