//! Decodes the XOR float chunks that Prometheus 2 and 3 write.

use super::bits::{BitReader, Damaged, XorFloat, signed_high};
use super::{ChunkSample, Value};

/// The size in bits of a timestamp's delta-of-delta, indexed by the number of ones in its prefix.
const STEP_SIZES: [u32; 5] = [0, 14, 17, 20, 64];

pub(super) fn decode(mut bits: BitReader<'_>, mut take: impl FnMut(ChunkSample)) -> Result<(), Damaged> {
    let count = bits.bits(16)?;
    let mut ts = 0i64;
    let mut step = 0i64;
    let mut value = XorFloat::default();

    for i in 0..count {
        match i {
            0 => {
                ts = bits.varint()?;
                value = XorFloat::of(bits.float()?);
            }
            1 => step = bits.uvarint()? as i64,
            _ => {
                let size = STEP_SIZES[bits.ones(4)? as usize];
                step = step.wrapping_add(signed_high(bits.bits(size)?, size));
            }
        }

        if i > 0 {
            ts = ts.wrapping_add(step);
            value.read(&mut bits)?;
        }

        take(ChunkSample { ts, value: Value::Float(value.value), start_ms: 0 });
    }
    Ok(())
}
