//! Estimates the values of omitted samples.

use std::sync::Arc;

use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram};

use super::Column;
use super::stretch::Stretch;

/// What the values of a scan mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quantity {
    /// Samples of a series of unknown type.
    Sample,
    /// Samples that the function takes to be those of a counter.
    Counter,
    /// Samples of which the function needs the trend.
    Gauge,
    /// Aggregates of the samples that each kept one represents.
    Sum,
    Min,
    Max,
}

impl Quantity {
    pub(super) fn is_aggregate(self) -> bool {
        matches!(self, Self::Sum | Self::Min | Self::Max)
    }
}

/// The samples of a stretch with the numbers `after + 1..=until`. The last one is to represent them all.
#[derive(Debug)]
pub(super) struct Piece<'a, V> {
    pub kept: &'a Column<'a, V>,
    /// The position of the kept sample that ends the stretch.
    pub at: usize,
    pub stretch: &'a Stretch,
    pub after: i64,
    pub until: i64,
    pub has_counter_name: bool,
}

impl<V> Piece<'_, V> {
    /// Returns the value before the stretch, and how far the piece ends on the way from it to the kept sample.
    fn progress(&self) -> Option<(&V, f64)> {
        let base = self.stretch.base?;
        let base_ms = self.kept.ts[base];
        let fraction = (self.stretch.time_of(self.until) - base_ms) as f64 / (self.stretch.kept_ms - base_ms) as f64;
        Some((&self.kept.values[base], fraction))
    }
}

/// A float or a native histogram.
pub(super) trait Value: Clone {
    fn is_marker(&self) -> bool;

    /// Returns the value of a piece, or `None` if the stretch has no meaningful estimate.
    fn estimate(quantity: Quantity, piece: &Piece<'_, Self>) -> Option<Self>;
}

impl Value for f64 {
    fn is_marker(&self) -> bool {
        is_stale(*self)
    }

    fn estimate(quantity: Quantity, piece: &Piece<'_, Self>) -> Option<Self> {
        let own = piece.kept.values[piece.at];
        match quantity {
            Quantity::Min | Quantity::Max => Some(own),
            Quantity::Sum => Some(share(own, piece.stretch.omitted + 1, piece.after, piece.until)),
            Quantity::Gauge => piece.progress().map(|(base, fraction)| between(*base, own, fraction)),
            Quantity::Counter => {
                let (&base, fraction) = piece.progress()?;
                // Only a series that was taken for a gauge has lost the samples around a reset.
                Some(between(if own < base { own.min(0.0) } else { base }, own, fraction))
            }
            Quantity::Sample => Some(sample(piece)),
        }
    }
}

/// A counter rises steadily. Any other series keeps its last value, because it may have states with nothing in between.
fn sample(piece: &Piece<'_, f64>) -> f64 {
    let own = piece.kept.values[piece.at];
    let Some((&base, fraction)) = piece.progress() else { return own };

    // A series that is stored as a counter may also be one that changes rarely, such as a start time.
    let rises_again = piece.stretch.following.is_some_and(|next| piece.kept.values[next] > own);
    let is_counter = piece.has_counter_name || piece.stretch.is_stored_as_counter && rises_again;
    if !(is_counter && base < own) {
        return base;
    }

    let value = between(base, own, fraction);
    if base.fract() == 0.0 && own.fract() == 0.0 { value.round() } else { value }
}

/// Interpolates without leaving the two values, so that rounding never looks like a reset.
fn between(from: f64, to: f64, fraction: f64) -> f64 {
    let value = from + (to - from) * fraction;
    if value.is_finite() { value.clamp(from.min(to), from.max(to)) } else { from }
}

/// Returns the part of the sum of `count` samples that falls to those with the numbers `after + 1..=until`.
pub(super) fn share(sum: f64, count: i64, after: i64, until: i64) -> f64 {
    // Differences of running totals add up to the sum again.
    let total = |number: i64| if number == count { sum } else { sum / count as f64 * number as f64 };
    if sum.is_finite() { total(until) - total(after) } else { sum }
}

impl Value for Arc<FloatHistogram> {
    fn is_marker(&self) -> bool {
        is_stale(self.sum)
    }

    fn estimate(quantity: Quantity, piece: &Piece<'_, Self>) -> Option<Self> {
        let own = &piece.kept.values[piece.at];
        let interpolated = || piece.progress().and_then(|(base, fraction)| histogram_between(base, own, fraction));
        match quantity {
            // Only their number matters.
            Quantity::Sum | Quantity::Min | Quantity::Max => Some(Arc::clone(own)),
            Quantity::Counter | Quantity::Gauge => interpolated(),
            Quantity::Sample => {
                let is_counter = own.counter_reset_hint != CounterResetHint::Gauge;
                let held = || Arc::clone(piece.progress().map_or(own, |(base, _)| base));
                Some(is_counter.then(interpolated).flatten().unwrap_or_else(held))
            }
        }
    }
}

fn histogram_between(from: &FloatHistogram, to: &FloatHistogram, fraction: f64) -> Option<Arc<FloatHistogram>> {
    let is_gauge = to.counter_reset_hint == CounterResetHint::Gauge;
    if !is_gauge && to.detect_reset(from) {
        return None;
    }

    let mut histogram = to.clone();
    histogram.sub(from).ok()?;
    histogram.mul(fraction);
    histogram.add(from).ok()?;
    histogram.compact();
    histogram.counter_reset_hint = if is_gauge { CounterResetHint::Gauge } else { CounterResetHint::NotCounterReset };
    Some(Arc::new(histogram))
}
