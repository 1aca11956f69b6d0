//! Extrapolation from the samples of a window to the whole window.

/// The position of the samples within their window, in seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extrapolation {
    /// The time from the window's start to the first sample, and from the last sample to the window's end.
    pub(super) to_start: f64,
    pub(super) to_end: f64,
    /// The time from the first sample to the last, and the number of intervals between them.
    pub(super) sampled: f64,
    pub(super) gaps: f64,
}

impl Extrapolation {
    /// Returns the factor by which the increase is multiplied. `to_zero` is how long before its first sample a counter
    /// was zero, which limits the extrapolation. Requires at least two samples.
    pub(super) fn factor(&self, to_zero: Option<f64>) -> f64 {
        let to_start = self.reach(self.to_start);
        let to_start = to_zero.filter(|to_zero| *to_zero < to_start).unwrap_or(to_start);
        (self.sampled + to_start + self.reach(self.to_end)) / self.sampled
    }

    /// Returns the factor for a counter that is known to have started within the window, `since_start` seconds before
    /// its last sample.
    pub(super) fn begin_at(&self, since_start: f64) -> f64 {
        (since_start + self.reach(self.to_end)) / since_start
    }

    /// Returns how far to extrapolate toward a window boundary. If the boundary is at least 1.1 average intervals away,
    /// the series is assumed to end after half an interval.
    fn reach(&self, to_bound: f64) -> f64 {
        let gap = if self.gaps > 0.0 { self.sampled / self.gaps } else { 0.0 };
        if to_bound >= gap * 1.1 { gap / 2.0 } else { to_bound }
    }
}
