//! The inputs of SLO rules: the request counters of two services, and the error ratios that Sloth records.

use std::ops::Range;

use pharos_model::{LabelSet, TimestampMs};

use super::DAY_MS;
use super::churn::parse_labels;
use super::load::Workload;
use crate::versus::data::mix;

const INTERVAL_MS: i64 = 30_000;
/// No sample falls on the edge of a range, where systems disagree.
const OFFSET_MS: i64 = 7_000;
/// The number of running instances of each service.
const INSTANCES: i64 = 20;
/// The status codes, and the requests that an instance answers with each between two samples.
const CODES: [(u16, u64); 5] = [(200, 3_000), (204, 300), (400, 30), (404, 60), (500, 3)];
/// The instances of `api` keep their labels when they restart, while those of `web` are replaced.
const LIFETIME_MS: i64 = 7 * DAY_MS;
const RECORDED_RATIOS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Services {
    /// The series of the current block.
    series: Vec<Series>,
}

#[derive(Debug)]
struct Series {
    key: u64,
    life: Range<TimestampMs>,
    shape: Shape,
}

#[derive(Clone, Copy, Debug)]
enum Shape {
    /// It restarts whenever the time since `phase_ms` is a multiple of the lifetime.
    Counter {
        step: u64,
        phase_ms: i64,
    },
    Ratio,
}

impl Workload for Services {
    fn begin_block(&mut self, block: &Range<TimestampMs>) -> Vec<LabelSet> {
        let mut all: Vec<_> = (0..INSTANCES).flat_map(|instance| counters(instance, block)).collect();
        all.extend((0..RECORDED_RATIOS).map(|key| {
            let labels = format!("__name__=slo:sli_error:ratio_rate5m sloth_id=slo-{key} sloth_window=5m");
            (parse_labels(&labels), Series { key, life: block.clone(), shape: Shape::Ratio })
        }));

        all.sort_by(|a, b| a.0.cmp(&b.0));
        let labels;
        (labels, self.series) = all.into_iter().unzip();
        labels
    }

    fn samples(&mut self, at: usize, _: &Range<TimestampMs>) -> (Vec<TimestampMs>, Vec<f64>) {
        let series = &self.series[at];
        let times = (series.life.start + OFFSET_MS..series.life.end).step_by(INTERVAL_MS as usize);
        times.map(|ts| (ts, series.value(ts))).unzip()
    }
}

/// Returns the counters of one instance of each service, with their lives cut to the block.
fn counters(instance: i64, block: &Range<TimestampMs>) -> Vec<(LabelSet, Series)> {
    let phase_ms = LIFETIME_MS / INSTANCES * instance;
    let generation = |ts: TimestampMs| (ts - phase_ms) / LIFETIME_MS;
    let mut targets = vec![(format!("job=api instance=api-{instance}"), block.clone())];
    for pod in generation(block.start)..=generation(block.end - 1) {
        let start_ms = phase_ms + pod * LIFETIME_MS;
        let life = start_ms.max(block.start)..block.end.min(start_ms + LIFETIME_MS);
        targets.push((format!("job=web instance=web-{instance}-{pod}"), life));
    }

    let mut all = Vec::new();
    for (target, life) in targets {
        for (code, step) in CODES {
            let key = mix(instance as u64, u64::from(code));
            let series = Series { key, life: life.clone(), shape: Shape::Counter { step, phase_ms } };
            all.push((parse_labels(&format!("__name__=http_requests_total {target} code={code}")), series));
        }
    }
    all
}

impl Series {
    fn value(&self, ts: TimestampMs) -> f64 {
        let noise = mix(self.key, ts as u64);
        match self.shape {
            Shape::Counter { step, phase_ms } => {
                let round = ((ts - phase_ms) % LIFETIME_MS / INTERVAL_MS) as u64;
                (round * step + noise % step) as f64
            }
            Shape::Ratio => (noise % 1_000) as f64 / 678_600.0,
        }
    }
}
