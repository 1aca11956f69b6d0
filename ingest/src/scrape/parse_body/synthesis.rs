//! Applies the feature `st-synthesis` to the lines of a body.

use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{MetricType, Sample as Point};

use super::families::Declaration;
use super::labels::Relabelled;
use super::{SampleRules, ScrapeError, Value};
use crate::exposition::Sample;
use crate::exposition::baseline::{Baseline, Total};
use crate::exposition::cache::LineCache;

impl SampleRules<'_> {
    /// Returns what is stored for a line. That is nothing for the first sample of a series that gets a start timestamp.
    pub(super) fn with_start(
        self,
        sample: &Sample<'_>,
        value: Value,
        declaration: &Declaration,
        cache: &mut LineCache,
    ) -> Result<Option<Value>, ScrapeError> {
        if !self.features.start_synthesis || value.start.is_some_and(|start| start != 0) {
            return Ok(Some(value));
        }

        let ts = value.point.ts;
        let total = match &value.histogram {
            Some(histogram) => Total::Histogram(Box::new(histogram.to_float())),
            None => Total::Float(value.point.value),
        };
        let Some(before) = cache.baseline(sample.series) else {
            if !self.is_cumulative(sample, declaration)? {
                return Ok(Some(value));
            }
            cache.set_baseline(sample.series, Baseline::new(total, ts));
            return Ok(None);
        };

        let (baseline, counted) = before.after(total, ts);
        let start = Some(baseline.start_ms);
        cache.set_baseline(sample.series, baseline);
        Ok(Some(match counted {
            Total::Float(value) => Value { point: Point { ts, value }, start, histogram: None },
            Total::Histogram(counted) => {
                Value { point: value.point, start, histogram: Some(PackedHistogram::try_from(&*counted)?) }
            }
        }))
    }

    fn is_cumulative(self, sample: &Sample<'_>, declaration: &Declaration) -> Result<bool, ScrapeError> {
        let may_count =
            |declared| matches!(declared, MetricType::Counter | MetricType::Histogram | MetricType::Summary);
        // This spares gauges the parsing of their labels.
        if !may_count(declaration.metric_type()) && !self.features.metadata_relabeling {
            return Ok(false);
        }

        let Relabelled::Kept(labels, Some(family)) = self.labels(sample, declaration)? else { return Ok(false) };
        let metric_type = family.metadata.metric_type;
        let is_quantile = metric_type == MetricType::Summary && labels.metric_name() == Some(family.name.as_str());
        Ok(may_count(metric_type) && !is_quantile)
    }
}
