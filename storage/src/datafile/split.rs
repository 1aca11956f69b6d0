//! Splits the samples of one row into the columns `ts`, `m`, `v`, `h` and `st`.

use parquet::data_type::ByteArray;
use pharos_model::FloatHistogram;
use pharos_model::histogram::packed::{PackError, PackedHistogram};
use pharos_model::histogram::wire;

use super::aggregates::{AggregateLists, Aggregates};
use super::index::RowLayout;
use super::schema::{DEF_NULL_ELEMENT, DEF_VALUE};
use crate::decimal::{best_scale, split};
use crate::read::SampleColumns;

/// Times, mantissas, exceptions, histograms and start timestamps of one series, with the definition levels of all but
/// the first. Reused from row to row.
#[derive(Debug, Default)]
pub(crate) struct RowColumns {
    pub ts: Vec<i64>,
    pub scale: Option<u8>,
    pub mantissas: Vec<i64>,
    pub doubles: Vec<f64>,
    /// Each histogram is encoded as a delta from the previous one.
    pub histograms: Vec<ByteArray>,
    pub start_timestamps: Vec<i64>,
    /// The definition level of each sample in `m`.
    pub mantissa_def: Vec<i16>,
    /// The definition level of each sample in `v`.
    pub double_def: Vec<i16>,
    /// The definition level of each sample in `h`.
    pub histogram_def: Vec<i16>,
    /// The definition level of each sample in `st`. Empty if the row has no start timestamps.
    pub start_def: Vec<i16>,
    /// Empty in files that are not downsampled.
    pub aggregates: AggregateLists,
}

impl RowColumns {
    /// Splits the samples of one series. Each sample goes to exactly one value column, with its exact bits.
    pub(crate) fn split(&mut self, samples: &SampleColumns) -> Result<(), PackError> {
        self.split_at(best_scale(&samples.values), samples)
    }

    /// Splits the samples like [`Self::split`], and also their aggregates.
    pub(crate) fn split_downsampled(
        &mut self,
        samples: &SampleColumns,
        aggregates: &Aggregates,
    ) -> Result<(), PackError> {
        self.split_at(best_scale(&aggregates.with_extremes(&samples.values)), samples)?;
        self.aggregates.split(
            self.scale,
            [&self.mantissa_def, &self.histogram_def],
            &self.mantissas,
            samples,
            aggregates,
        );
        Ok(())
    }

    fn split_at(&mut self, scale: Option<u8>, samples: &SampleColumns) -> Result<(), PackError> {
        self.clear();
        self.scale = scale;
        let mut floats = samples.ts.iter().zip(&samples.values).peekable();
        let mut before = None;
        for (&ts, histogram) in samples.histogram_ts.iter().zip(&samples.histograms) {
            while let Some((&float_ts, &value)) = floats.next_if(|(float_ts, _)| **float_ts < ts) {
                self.push_float(float_ts, value);
            }
            before = Some(self.push_histogram(ts, histogram, before)?);
        }
        let rest = samples.ts.len() - floats.len();
        self.push_floats(&samples.ts[rest..], &samples.values[rest..]);
        if !(samples.start_ts.is_empty() && samples.histogram_start_ts.is_empty()) {
            self.split_start_timestamps(samples);
        }
        Ok(())
    }

    /// Merges the start timestamps of floats and histograms in sample order. The samples must already be split.
    fn split_start_timestamps(&mut self, samples: &SampleColumns) {
        let mut floats = samples.start_ts.iter();
        let mut histograms = samples.histogram_start_ts.iter();
        for def in &self.histogram_def {
            let next = if *def == DEF_VALUE { histograms.next() } else { floats.next() };
            let start = next.copied().filter(|start| *start != 0);
            self.start_def.push(if start.is_some() { DEF_VALUE } else { DEF_NULL_ELEMENT });
            self.start_timestamps.extend(start);
        }
    }

    fn clear(&mut self) {
        self.ts.clear();
        self.mantissas.clear();
        self.doubles.clear();
        self.histograms.clear();
        self.mantissa_def.clear();
        self.double_def.clear();
        self.histogram_def.clear();
        self.start_timestamps.clear();
        self.start_def.clear();
        self.aggregates.clear();
    }

    /// A bulk version of [`Self::push_float`], optimized for values that have a mantissa or repeat the previous value.
    fn push_floats(&mut self, ts: &[i64], values: &[f64]) {
        let mut at = self.ts.len();
        self.ts.extend_from_slice(ts);
        self.mantissa_def.resize(self.ts.len(), DEF_VALUE);
        self.double_def.resize(self.ts.len(), DEF_NULL_ELEMENT);
        self.histogram_def.resize(self.ts.len(), DEF_NULL_ELEMENT);
        for same in values.chunk_by(|a, b| a.to_bits() == b.to_bits()) {
            match self.scale.and_then(|scale| split(same[0], scale)) {
                Some(mantissa) => self.mantissas.extend(std::iter::repeat_n(mantissa, same.len())),
                None => {
                    self.doubles.extend_from_slice(same);
                    self.mantissa_def[at..][..same.len()].fill(DEF_NULL_ELEMENT);
                    self.double_def[at..][..same.len()].fill(DEF_VALUE);
                }
            }
            at += same.len();
        }
    }

    fn push_float(&mut self, ts: i64, value: f64) {
        match self.scale.and_then(|scale| split(value, scale)) {
            Some(mantissa) => {
                self.mantissas.push(mantissa);
                self.push_def(ts, [DEF_VALUE, DEF_NULL_ELEMENT, DEF_NULL_ELEMENT]);
            }
            None => {
                self.doubles.push(value);
                self.push_def(ts, [DEF_NULL_ELEMENT, DEF_VALUE, DEF_NULL_ELEMENT]);
            }
        }
    }

    /// Appends a histogram. The first histogram of a row must not depend on its predecessor, which is in another file
    /// that may be deleted.
    fn push_histogram(
        &mut self,
        ts: i64,
        histogram: &FloatHistogram,
        before: Option<PackedHistogram>,
    ) -> Result<PackedHistogram, PackError> {
        let mut packed = PackedHistogram::try_from(histogram)?;
        let mut bytes = Vec::new();
        match &before {
            Some(before) => wire::put_after(&mut bytes, &packed, before),
            None => {
                packed.hint = packed.hint_alone();
                wire::put(&mut bytes, &packed);
            }
        }
        self.histograms.push(bytes.into());
        self.push_def(ts, [DEF_NULL_ELEMENT, DEF_NULL_ELEMENT, DEF_VALUE]);
        Ok(packed)
    }

    fn push_def(&mut self, ts: i64, [mantissa, double, histogram]: [i16; 3]) {
        self.ts.push(ts);
        self.mantissa_def.push(mantissa);
        self.double_def.push(double);
        self.histogram_def.push(histogram);
    }

    pub(crate) fn layout(&self) -> RowLayout {
        RowLayout {
            scale: self.scale,
            doubles: !self.doubles.is_empty(),
            histograms: !self.histograms.is_empty(),
            start_timestamps: !self.start_timestamps.is_empty(),
            tail_secs: self.aggregates.tail_secs,
        }
    }
}
