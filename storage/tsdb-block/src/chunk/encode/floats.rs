//! Encodes float chunks in the Gorilla format, with millisecond timestamps.

use pharos_model::TimestampMs;

use super::bits::{BitWriter, XorFloat, is_within};

/// The size classes of a timestamp's delta-of-delta: the payload bits, the prefix, and the prefix's length in bits.
const SIZES: [(u32, u64, u32); 3] = [(14, 0b10, 2), (17, 0b110, 3), (20, 0b1110, 4)];

/// Encodes a chunk. There must be between 1 and 65,535 samples, in time order.
pub(super) fn encode(ts: &[TimestampMs], values: &[f64]) -> Vec<u8> {
    let mut out = BitWriter::behind(&(ts.len() as u16).to_be_bytes());
    let mut before = ts[0];
    let mut step = 0;
    let mut written = XorFloat::after(values[0]);
    out.put_varint(before);
    out.put_float(values[0]);
    for (at, (ts, value)) in ts.iter().zip(values).enumerate().skip(1) {
        let next = ts.wrapping_sub(before);
        if at == 1 {
            out.put_uvarint(next as u64);
        } else {
            put_change(&mut out, next.wrapping_sub(step));
        }
        written.put(&mut out, *value);
        (before, step) = (*ts, next);
    }
    out.finish()
}

fn put_change(out: &mut BitWriter, change: i64) {
    if change == 0 {
        return out.put(0, 1);
    }
    let size = SIZES.iter().find(|(bits, ..)| is_within(change, *bits));
    let (bits, mark, mark_bits) = *size.unwrap_or(&(64, 0b1111, 4));
    out.put(mark, mark_bits);
    out.put(change as u64, bits);
}
