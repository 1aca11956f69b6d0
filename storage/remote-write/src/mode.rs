//! Decides which samples the `mode` of a destination allows. The type of a series is its label `__type__` after
//! relabelling.

use pharos_config::remote::WriteMode;
use pharos_model::MetricType;
use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, value_in};
use pharos_model::sample::is_stale;

use crate::batch::{FloatSample, HistogramSample};
use crate::metrics::DropReason;

/// What a mode demands of the samples of one series.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeriesDemands {
    metric_type: MetricType,
    needs_start: bool,
}

impl SeriesDemands {
    pub(crate) fn new(mode: WriteMode, labels: &[u8]) -> Self {
        let metric_type = value_in(labels, TYPE_LABEL).and_then(MetricType::parse).unwrap_or_default();
        let name = value_in(labels, METRIC_NAME).unwrap_or_default();
        let is_cumulative = match metric_type {
            MetricType::Counter | MetricType::Histogram => true,
            MetricType::Summary => name.ends_with("_sum") || name.ends_with("_count"),
            _ => false,
        };
        Self { metric_type, needs_start: is_cumulative && mode == WriteMode::StatelessSt }
    }

    /// Returns why a float sample must not be sent.
    pub(crate) fn float_violation(self, sample: &FloatSample) -> Option<DropReason> {
        match self.metric_type {
            MetricType::Unknown => Some(DropReason::MissingType),
            // A staleness marker has no start timestamp, and that of a native histogram may be a float.
            _ if is_stale(sample.value) => None,
            MetricType::Histogram | MetricType::GaugeHistogram => Some(DropReason::ClassicHistogram),
            _ => (self.needs_start && sample.start_ts == 0).then_some(DropReason::MissingStart),
        }
    }

    /// Returns why a native histogram must not be sent.
    pub(crate) fn histogram_violation(self, sample: &HistogramSample) -> Option<DropReason> {
        if !matches!(self.metric_type, MetricType::Histogram | MetricType::GaugeHistogram) {
            return Some(DropReason::MissingType);
        }
        let lacks_start = self.needs_start && sample.start_ts == 0 && !is_stale(sample.histogram.sum);
        lacks_start.then_some(DropReason::MissingStart)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use pharos_model::LabelSet;
    use pharos_model::sample::stale_nan;

    use super::*;

    #[test]
    fn a_mode_allows_only_samples_that_need_no_other_request() {
        let untyped = Some(DropReason::MissingType);
        let classic = Some(DropReason::ClassicHistogram);
        let no_start = Some(DropReason::MissingStart);
        for (mode, name, metric_type, value, start_ts, of_float, of_histogram) in [
            (WriteMode::Stateless, "m", "unknown", 1.0, 5, untyped, untyped),
            (WriteMode::Stateless, "m", "counter", 1.0, 0, None, untyped),
            (WriteMode::Stateless, "m", "histogram", 1.0, 0, classic, None),
            (WriteMode::StatelessSt, "m", "counter", 1.0, 0, no_start, untyped),
            (WriteMode::StatelessSt, "m", "counter", 1.0, 5, None, untyped),
            (WriteMode::StatelessSt, "m", "summary", 1.0, 0, None, untyped),
            (WriteMode::StatelessSt, "m_sum", "summary", 1.0, 0, no_start, untyped),
            (WriteMode::StatelessSt, "m", "histogram", 1.0, 0, classic, no_start),
            (WriteMode::StatelessSt, "m", "histogram", stale_nan(), 0, None, None),
            (WriteMode::StatelessSt, "m", "gaugehistogram", 1.0, 0, classic, None),
        ] {
            let labels = LabelSet::from_pairs([(METRIC_NAME, name), (TYPE_LABEL, metric_type)]);
            let demands = SeriesDemands::new(mode, labels.as_bytes());
            let histogram = Arc::new(pharos_model::FloatHistogram { sum: value, ..Default::default() });
            let violations = (
                demands.float_violation(&FloatSample { ts: 9, value, start_ts }),
                demands.histogram_violation(&HistogramSample { ts: 9, histogram, start_ts }),
            );
            assert_eq!(violations, (of_float, of_histogram), "{mode} {labels} {value} {start_ts}");
        }
    }
}
