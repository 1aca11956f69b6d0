//! What the samples of a downsampled file stand for: how many there were, their sum, the least and the greatest.
//!
//! Most are written as a distance from the sample's own mantissa, which is small where its series moves slowly, and nothing at all where a sample
//! says it by itself: of a constant, or the greatest of a counter. The layout is in `docs/format/data-file.md`.

use super::decimal::{join, split, split_near};
use super::schema::{DEF_NULL_ELEMENT, DEF_VALUE, SampleColumn};
use crate::read::SampleColumns;

/// Sum, least and greatest value: the column of mantissas, and that of values that have none.
pub(super) const AGGREGATES: [[SampleColumn; 2]; 3] = [
    [SampleColumn::SumMantissas, SampleColumn::Sums],
    [SampleColumn::MinMantissas, SampleColumn::Mins],
    [SampleColumn::MaxMantissas, SampleColumn::Maxs],
];

/// What each sample of a row stands for: itself, and those between it and the one before that were left out.
///
/// Staleness markers count as none, and all there is of histograms is how many.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Aggregates {
    /// One for each float, as are the three lists behind it.
    pub counts: Vec<i64>,
    pub sums: Vec<f64>,
    pub mins: Vec<f64>,
    pub maxs: Vec<f64>,
    /// One for each histogram.
    pub histogram_counts: Vec<i64>,
    /// Of a counter of floats, one for each: how long before it the first was that it stands for. That one has the least value. Else empty.
    pub durations_ms: Vec<i64>,
    /// Where there are durations: no window lacks a sample of its last so many seconds.
    pub tail_secs: u8,
}

impl Aggregates {
    pub(crate) fn clear(&mut self) {
        self.counts.clear();
        self.sums.clear();
        self.mins.clear();
        self.maxs.clear();
        self.histogram_counts.clear();
        self.durations_ms.clear();
        self.tail_secs = 0;
    }

    /// All values that are to be exact at the scale of the row.
    pub(super) fn with_extremes(&self, values: &[f64]) -> Vec<f64> {
        [values, &self.mins, &self.maxs].concat()
    }
}

/// A list of a row that may have nulls.
#[derive(Debug, Default)]
pub(super) struct NullableList<T> {
    pub values: Vec<T>,
    /// One for each sample.
    pub def: Vec<i16>,
}

impl<T> NullableList<T> {
    fn push(&mut self, value: Option<T>) {
        self.def.push(if value.is_some() { DEF_VALUE } else { DEF_NULL_ELEMENT });
        self.values.extend(value);
    }

    fn clear(&mut self) {
        self.values.clear();
        self.def.clear();
    }
}

/// The lists of one row, in the order of [`AGGREGATES`].
#[derive(Debug, Default)]
pub(crate) struct AggregateLists {
    pub(super) counts: NullableList<i64>,
    pub(super) mantissas: [NullableList<i64>; 3],
    pub(super) doubles: [NullableList<f64>; 3],
    pub(super) durations: NullableList<i64>,
    /// Where there are durations.
    pub(super) tail_secs: Option<u8>,
}

/// A sample that others are written beside.
#[derive(Clone, Copy, Debug)]
pub(super) struct Base {
    pub value: f64,
    pub mantissa: Option<i64>,
    pub count: i64,
}

impl AggregateLists {
    pub(super) fn clear(&mut self) {
        self.counts.clear();
        self.mantissas.iter_mut().for_each(NullableList::clear);
        self.doubles.iter_mut().for_each(NullableList::clear);
        self.durations.clear();
        self.tail_secs = None;
    }

    /// Takes what the samples of a row stand for, which are split already: `defs` say which have a mantissa and which are histograms.
    pub(super) fn split(
        &mut self,
        scale: Option<u8>,
        [mantissa_def, histogram_def]: [&[i16]; 2],
        mantissas: &[i64],
        (samples, aggregates): (&SampleColumns, &Aggregates),
    ) {
        aggregates.durations_ms.iter().for_each(|duration_ms| self.durations.push(Some(*duration_ms)));
        self.tail_secs = Some(aggregates.tail_secs).filter(|_| !aggregates.durations_ms.is_empty());
        let (mut mantissas, mut histograms) = (mantissas.iter(), aggregates.histogram_counts.iter());
        let mut float = 0;
        for (has_mantissa, is_histogram) in mantissa_def.iter().zip(histogram_def) {
            if *is_histogram == DEF_VALUE {
                self.counts.push(histograms.next().copied());
                self.mantissas.iter_mut().for_each(|list| list.push(None));
                self.doubles.iter_mut().for_each(|list| list.push(None));
                continue;
            }
            let mantissa = if *has_mantissa == DEF_VALUE { mantissas.next().copied() } else { None };
            let base = Base { value: samples.values[float], mantissa, count: aggregates.counts[float] };
            self.counts.push(Some(base.count));
            let values = [aggregates.sums[float], aggregates.mins[float], aggregates.maxs[float]];
            for (i, value) in values.into_iter().enumerate() {
                let (distance, double) = base.distance_of(i, value, scale);
                self.mantissas[i].push(distance);
                self.doubles[i].push(double);
            }
            float += 1;
        }
    }
}

impl Base {
    /// What an aggregate is where neither column has it.
    fn own(self, aggregate: usize) -> f64 {
        if aggregate == 0 { self.value * self.count as f64 } else { self.value }
    }

    /// The mantissa that a distance is counted from.
    fn own_mantissa(self, aggregate: usize) -> Option<i64> {
        if aggregate == 0 { self.mantissa?.checked_mul(self.count) } else { self.mantissa }
    }

    /// An aggregate as the two columns have it.
    fn distance_of(self, aggregate: usize, value: f64, scale: Option<u8>) -> (Option<i64>, Option<f64>) {
        if value.to_bits() == self.own(aggregate).to_bits() {
            return (None, None);
        }
        // Sums are rounded as it is.
        let to_mantissa: fn(f64, u8) -> Option<i64> = if aggregate == 0 { split_near } else { split };
        let mantissa = scale.and_then(|scale| to_mantissa(value, scale));
        match self.own_mantissa(aggregate).zip(mantissa).and_then(|(own, mantissa)| mantissa.checked_sub(own)) {
            Some(distance) => (Some(distance), None),
            None => (None, Some(value)),
        }
    }

    /// The aggregate that the two columns have.
    #[inline]
    pub(super) fn join(self, aggregate: usize, distance: Option<i64>, double: Option<f64>, scale: u8) -> Option<f64> {
        match (distance, double) {
            (None, None) => Some(self.own(aggregate)),
            (Some(distance), None) => Some(join(self.own_mantissa(aggregate)?.checked_add(distance)?, scale)),
            (None, double) => double,
            (Some(_), Some(_)) => None,
        }
    }
}
