//! Generates months of samples for many hosts, modelled on a few minutes of real node_exporter scrapes.
//!
//! A series that never decreased grows by increments drawn from the real increments over the same interval. Any other
//! series takes values drawn from its real values. The sequences do not repeat, so compression cannot exploit a period.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::load::Workload;
use crate::versus::data::mix;
use crate::versus::scrapes::{INTERVAL_MS, samples_of};

/// The maximum number of decimal places of an increasing value.
const PLACES_MAX: i32 = 9;

/// Hosts whose series never change.
#[derive(Debug)]
pub(super) struct Hosts {
    pub series: Vec<Series>,
    pub interval_ms: i64,
}

impl Workload for Hosts {
    fn begin_block(&mut self, _: &Range<TimestampMs>) -> Vec<LabelSet> {
        self.series.iter().map(|series| series.labels.clone()).collect()
    }

    fn samples(&mut self, at: usize, block: &Range<TimestampMs>) -> (Vec<TimestampMs>, Vec<f64>) {
        block.clone().step_by(self.interval_ms as usize).map(|ts| (ts, self.series[at].next_value())).unzip()
    }
}

#[derive(Debug)]
enum Model {
    /// An increasing series. `steps` are in units of `1 / per_one`.
    Rising {
        steps: Vec<f64>,
        per_one: f64,
    },
    Drawn(Vec<f64>),
}

#[derive(Debug)]
pub(super) struct Series {
    pub labels: LabelSet,
    model: Arc<Model>,
    seed: u64,
    round: u64,
    units: f64,
}

/// Returns the series of all hosts, sorted by labels. The label `series` keeps the series of a host distinct after a
/// function has dropped their metric names.
pub(super) fn of_hosts(scrapes: &[String], hosts: usize, interval_ms: i64) -> Vec<Series> {
    let mut real = BTreeMap::<_, Vec<f64>>::new();
    scrapes
        .iter()
        .flat_map(|text| samples_of(text))
        .for_each(|(labels, value)| real.entry(labels).or_default().push(value));
    let mut all = Vec::new();
    for (number, (labels, values)) in real.into_iter().filter(|(_, values)| values.len() == scrapes.len()).enumerate() {
        let (model, units) = Model::of(values, (interval_ms / INTERVAL_MS).max(1) as usize);
        let model = Arc::new(model);
        let series = number.to_string();
        for host in 0..hosts {
            let instance = format!("host-{host:03}:9100");
            let own = [("instance", instance.as_str()), ("job", "node"), ("series", series.as_str())];
            let labels = LabelSet::from_pairs(labels.iter().copied().chain(own));
            all.push(Series {
                labels,
                model: Arc::clone(&model),
                seed: mix(host as u64, number as u64),
                round: 0,
                units,
            });
        }
    }
    all.sort_by(|one, other| one.labels.cmp(&other.labels));
    all
}

impl Model {
    /// Builds the model of a series, and returns it with the initial value in the model's units. One increment spans
    /// `stride` scrapes.
    fn of(values: Vec<f64>, stride: usize) -> (Self, f64) {
        let is_exact = |per_one: &f64| values.iter().all(|value| (value * per_one).round() / per_one == *value);
        if !values.is_sorted() || values.first() == values.last() {
            return (Self::Drawn(values), 0.0);
        }
        let mut scales = (0..=PLACES_MAX).map(|places| 10_f64.powi(places));
        let per_one = scales.find(is_exact).unwrap_or(10_f64.powi(PLACES_MAX));
        let units = |value: f64| (value * per_one).round();
        let steps = values.iter().zip(&values[stride..]).map(|(from, to)| units(*to) - units(*from)).collect();
        (Self::Rising { steps, per_one }, units(values[0]))
    }
}

impl Series {
    pub(super) fn next_value(&mut self) -> f64 {
        self.round += 1;
        let drawn = |of: &[f64]| of[(((mix(self.seed, self.round) >> 32) * of.len() as u64) >> 32) as usize];
        match &*self.model {
            Model::Drawn(values) => drawn(values),
            Model::Rising { steps, per_one } => {
                self.units += drawn(steps);
                self.units / per_one
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_rise_and_gauges_keep_to_their_values() {
        let scrapes: Vec<_> = (0..9).map(|at| format!("a_total {}\nb {}\n", f64::from(at) / 4.0, at % 2)).collect();
        let mut series = of_hosts(&scrapes, 1, 2 * INTERVAL_MS);
        assert_eq!([series[0].next_value(), series[0].next_value()], [0.5, 1.0]);
        assert!((0..20).all(|_| [0.0, 1.0].contains(&series[1].next_value())));
    }
}
