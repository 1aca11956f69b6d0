//! Splits the values of a series into exact decimals and exceptions.
//!
//! Instruments mostly report decimals, and a column of `mantissa / 10^scale` compresses to a fraction of the size of a
//! column of doubles. Every value is checked bit for bit. A value that no mantissa reproduces (NaN with its payload, a
//! staleness marker, infinity, `-0`, a double with 17 digits) is an *exception* and is stored as a double at its
//! position. Each series uses the one scale that minimizes its size, so a few noisy doubles do not widen the other
//! values.

/// The largest scale. 10^22 is the largest power of ten that a double represents exactly, so `m / 10^scale` rounds
/// once, as parsing the decimal does.
pub(crate) const SCALE_MAX: u8 = 22;
/// A double represents integers up to this value exactly, so the quotient of two such integers is correctly rounded.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
/// Estimated cost of an exception in bytes: the double and its position.
const EXCEPTION_COST_BYTES: f64 = 9.0;

const POWERS: [f64; SCALE_MAX as usize + 1] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20,
    1e21, 1e22,
];

/// Returns the value of a mantissa. `scale` must be at most [`SCALE_MAX`].
#[inline]
pub(crate) fn join(mantissa: i64, scale: u8) -> f64 {
    mantissa as f64 / POWERS[usize::from(scale)]
}

/// Appends the result of [`join`] for each mantissa to `out`.
pub(crate) fn join_all(mantissas: &[i64], scale: u8, out: &mut Vec<f64>) {
    match scale {
        0 => out.extend(mantissas.iter().map(|mantissa| *mantissa as f64)),
        _ => out.extend(mantissas.iter().map(|mantissa| join(*mantissa, scale))),
    }
}

/// Returns the mantissa that reproduces `value` bit for bit at this scale, if there is one.
#[inline]
pub(crate) fn split(value: f64, scale: u8) -> Option<i64> {
    let scaled = value * POWERS[usize::from(scale)];
    // At scale 0 no division rounds, so any integer that fits the mantissa converts back exactly.
    let limit = if scale == 0 { 9.2e18 } else { EXACT_MAX };
    if scaled.is_nan() || scaled.abs() > limit {
        return None;
    }
    let mantissa = rounded(scaled) as i64;
    (join(mantissa, scale).to_bits() == value.to_bits()).then_some(mantissa)
}

/// Returns the smallest mantissa that reproduces `value` bit for bit, and its scale, if they are within these limits.
pub(crate) fn shortest(value: f64, mantissa_max: f64, scale_max: u8) -> Option<(i64, u8)> {
    let mut scale = (0..=scale_max).rfind(|scale| value.abs() * POWERS[usize::from(*scale)] <= mantissa_max)?;
    let mut mantissa = split(value, scale)?;
    // The quotient stays the same number, so it rounds to the same double.
    while scale > 0 && mantissa % 10 == 0 {
        (mantissa, scale) = (mantissa / 10, scale - 1);
    }
    Some((mantissa, scale))
}

/// Rounds like `round_ties_even`, but avoids its call into the C library on baseline x86-64.
#[inline]
fn rounded(value: f64) -> f64 {
    // Doubles from 2^52 upwards are integers, so adding this constant rounds.
    const WHOLE: f64 = 4_503_599_627_370_496.0;
    if value.abs() < WHOLE { (value.abs() + WHOLE - WHOLE).copysign(value) } else { value }
}

/// Returns the mantissa of a value that carries rounding errors. The mantissa may differ from it in the last digits of
/// a double.
pub(crate) fn split_near(value: f64, scale: u8) -> Option<i64> {
    let scaled = (value * POWERS[usize::from(scale)]).round_ties_even();
    let is_near = |mantissa: &i64| (join(*mantissa, scale) - value).abs() <= value.abs() * (4.0 * f64::EPSILON);
    (scaled.abs() <= EXACT_MAX).then_some(scaled as i64).filter(is_near)
}

/// Returns the scale that stores `values` in the fewest bytes, or `None` if plain doubles are no larger.
pub(crate) fn best_scale(values: &[f64]) -> Option<u8> {
    let mut needing = [0_u32; SCALE_MAX as usize + 1];
    let mut low = f64::INFINITY;
    let mut high = f64::NEG_INFINITY;
    let mut near = 0;
    for same in values.chunk_by(|a, b| a.to_bits() == b.to_bits()) {
        let value = same[0];
        if let Some(scale) = smallest_scale(value, near) {
            needing[usize::from(scale)] += same.len() as u32;
            (low, high) = (low.min(value), high.max(value));
            near = scale;
        }
    }

    let mut fitting = 0;
    let mut best = (values.len() as f64 * EXCEPTION_COST_BYTES, None);
    for (scale, &count) in needing.iter().enumerate().filter(|(_, count)| **count > 0) {
        fitting += count;
        let exceptions = values.len() as f64 - f64::from(fitting);
        let bytes =
            f64::from(fitting) * mantissa_bytes((high - low) * POWERS[scale]) + exceptions * EXCEPTION_COST_BYTES;
        if bytes < best.0 {
            best = (bytes, Some(scale as u8));
        }
    }
    best.1
}

/// Estimates how many bytes vary among mantissas with this spread. The other bytes compress away.
fn mantissa_bytes(spread: f64) -> f64 {
    ((spread + 1.0).log2() / 8.0).min(8.0)
}

/// Returns the smallest scale that reproduces the value. The search starts at `near`, because adjacent values usually
/// have the same scale.
fn smallest_scale(value: f64, near: u8) -> Option<u8> {
    if split(value, 0).is_some() {
        return Some(0);
    }
    if split(value, near).is_some() {
        return (1..near).rev().take_while(|scale| split(value, *scale).is_some()).last().or(Some(near));
    }
    (near + 1..=SCALE_MAX).find(|scale| split(value, *scale).is_some())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn decimals_keep_their_bits() {
        for text in ["0.1", "1769200", "5.0e-324", "1234567.89", "-0.000123456", "1e22", "9007199254740993", "0.3"] {
            let value: f64 = text.parse().unwrap();
            if let Some(scale) = best_scale(&[value; 4]) {
                assert_eq!(join(split(value, scale).unwrap(), scale).to_bits(), value.to_bits(), "{text}");
            }
        }
        assert_eq!(best_scale(&[0.25, 0.5, 3.0]), Some(2));
        assert_eq!(best_scale(&[1e15, 2e15]), Some(0));
    }

    #[test]
    fn non_decimal_values_are_exceptions_at_every_scale() {
        let stale = pharos_model::sample::stale_nan();
        for value in [f64::NAN, stale, f64::INFINITY, f64::NEG_INFINITY, -0.0, 1e300, f64::MIN_POSITIVE] {
            assert!((0..=SCALE_MAX).all(|scale| split(value, scale).is_none()), "{value}");
        }
    }

    #[test]
    fn one_noisy_value_does_not_set_the_scale() {
        let mut values: Vec<f64> =
            (0..200).map(|i| f64::from(i) * 7.0 / 1000.0 + 100.0).map(|v| (v * 1e3).round() / 1e3).collect();
        values.push(123.456_000_000_000_02);
        assert_eq!(best_scale(&values), Some(3));
    }

    proptest! {
        #[test]
        fn a_mantissa_is_only_given_for_exact_bits(bits in any::<u64>(), scale in 0..=SCALE_MAX) {
            let value = f64::from_bits(bits);
            if let Some(mantissa) = split(value, scale) {
                prop_assert_eq!(join(mantissa, scale).to_bits(), bits);
            }
        }

        #[test]
        fn decimals_of_up_to_fifteen_digits_are_found(mantissa in -999_999_999_999_999_i64..1_000_000_000_000_000, scale in 0_u8..=15) {
            let value: f64 = format!("{mantissa}e-{scale}").parse().unwrap();
            if value.to_bits() != (-0.0_f64).to_bits() {
                prop_assert!(smallest_scale(value, 0).is_some_and(|found| found <= scale));
            }
        }
    }
}
