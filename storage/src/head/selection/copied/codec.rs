//! Encodes the samples of one series for another node. It is byte-aligned, because speed matters more here than size.

use std::sync::Arc;

use pharos_model::TimestampMs;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint, require};
use pharos_model::histogram::packed::{PackError, PackedHistogram};
use pharos_model::histogram::wire;

use crate::read::SampleColumns;

pub(super) fn encode(samples: &SampleColumns, out: &mut Vec<u8>) -> Result<(), PackError> {
    for times in [&samples.ts, &samples.start_ts, &samples.histogram_ts, &samples.histogram_start_ts] {
        put_times(out, times);
    }
    let mut last = 0;
    for bits in samples.values.iter().map(|value| value.to_bits()) {
        put_difference(out, bits ^ std::mem::replace(&mut last, bits));
    }
    let mut bytes = Vec::new();
    for histogram in &samples.histograms {
        bytes.clear();
        wire::put(&mut bytes, &PackedHistogram::try_from(&**histogram)?);
        put_prefixed(out, &bytes);
    }
    Ok(())
}

/// Replaces the content of `out`.
pub(super) fn decode(bytes: &[u8], out: &mut SampleColumns) -> Result<(), Malformed> {
    out.clear();
    let mut reader = Reader::new(bytes);
    for (times, starts) in [(&mut out.ts, &mut out.start_ts), (&mut out.histogram_ts, &mut out.histogram_start_ts)] {
        read_times(&mut reader, times)?;
        read_times(&mut reader, starts)?;
        require(times.is_sorted_by(|a, b| a < b), "order of timestamps")?;
        require(starts.is_empty() || starts.len() == times.len(), "number of start timestamps")?;
    }

    let mut bits = 0;
    for _ in 0..out.ts.len() {
        bits ^= read_difference(&mut reader)?;
        out.values.push(f64::from_bits(bits));
    }

    for _ in 0..out.histogram_ts.len() {
        let packed = wire::decode(reader.prefixed("histogram")?).map_err(|_| Malformed("histogram"))?;
        out.histograms.push(Arc::new(packed.to_float()));
    }
    reader.end()
}

/// Writes the count, and then the change of the step for each timestamp.
fn put_times(out: &mut Vec<u8>, times: &[TimestampMs]) {
    put_varint(out, times.len() as u64);
    let mut last = 0_i64;
    let mut last_step = 0_i64;
    for &ts in times {
        let step = ts.wrapping_sub(last);
        put_signed(out, step.wrapping_sub(last_step));
        (last, last_step) = (ts, step);
    }
}

fn read_times(reader: &mut Reader<'_>, out: &mut Vec<TimestampMs>) -> Result<(), Malformed> {
    let mut last = 0_i64;
    let mut step = 0_i64;
    for _ in 0..reader.varint("number of timestamps")? {
        step = step.wrapping_add(reader.signed("timestamp")?);
        last = last.wrapping_add(step);
        out.push(last);
    }
    Ok(())
}

/// Writes the bytes of `bits` without the zeros at both ends, after a byte with their offset and their number.
fn put_difference(out: &mut Vec<u8>, bits: u64) {
    let end = 8 - bits.leading_zeros() as usize / 8;
    let start = (bits.trailing_zeros() as usize / 8).min(end);
    out.push((start << 4 | (end - start)) as u8);
    out.extend_from_slice(&bits.to_le_bytes()[start..end]);
}

fn read_difference(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    let header = usize::from(reader.u8("value")?);
    let start = header >> 4;
    let len = header & 15;
    let mut bytes = [0; 8];
    bytes.get_mut(start..start + len).ok_or(Malformed("value"))?.copy_from_slice(reader.bytes(len, "value")?);
    Ok(u64::from_le_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_encoding_of_protocol_7_is_pinned() {
        let samples = SampleColumns { ts: vec![10, 20, 31], values: vec![1.0, 1.0, 1.5], ..SampleColumns::default() };
        let kept = [3, 20, 0, 2, 0, 0, 0, 0x62, 0xf0, 0x3f, 0, 0x61, 0x08];
        let mut bytes = Vec::new();
        let mut decoded = SampleColumns::default();
        encode(&samples, &mut bytes).unwrap();
        decode(&kept, &mut decoded).unwrap();
        assert_eq!((&bytes[..], decoded), (&kept[..], samples));
    }

    proptest! {
        #[test]
        fn floats_keep_their_bits(samples in prop::collection::btree_map(any::<i64>(), any::<(u64, i64)>(), 0..20)) {
            let columns = SampleColumns {
                ts: samples.keys().copied().collect(),
                values: samples.values().map(|sample| f64::from_bits(sample.0)).collect(),
                start_ts: samples.values().map(|sample| sample.1).collect(),
                ..SampleColumns::default()
            };
            let mut bytes = Vec::new();
            let mut decoded = SampleColumns::default();
            encode(&columns, &mut bytes).unwrap();
            decode(&bytes, &mut decoded).unwrap();
            prop_assert!(decoded.values.iter().map(|it| it.to_bits()).eq(samples.values().map(|sample| sample.0)));
            prop_assert_eq!((decoded.ts, decoded.start_ts), (columns.ts, columns.start_ts));
            prop_assert!(decode(&bytes[..bytes.len() - 1], &mut SampleColumns::default()).is_err());
        }

        #[test]
        fn any_bytes_are_rejected_or_give_whole_columns(bytes in prop::collection::vec(0..20u8, 0..24)) {
            let mut out = SampleColumns::default();
            prop_assert!(decode(&bytes, &mut out).is_err() || out.ts.len() == out.values.len());
        }
    }
}
