//! Decodes XOR2 chunks: floats with start timestamps, which newer versions of Prometheus write when they store those.

use pharos_model::sample::{is_stale, stale_nan};

use super::bits::{BitReader, Damaged, XorFloat, signed};
use super::start_timestamps::StartTimestamps;
use super::{ChunkSample, Value};

pub(super) fn decode(mut bits: BitReader<'_>, mut take: impl FnMut(ChunkSample)) -> Result<(), Damaged> {
    let count = bits.bits(16)?;
    let mut starts = StartTimestamps::new(bits.byte()?);

    // Staleness markers are encoded separately. Each XOR is relative to the last value that was not a staleness marker.
    let mut ts = 0i64;
    let mut step = 0i64;
    let mut known = XorFloat::default();
    for i in 0..count {
        let before = ts;
        let value = match i {
            0 => {
                ts = bits.varint()?;
                let first = bits.float()?;
                known = XorFloat::of(if is_stale(first) { 0.0 } else { first });
                first
            }
            1 => {
                step = bits.uvarint()? as i64;
                ts = ts.wrapping_add(step);
                read_value(&mut bits, &mut known)?
            }
            _ => {
                let control = bits.ones(5)?;
                let size = [0, 0, 13, 20, 64, 0][control as usize];
                if size > 0 {
                    step = step.wrapping_add(signed(bits.bits(size)?, size));
                }
                ts = ts.wrapping_add(step);

                match control {
                    0 => known.value,
                    1 if bits.bit()? => known.read_new_window(&mut bits)?,
                    1 => known.read_same_window(&mut bits)?,
                    5 => stale_nan(),
                    _ => read_value(&mut bits, &mut known)?,
                }
            }
        };

        let start_ms = starts.read(&mut bits, i, ts, before)?;
        take(ChunkSample { ts, value: Value::Float(value), start_ms });
    }
    Ok(())
}

fn read_value(bits: &mut BitReader<'_>, known: &mut XorFloat) -> Result<f64, Damaged> {
    match bits.ones(3)? {
        0 => Ok(known.value),
        1 => known.read_same_window(bits),
        2 => known.read_new_window(bits),
        _ => Ok(stale_nan()),
    }
}
