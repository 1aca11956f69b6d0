//! Encodes XOR2 chunks: floats with start timestamps.

use pharos_model::TimestampMs;
use pharos_model::sample::is_stale;

use super::bits::{BitWriter, XorFloat};
use super::start_timestamps::StartTimestamps;

/// The size classes of a timestamp's delta-of-delta: the payload bits, the prefix, and the prefix's length in bits.
const SIZES: [(u32, u64, u32); 2] = [(13, 0b110, 3), (20, 0b1110, 4)];

/// Encodes a chunk. There must be between 1 and 128 samples, in time order.
pub(super) fn encode(ts: &[TimestampMs], values: &[f64], starts: &StartTimestamps<'_>) -> Vec<u8> {
    let count = (ts.len() as u16).to_be_bytes();
    let mut out = BitWriter::behind(&[count[0], count[1], starts.header()]);
    out.put_varint(ts[0]);
    out.put_float(values[0]);
    starts.put(&mut out, 0);

    // Each XOR is relative to the last value that was not a staleness marker.
    let mut known = XorFloat::after(if is_stale(values[0]) { 0.0 } else { values[0] });
    let mut step = 0;
    for (i, &value) in values.iter().enumerate().skip(1) {
        let next = ts[i].wrapping_sub(ts[i - 1]);
        if i == 1 {
            out.put_uvarint(next as u64);
            put_value(&mut out, &mut known, value);
        } else if next != step {
            put_change(&mut out, next.wrapping_sub(step));
            put_value(&mut out, &mut known, value);
        } else if is_stale(value) {
            out.put(0b11111, 5);
        } else {
            known.put_behind(&mut out, value, [(0b100, 3), (0b101, 3)]);
        }
        starts.put(&mut out, i);
        step = next;
    }
    out.finish()
}

fn put_change(out: &mut BitWriter, change: i64) {
    let size = SIZES.iter().find(|(bits, ..)| change.unsigned_abs() < 1 << (bits - 1));
    let (bits, prefix, prefix_bits) = *size.unwrap_or(&(64, 0b11110, 5));
    out.put(prefix, prefix_bits);
    out.put(change as u64, bits);
}

fn put_value(out: &mut BitWriter, known: &mut XorFloat, value: f64) {
    if is_stale(value) { out.put(0b111, 3) } else { known.put_behind(out, value, [(0b10, 2), (0b110, 3)]) }
}
