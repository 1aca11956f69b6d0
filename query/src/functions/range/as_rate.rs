//! Estimates `irate` as `rate`, for downsampled data in which the last two raw samples of a range are unknown.

use std::sync::Arc;

use pharos_model::TimestampMs;

use super::{RangeFunction, RangeKernel, SeriesContext};
use crate::functions::error::FunctionError;
use crate::functions::function_annotation::FunctionAnnotations;
use crate::functions::grid::is_set;
use crate::functions::histogram::{HistogramSteps, PointsOut, SeriesSamples};

impl RangeKernel {
    /// Replaces the result of each step whose newest sample is downsampled by the rate over its range. Returns whether
    /// any step has got such a value.
    pub(crate) fn replace_by_rate<E: From<FunctionError>>(
        &self,
        series: SeriesSamples<'_>,
        around: SeriesContext<'_, E>,
        is_downsampled: impl Fn(TimestampMs) -> bool,
        mut out: PointsOut<'_>,
    ) -> Result<bool, E> {
        let mut present = vec![0; self.grid.words()];
        let mut values = vec![0.0; self.grid.n];
        let mut histograms = HistogramSteps::default();
        let rates = PointsOut { present: &mut present, values: &mut values, histograms: &mut histograms };
        let mut kernel = Self::new(RangeFunction::Rate, self.grid, self.window, Vec::new());
        kernel.eval_series(series, around, rates, &mut FunctionAnnotations::default())?;

        let mut is_replaced = false;
        for step in (0..self.grid.n).filter(|step| is_set(&present, *step)) {
            let end_ms = self.window.end_of(self.grid.at(step));
            let newest = |ts: &[TimestampMs]| ts[..ts.partition_point(|ts| *ts <= end_ms)].last().copied();
            if !newest(series.floats.ts).max(newest(series.histograms.ts)).is_some_and(&is_downsampled) {
                continue;
            }

            is_replaced = true;
            match histograms.get(step) {
                Some(histogram) => out.set(step, Arc::clone(histogram)),
                None => out.set(step, values[step]),
            }
        }
        Ok(is_replaced)
    }
}
