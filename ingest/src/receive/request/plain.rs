//! A fast path for the form in which Prometheus sends nearly every series: its labels, and then one float sample.

use pharos_model::{Sample, TimestampMs};

use super::RequestReader;

/// The one-byte tags of the fields in this form.
const SERIES: u8 = 0x0a;
const LABEL: u8 = 0x0a;
const SAMPLE: u8 = 0x12;
const VALUE: u8 = 0x09;
const TIMESTAMP: u8 = 0x10;
const START_TIMESTAMP: u8 = 0x18;
/// This bit is set in every byte of a varint except the last.
const MORE: u8 = 0x80;

/// A series with one float sample and nothing else. The fields are as in [`super::Series`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlainSeries<'a> {
    pub at: usize,
    pub labels: &'a [u8],
    pub sample: Sample,
    /// 0 if there is none. Most series that are translated from OTLP have one.
    pub start_ts: TimestampMs,
}

impl<'a> RequestReader<'a> {
    /// Reads the next entry if it is a plain series. Anything else, valid or not, is left for [`Self::next`].
    #[inline]
    pub(crate) fn next_plain(&mut self) -> Option<PlainSeries<'a>> {
        let at = self.fields.position();
        let rest = self.fields.rest();
        let (header, length) = match *rest {
            [SERIES, length @ ..MORE, ..] => (2, usize::from(length)),
            [SERIES, low, high @ ..MORE, ..] => (3, two_byte_length(low, high)),
            _ => return None,
        };
        let message = rest.get(header..header + length)?;

        let mut labels_end = 0;
        loop {
            labels_end += match *message.get(labels_end..)? {
                [LABEL, length @ ..MORE, ..] => 2 + usize::from(length),
                [LABEL, low, high @ ..MORE, ..] => 3 + two_byte_length(low, high),
                _ => break,
            };
        }

        let (labels, sample) = message.split_at_checked(labels_end)?;
        let (sample, start_ts) = only_sample(sample)?;
        self.fields.advance(header + length);
        Some(PlainSeries { at, labels, sample, start_ts })
    }
}

#[inline]
fn two_byte_length(low: u8, high: u8) -> usize {
    usize::from(low & !MORE) | usize::from(high) << 7
}

/// Reads fields that consist of exactly one sample. A value of zero is usually omitted.
#[inline]
fn only_sample(fields: &[u8]) -> Option<(Sample, TimestampMs)> {
    let (value, ts, start_ts) = match fields {
        [SAMPLE, 16, VALUE, rest @ ..] => rest.split_first_chunk().map(|(value, ts)| (*value, ts, 0))?,
        [SAMPLE, 7, ts @ ..] => ([0; 8], ts, 0),
        [SAMPLE, 23, VALUE, rest @ ..] => {
            let (value, times) = rest.split_first_chunk()?;
            let (ts, start) = times.split_at_checked(7)?;
            (*value, ts, time_field(START_TIMESTAMP, start)?)
        }
        _ => return None,
    };
    Some((Sample { ts: time_field(TIMESTAMP, ts)?, value: f64::from_le_bytes(value) }, start_ts))
}

/// Reads a field that holds a time from 1971 to 2109, which takes six bytes.
#[inline]
fn time_field(expected_tag: u8, field: &[u8]) -> Option<TimestampMs> {
    let &[tag, a, b, c, d, e, last @ ..MORE] = field else { return None };
    let bits = |byte: u8, at: u32| TimestampMs::from(byte & !MORE) << (7 * at);
    let ts = bits(a, 0) | bits(b, 1) | bits(c, 2) | bits(d, 3) | bits(e, 4) | bits(last, 5);
    (tag == expected_tag && a & b & c & d & e & MORE != 0).then_some(ts)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::receive::RequestField;
    use crate::wire::{put_bytes, put_varint};

    fn request(labels: &[Vec<u8>], value: Option<u64>, ts: u64, start_ts: Option<u64>) -> Vec<u8> {
        let mut request = Vec::new();
        let mut series = Vec::new();
        let mut sample = Vec::new();
        labels.iter().for_each(|label| put_bytes(&mut series, 1, label));
        if let Some(bits) = value {
            sample.push(VALUE);
            sample.extend(bits.to_le_bytes());
        }
        put_varint(&mut sample, 2, ts);
        start_ts.into_iter().for_each(|start_ts| put_varint(&mut sample, 3, start_ts));
        put_bytes(&mut series, 2, &sample);
        put_bytes(&mut request, 1, &series);
        request
    }

    /// Returns whether the fast path accepts the body, and checks that it agrees with the general path.
    fn is_plain(body: &[u8]) -> bool {
        let mut fast = RequestReader::new(body);
        let mut general = RequestReader::new(body);
        let Some(plain) = fast.next_plain() else {
            assert_eq!(fast.fields.position(), 0);
            return false;
        };
        let Ok(Some(RequestField::Series(series))) = general.next() else { panic!("{body:?} is not a series") };
        assert_eq!((plain.at, plain.labels), (series.at, series.labels));
        let samples: Vec<_> = series.samples.iter().map(|sample| (sample.ts, sample.value.to_bits())).collect();
        assert_eq!(samples, [(plain.sample.ts, plain.sample.value.to_bits())]);
        assert_eq!(series.start_timestamps, Some(plain.start_ts).filter(|ts| *ts != 0).as_slice());
        assert_eq!((series.exemplars, series.histograms), (0, 0));
        assert_eq!(fast.fields.position(), general.fields.position());
        true
    }

    #[test]
    fn any_changed_byte_or_cut_is_read_as_on_the_general_path() {
        let started = Some(1_600_000_000_000);
        for (label_bytes, value, start_ts) in
            [(3, None, None), (3, Some(7), None), (128, Some(7), None), (3, Some(7), started)]
        {
            let body = request(&[vec![b'a'; label_bytes], vec![SAMPLE, 7]], value, 1_700_000_000_000, start_ts);
            assert!(is_plain(&body));
            for at in 0..body.len() {
                assert!(!is_plain(&body[..at]));
                let mut changed = body.clone();
                for byte in 0..=u8::MAX {
                    changed[at] = byte;
                    is_plain(&changed);
                }
            }
        }
    }

    proptest! {
        #[test]
        fn samples_with_current_timestamps_take_the_fast_path(
            labels in vec(vec(any::<u8>(), 0..140), 0..8),
            value in any::<Option<u64>>(),
            ts in prop_oneof![0..1_u64 << 36, 0..1_u64 << 43, any::<u64>()],
        ) {
            let expected = (1 << 35..1 << 42).contains(&ts);
            prop_assert_eq!(is_plain(&request(&labels, value, ts, None)), expected);
        }
    }
}
