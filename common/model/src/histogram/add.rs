//! In-place addition and subtraction of histograms.
//!
//! Both operands are first converted to the coarser schema and to a zero bucket that covers both zero buckets, or to
//! the custom bounds that they share. Results are not compacted, so a bucket that becomes empty remains. Sums of many
//! histograms are in [`super::aggregate`].

use super::count::{Compensated, Count};
use super::parts::{Parts, Term};
use super::{FloatHistogram, Span, bounds};

/// One histogram has exponential buckets and the other one custom buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot apply this operation on histograms with a mix of exponential and custom bucket schemas")]
pub struct IncompatibleSchemas;

/// The conflicts that were resolved in combining two histograms, which a query reports as annotations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Adjustments {
    /// One hint indicates a counter reset and the other indicates none. This is reported as a warning.
    pub hints_collided: bool,
    /// The custom bounds differed, so buckets were merged to the bounds that both histograms share. This is reported as
    /// an info annotation.
    pub bounds_reconciled: bool,
}

impl FloatHistogram {
    /// Adds another histogram, like Prometheus' `FloatHistogram.Add`. On error, `self` is unchanged.
    pub fn add(&mut self, other: &Self) -> Result<Adjustments, IncompatibleSchemas> {
        self.combine(Term { histogram: other, sign: 1.0 })
    }

    /// Subtracts another histogram, like Prometheus' `FloatHistogram.Sub`. The hints are combined as for a sum; for
    /// PromQL's `-`, the caller then marks the result as a gauge. On error, `self` is unchanged.
    pub fn sub(&mut self, other: &Self) -> Result<Adjustments, IncompatibleSchemas> {
        self.combine(Term { histogram: other, sign: -1.0 })
    }

    fn combine(&mut self, term: Term<'_>) -> Result<Adjustments, IncompatibleSchemas> {
        let other = term.histogram;
        let sign = term.sign;
        let hints_collided = self.combine_hints(other)?;
        self.count += sign * other.count;
        self.sum += sign * other.sum;

        if !self.has_layout_of(other) {
            let mut parts = Parts::take(self);
            let bounds_reconciled = parts.add(term);
            parts.put_back(self);
            return Ok(Adjustments { hints_collided, bounds_reconciled });
        }

        self.zero_count += sign * other.zero_count;
        for (sums, counts) in [
            (&mut self.positive_buckets, &other.positive_buckets),
            (&mut self.negative_buckets, &other.negative_buckets),
        ] {
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += sign * count);
        }
        Ok(Adjustments { hints_collided, bounds_reconciled: false })
    }

    /// Adds another histogram with Kahan summation, like Prometheus' `FloatHistogram.KahanAdd`. `lost` is the
    /// compensation term: `None` before the first addition, and afterwards a histogram with the same layout whose
    /// counts may be negative. The final result is the sum plus `lost`. On error, nothing is changed.
    ///
    /// # Panics
    /// Panics if `lost` does not come from additions to `self` and therefore has different buckets.
    pub fn kahan_add(&mut self, other: &Self, lost: &mut Option<Self>) -> Result<Adjustments, IncompatibleSchemas> {
        let hints_collided = self.combine_hints(other)?;
        let lost = lost.get_or_insert_with(|| self.zero_compensation());
        add_float(&mut self.count, &mut lost.count, other.count);
        add_float(&mut self.sum, &mut lost.sum, other.sum);

        if !self.has_layout_of(other) {
            let mut parts = Parts::join(Parts::take(self), Parts::take(lost));
            let bounds_reconciled = parts.add(Term { histogram: other, sign: 1.0 });
            let (sum_parts, lost_parts) = parts.split();
            sum_parts.put_back(self);
            lost_parts.put_back(lost);
            return Ok(Adjustments { hints_collided, bounds_reconciled });
        }

        add_float(&mut self.zero_count, &mut lost.zero_count, other.zero_count);
        for (sums, lost, counts) in [
            (&mut self.positive_buckets, &mut lost.positive_buckets, &other.positive_buckets),
            (&mut self.negative_buckets, &mut lost.negative_buckets, &other.negative_buckets),
        ] {
            assert_eq!(sums.len(), lost.len(), "rounding errors have the layout of their sum");
            sums.iter_mut().zip(lost).zip(counts).for_each(|((sum, lost), count)| add_float(sum, lost, *count));
        }
        Ok(Adjustments { hints_collided, bounds_reconciled: false })
    }

    fn combine_hints(&mut self, other: &Self) -> Result<bool, IncompatibleSchemas> {
        if self.uses_custom_buckets() != other.uses_custom_buckets() {
            return Err(IncompatibleSchemas);
        }
        let (hint, collided) = self.counter_reset_hint.combined(other.counter_reset_hint);
        self.counter_reset_hint = hint;
        Ok(collided)
    }

    /// Returns whether the buckets can be added element by element. That is not possible if the zero bucket covers one
    /// of the buckets, because that bucket must be skipped.
    fn has_layout_of(&self, other: &Self) -> bool {
        let is_apart = |spans: &[Span]| {
            self.uses_custom_buckets()
                || spans.first().is_none_or(|span| bounds::exponential(span.offset, self.schema) > self.zero_threshold)
        };
        self.schema == other.schema
            && self.zero_threshold == other.zero_threshold
            && self.positive_spans == other.positive_spans
            && self.negative_spans == other.negative_spans
            && self.custom_values == other.custom_values
            && is_apart(&self.positive_spans)
            && is_apart(&self.negative_spans)
    }

    /// Returns an all-zero compensation term with this histogram's layout.
    fn zero_compensation(&self) -> Self {
        Self {
            zero_count: 0.0,
            count: 0.0,
            sum: 0.0,
            positive_buckets: vec![0.0; self.positive_buckets.len()],
            negative_buckets: vec![0.0; self.negative_buckets.len()],
            ..self.clone()
        }
    }
}

fn add_float(sum: &mut f64, lost: &mut f64, value: f64) {
    let total = Compensated { value: *sum, lost: *lost }.plus(value.into());
    (*sum, *lost) = (total.value, total.lost);
}

#[cfg(test)]
mod tests;
