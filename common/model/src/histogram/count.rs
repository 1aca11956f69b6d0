//! Bucket counts with plain or compensated addition.

/// The value of a bucket while histograms are combined: a plain count (`f64`), or a count with a compensation term
/// ([`Compensated`]).
pub(super) trait Count: Copy + From<f64> {
    fn plus(self, other: Self) -> Self;
    /// Returns whether both the count and its compensation term are zero.
    fn is_empty(self) -> bool;
    /// Returns the count without its compensation term.
    fn value(self) -> f64;
}

impl Count for f64 {
    fn plus(self, other: Self) -> Self {
        self + other
    }

    fn is_empty(self) -> bool {
        self == 0.0
    }

    fn value(self) -> f64 {
        self
    }
}

/// A sum and its accumulated rounding error, computed by Neumaier's method (Prometheus' `kahansum`).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Compensated {
    pub(super) value: f64,
    pub(super) lost: f64,
}

impl Compensated {
    /// Adds a float. Once the sum is infinite, the compensation term is meaningless and is reset to zero.
    pub(super) fn plus_float(self, other: f64) -> Self {
        let value = self.value + other;
        let lost = if value.is_infinite() {
            0.0
        } else if self.value.abs() >= other.abs() {
            self.lost + ((self.value - value) + other)
        } else {
            self.lost + ((other - value) + self.value)
        };
        Self { value, lost }
    }
}

impl From<f64> for Compensated {
    fn from(value: f64) -> Self {
        Self { value, lost: 0.0 }
    }
}

impl Count for Compensated {
    fn plus(self, other: Self) -> Self {
        let sum = self.plus_float(other.value);
        if other.lost != 0.0 { sum.plus_float(other.lost) } else { sum }
    }

    fn is_empty(self) -> bool {
        self.value == 0.0 && self.lost == 0.0
    }

    fn value(self) -> f64 {
        self.value
    }
}
