//! The two encodings of an append record's values: decimals, and byte planes for values that have no short decimal.

use pharos_model::binary::{Malformed, Reader, put_varint, unzigzag, zigzag};

use crate::decimal;

pub(super) const VALUE_BYTES: usize = 8;
/// Decimals are used up to this mean size, which is about what LZ4 leaves of the byte planes of noise.
const DECIMAL_BYTES_MAX: usize = 7;
/// The codes of larger numbers would be no shorter than their bits.
const INTEGER_MAX: i64 = 1 << 55;
const MANTISSA_MAX: f64 = (1_u64 << 49) as f64;
const SCALE_BITS: u32 = 4;
/// This scale means that the bits of the value follow.
const NO_SCALE: u8 = (1 << SCALE_BITS) - 1;

/// Appends the values as decimals. Returns `false`, and appends nothing, if they would be too long.
pub(super) fn put_decimals(out: &mut Vec<u8>, values: &[u64]) -> bool {
    let start = out.len();
    for &bits in values {
        let value = f64::from_bits(bits);
        let integer = value as i64;
        if (0..INTEGER_MAX).contains(&integer) && (integer as f64).to_bits() == bits {
            put_varint(out, (integer as u64) << 1);
            continue;
        }

        let (mantissa, scale) = decimal::shortest(value, MANTISSA_MAX, NO_SCALE - 1).unwrap_or((0, NO_SCALE));
        put_varint(out, (zigzag(mantissa) << SCALE_BITS | u64::from(scale)) << 1 | 1);
        if scale == NO_SCALE {
            out.extend_from_slice(&bits.to_le_bytes());
        }
    }

    let is_short = out.len() - start <= values.len() * DECIMAL_BYTES_MAX;
    if !is_short {
        out.truncate(start);
    }
    is_short
}

pub(super) fn take_decimals(body: &mut Reader<'_>, count: usize) -> Result<Vec<u64>, Malformed> {
    let mut values = Vec::with_capacity(count);
    for _ in 0..count {
        let code = body.varint("value")?;
        let is_integer = code & 1 == 0;
        let number = code >> 1;
        values.push(match number as u8 & NO_SCALE {
            _ if is_integer => (number as i64 as f64).to_bits(),
            NO_SCALE => body.u64("value")?,
            scale => decimal::join(unzigzag(number >> SCALE_BITS), scale).to_bits(),
        });
    }
    Ok(values)
}

/// Appends the values as byte planes, most significant first. This groups similar signs and exponents, and zero
/// mantissa bytes.
pub(super) fn put_planes(out: &mut Vec<u8>, values: &[u64]) {
    for plane in (0..VALUE_BYTES).rev() {
        out.extend(values.iter().map(|bits| (bits >> (8 * plane)) as u8));
    }
}

pub(super) fn take_planes(body: &mut Reader<'_>, count: usize) -> Result<Vec<u64>, Malformed> {
    let planes = body.bytes(count * VALUE_BYTES, "values")?;
    let mut values = vec![0_u64; count];
    for plane in planes.chunks_exact(count.max(1)) {
        for (value, byte) in values.iter_mut().zip(plane) {
            *value = *value << 8 | u64::from(*byte);
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use pharos_model::sample::STALE_NAN_BITS;
    use proptest::prelude::*;

    use super::*;

    /// Checks that a value keeps its bits, and returns its size. A zero beside it keeps the mean size low.
    fn round_trip(value: f64) -> usize {
        let values = [value.to_bits(), 0];
        let mut out = Vec::new();
        assert!(put_decimals(&mut out, &values));
        assert_eq!(take_decimals(&mut Reader::new(&out), 2).unwrap(), values, "{value:e}");
        out.len() - 1
    }

    #[test]
    fn usual_values_are_short_and_all_keep_their_bits() {
        assert_eq!([0.0, 63.0, 64.0, -1.0, 0.25, 86_400.37, 1.8e9].map(round_trip), [1, 1, 2, 1, 2, 5, 5]);
        let stale = f64::from_bits(STALE_NAN_BITS);
        for value in [-0.0, stale, f64::NAN, f64::INFINITY, f64::MIN, 5e-324, 0.1 + 0.2, i64::MAX as f64, 1e-15] {
            assert_eq!(round_trip(value), 9, "{value:e}");
        }
    }

    #[test]
    fn noise_is_left_to_byte_planes() {
        let mut out = vec![7];
        assert!(!put_decimals(&mut out, &[2.0_f64.sqrt().to_bits(); 3]));
        assert_eq!(out, [7]);
    }

    proptest! {
        #[test]
        fn numbers_of_any_length_and_scale_keep_their_bits(bits in any::<i64>()) {
            round_trip(f64::from_bits(bits as u64));
            for shift in 0..64 {
                (0..=16).for_each(|scale| _ = round_trip(decimal::join(bits >> shift, scale)));
            }
        }
    }
}
