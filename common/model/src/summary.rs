//! Summary metrics for use in any crate: a sum, a count, and quantiles of the most recent observations. The
//! `prometheus` crate has no summaries, but dashboards for Prometheus expect them by name.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto;

use crate::fixed_bound::FixedBound;

/// The number of recent observations per series from which quantiles are computed.
const OBSERVATIONS_KEPT: usize = 500;
/// The maximum number of series in one summary. Observations for further series are dropped and counted.
const SERIES_MAX: usize = 10_000;

/// A family of summaries with `N` labels. Clones share their observations.
#[derive(Clone, Debug)]
pub struct SummaryVec<const N: usize = 1> {
    desc: Desc,
    labels: [&'static str; N],
    quantiles: &'static [f64],
    series: Arc<Mutex<BTreeMap<[String; N], Series>>>,
}

#[derive(Debug, Default)]
struct Series {
    sum: f64,
    count: u64,
    newest: VecDeque<f64>,
}

impl<const N: usize> SummaryVec<N> {
    pub fn new(
        name: &str,
        help: &str,
        labels: [&'static str; N],
        quantiles: &'static [f64],
    ) -> Result<Self, prometheus::Error> {
        let desc = Desc::new(name.into(), help.into(), labels.map(str::to_owned).to_vec(), Default::default())?;
        Ok(Self { desc, labels, quantiles, series: Arc::default() })
    }

    /// Records an observation for the series with these label values.
    pub fn observe(&self, values: [&str; N], observed: f64) {
        let mut all = self.series.lock();
        let is_full = all.len() >= SERIES_MAX;
        let series = match all.entry(values.map(str::to_owned)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(_) if is_full => return FixedBound::SummarySeries.record_exceeded(),
            Entry::Vacant(fresh) => fresh.insert(Series::default()),
        };
        series.sum += observed;
        series.count += 1;
        if series.newest.len() == OBSERVATIONS_KEPT {
            series.newest.pop_front();
        }
        series.newest.push_back(observed);
    }

    pub fn remove(&self, values: [&str; N]) {
        self.series.lock().remove(&values.map(str::to_owned));
    }

    fn metric(&self, values: &[String; N], series: &Series) -> proto::Metric {
        let mut sorted: Vec<f64> = series.newest.iter().copied().collect();
        sorted.sort_by(f64::total_cmp);

        let quantiles = self.quantiles.iter().map(|quantile| {
            let rank = ((sorted.len() as f64 * quantile).ceil() as usize).clamp(1, sorted.len());
            let mut point = proto::Quantile::default();
            point.set_quantile(*quantile);
            point.set_value(sorted[rank - 1]);
            point
        });

        let mut summary = proto::Summary::default();
        summary.set_sample_sum(series.sum);
        summary.set_sample_count(series.count);
        summary.set_quantile(quantiles.collect());

        let labels = self.labels.iter().zip(values).map(|(name, value)| {
            let mut label = proto::LabelPair::default();
            label.set_name((*name).into());
            label.set_value(value.clone());
            label
        });

        let mut metric = proto::Metric::default();
        metric.set_label(labels.collect());
        metric.set_summary(summary);
        metric
    }
}

impl<const N: usize> Collector for SummaryVec<N> {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.desc]
    }

    fn collect(&self) -> Vec<proto::MetricFamily> {
        let series = self.series.lock();
        if series.is_empty() {
            return Vec::new();
        }
        let mut family = proto::MetricFamily::default();
        family.set_name(self.desc.fq_name.clone());
        family.set_help(self.desc.help.clone());
        family.set_field_type(proto::MetricType::SUMMARY);
        family.set_metric(series.iter().map(|(values, series)| self.metric(values, series)).collect());
        vec![family]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_beyond_the_bound_is_counted() {
        let summary = SummaryVec::new("x_seconds", "Help.", ["id"], &[]).unwrap();
        (0..=SERIES_MAX).for_each(|id| summary.observe([&id.to_string()], 1.0));
        assert_eq!(FixedBound::SummarySeries.times_exceeded(), 1);
    }

    #[test]
    fn a_summary_is_exposed_with_sum_count_and_quantiles() {
        let summary = SummaryVec::new("x_seconds", "Help.", ["interval"], &[0.5, 0.99]).unwrap();
        let registry = prometheus::Registry::new();
        registry.register(Box::new(summary.clone())).unwrap();
        for i in 1..=100 {
            summary.observe(["15s"], f64::from(i));
        }
        summary.observe(["gone"], 1.0);
        summary.remove(["gone"]);
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        assert_eq!(
            text,
            "# HELP x_seconds Help.\n# TYPE x_seconds summary\nx_seconds{interval=\"15s\",quantile=\"0.5\"} 50\n\
             x_seconds{interval=\"15s\",quantile=\"0.99\"} 99\nx_seconds_sum{interval=\"15s\"} 5050\n\
             x_seconds_count{interval=\"15s\"} 100\n"
        );
    }
}
