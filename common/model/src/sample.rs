//! Float samples and the staleness marker.

use crate::time::TimestampMs;

/// The bits of the NaN that marks a series as stale (Prometheus' `value.StaleNaN`).
pub const STALE_NAN_BITS: u64 = 0x7ff0_0000_0000_0002;
/// Bits of the NaN that Prometheus writes for an ordinary NaN.
pub const NORMAL_NAN_BITS: u64 = 0x7ff8_0000_0000_0001;

/// Returns the staleness marker. Test for it with [`is_stale`], never with `==`.
pub fn stale_nan() -> f64 {
    f64::from_bits(STALE_NAN_BITS)
}

/// Returns whether a value is the staleness marker. Every other NaN is an ordinary value.
pub fn is_stale(value: f64) -> bool {
    value.to_bits() == STALE_NAN_BITS
}

/// A float value with its timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub ts: TimestampMs,
    pub value: f64,
}

/// Compares values bitwise, so that NaNs can be equal and the staleness marker differs from other NaNs.
impl PartialEq for Sample {
    fn eq(&self, other: &Self) -> bool {
        self.ts == other.ts && self.value.to_bits() == other.value.to_bits()
    }
}
