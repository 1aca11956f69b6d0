//! The aggregates of a downsampled file: count, sum, minimum and maximum of the raw samples that each kept sample
//! represents.
//!
//! Most aggregates are stored as a delta from the mantissa of the kept sample, which is small if the series changes
//! slowly. Nothing is stored if the kept sample implies the aggregate, as for a constant series or the maximum of a
//! counter. Layout: `docs/format/data-file.md`.

use super::schema::{DEF_NULL_ELEMENT, DEF_VALUE, SampleColumn};
use crate::decimal::{join, split, split_near};
use crate::read::SampleColumns;

/// The columns of sum, minimum and maximum. Each has a column of mantissas and a column for values without a mantissa.
pub(super) const AGGREGATES: [[SampleColumn; 2]; 3] = [
    [SampleColumn::SumMantissas, SampleColumn::Sums],
    [SampleColumn::MinMantissas, SampleColumn::Mins],
    [SampleColumn::MaxMantissas, SampleColumn::Maxs],
];

/// The aggregates of one row. Each kept sample represents itself and the samples omitted since the previous kept
/// sample.
///
/// Staleness markers are not counted. Histograms have only a count.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Aggregates {
    /// One count per float sample. `sums`, `mins` and `maxs` have the same length.
    pub counts: Vec<i64>,
    pub sums: Vec<f64>,
    pub mins: Vec<f64>,
    pub maxs: Vec<f64>,
    /// One count per histogram sample.
    pub histogram_counts: Vec<i64>,
    /// For a float counter, the time from the first represented sample to each kept sample. That first sample has the
    /// minimum value. Empty for other series.
    pub durations_ms: Vec<i64>,
    /// No sample is omitted from the last `tail_secs` seconds of any window. Only meaningful if the row has durations.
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

    /// Returns `values` with the minima and maxima: all values that the scale of the row should represent exactly.
    pub(super) fn with_extremes(&self, values: &[f64]) -> Vec<f64> {
        [values, &self.mins, &self.maxs].concat()
    }
}

/// A list column of one row whose elements may be null.
#[derive(Debug, Default)]
pub(super) struct NullableList<T> {
    pub values: Vec<T>,
    /// The Parquet definition level of each sample.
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

/// The aggregate columns of one row, in the order of [`AGGREGATES`].
#[derive(Debug, Default)]
pub(crate) struct AggregateLists {
    pub(super) counts: NullableList<i64>,
    pub(super) mantissas: [NullableList<i64>; 3],
    pub(super) doubles: [NullableList<f64>; 3],
    pub(super) durations: NullableList<i64>,
    /// Set if the row has durations.
    pub(super) tail_secs: Option<u8>,
}

/// A kept sample, relative to which its aggregates are encoded.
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

    /// Encodes the aggregates of a row whose samples are already split. The definition levels indicate which samples
    /// have a mantissa and which are histograms.
    pub(super) fn split(
        &mut self,
        scale: Option<u8>,
        [mantissa_def, histogram_def]: [&[i16]; 2],
        mantissas: &[i64],
        samples: &SampleColumns,
        aggregates: &Aggregates,
    ) {
        aggregates.durations_ms.iter().for_each(|duration_ms| self.durations.push(Some(*duration_ms)));
        self.tail_secs = (!aggregates.durations_ms.is_empty()).then_some(aggregates.tail_secs);

        let mut mantissas = mantissas.iter();
        let mut histograms = aggregates.histogram_counts.iter();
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
    /// Returns the implied value of an aggregate, which applies when both of its columns are null.
    fn own(self, aggregate: usize) -> f64 {
        if aggregate == 0 { self.value * self.count as f64 } else { self.value }
    }

    /// Returns the mantissa from which the delta of an aggregate is measured.
    fn own_mantissa(self, aggregate: usize) -> Option<i64> {
        if aggregate == 0 { self.mantissa?.checked_mul(self.count) } else { self.mantissa }
    }

    /// Encodes an aggregate as the values of its two columns: a mantissa delta, a double, or neither.
    fn distance_of(self, aggregate: usize, value: f64, scale: Option<u8>) -> (Option<i64>, Option<f64>) {
        if value.to_bits() == self.own(aggregate).to_bits() {
            return (None, None);
        }
        // Sums already carry rounding errors, so a near match is good enough for them.
        let to_mantissa: fn(f64, u8) -> Option<i64> = if aggregate == 0 { split_near } else { split };
        let mantissa = scale.and_then(|scale| to_mantissa(value, scale));
        match self.own_mantissa(aggregate).zip(mantissa).and_then(|(own, mantissa)| mantissa.checked_sub(own)) {
            Some(distance) => (Some(distance), None),
            None => (None, Some(value)),
        }
    }

    /// Decodes an aggregate from its two columns. Returns `None` if they are invalid.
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
