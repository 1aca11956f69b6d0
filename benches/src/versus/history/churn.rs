//! A Kubernetes cluster whose pods keep being replaced, so that a year has far more series than a day.

use std::ops::Range;

use pharos_model::{LabelSet, TimestampMs};

use super::load::Workload;
use super::{DAY_MS, HOUR_MS};
use crate::versus::data::mix;

const NAMESPACES: usize = 20;
const REPLICAS: usize = 5;
const HOSTS: u64 = 60;
/// A deployment is replaced after so many hours.
const LIFETIME_HOURS: Range<u64> = 12..85;
/// Few samples keep the store small. The cost of its age lies in the number of series.
const INTERVAL_MS: i64 = 2 * HOUR_MS;
/// With two containers and six series of kube-state-metrics, a pod has 56 series.
const CONTAINER_METRICS: usize = 25;
const STATE_METRICS: [&str; 6] = ["owner", "info", "created", "start_time", "status_ready", "status_scheduled"];
/// The counters of an SLO have frequent samples, but only for the last days.
const SLO_SERIES: u64 = 100;
const SLO_DAYS: i64 = 31;
const SLO_INTERVAL_MS: i64 = 30_000;
/// No sample falls on a step of a query, where systems disagree about the edge of a range.
const OFFSET_MS: i64 = 7_000;

#[derive(Debug)]
pub(super) struct Churn {
    pods: Vec<Pod>,
    times: Range<TimestampMs>,
    /// The series of the current block.
    series: Vec<Series>,
}

#[derive(Debug)]
struct Pod {
    key: u64,
    deployment: usize,
    life: Range<TimestampMs>,
}

#[derive(Debug)]
struct Series {
    key: u64,
    shape: Shape,
    life: Range<TimestampMs>,
    interval_ms: i64,
}

#[derive(Clone, Copy, Debug)]
enum Shape {
    Counter,
    Gauge,
    One,
}

impl Churn {
    pub(super) fn new(running_pods: usize, times: Range<TimestampMs>) -> Self {
        let mut pods = Vec::new();
        for slot in 0..running_pods {
            let deployment = slot / REPLICAS;
            let mut start_ms = times.start;
            while start_ms < times.end {
                let revision = mix(deployment as u64, (start_ms - times.start) as u64);
                let hours = LIFETIME_HOURS.start + revision % (LIFETIME_HOURS.end - LIFETIME_HOURS.start);
                let end_ms = start_ms + hours as i64 * HOUR_MS;
                pods.push(Pod { key: mix(revision, slot as u64), deployment, life: start_ms..end_ms });
                start_ms = end_ms;
            }
        }
        Self { pods, times, series: Vec::new() }
    }

    /// Returns the name of a pod that ran during the last day.
    pub(super) fn recent_pod(&self) -> String {
        let at_ms = self.times.end - DAY_MS / 2;
        self.pods.iter().find(|pod| pod.life.contains(&at_ms)).expect("some pod always runs").name()
    }

    fn stable_series(&self) -> impl Iterator<Item = (LabelSet, Series)> {
        let hosts = (0..HOSTS).map(|key| {
            let series = Series { key, shape: Shape::Gauge, life: self.times.clone(), interval_ms: INTERVAL_MS };
            (parse_labels(&format!("__name__=node_load1 job=node instance=host-{key}")), series)
        });
        hosts.chain((0..SLO_SERIES).map(|key| {
            let code = if key % 2 == 0 { 200 } else { 500 };
            let labels =
                parse_labels(&format!("__name__=slo_requests_total job=api instance=api-{} code={code}", key / 2));
            let life = self.times.end - SLO_DAYS * DAY_MS..self.times.end;
            (labels, Series { key, shape: Shape::Counter, life, interval_ms: SLO_INTERVAL_MS })
        }))
    }
}

impl Workload for Churn {
    fn begin_block(&mut self, block: &Range<TimestampMs>) -> Vec<LabelSet> {
        let running = self.pods.iter().filter(|pod| pod.life.start < block.end && block.start < pod.life.end);
        let mut all: Vec<_> = running.flat_map(Pod::series).chain(self.stable_series()).collect();
        all.retain(|(_, series)| series.times(block).next().is_some());
        all.sort_by(|a, b| a.0.cmp(&b.0));
        let labels;
        (labels, self.series) = all.into_iter().unzip();
        labels
    }

    fn samples(&mut self, at: usize, block: &Range<TimestampMs>) -> (Vec<TimestampMs>, Vec<f64>) {
        let series = &self.series[at];
        series.times(block).map(|ts| (ts, series.value(ts))).unzip()
    }
}

impl Pod {
    fn name(&self) -> String {
        format!("service-{}-{:010x}-{:05x}", self.deployment, self.key >> 24, self.key & 0xf_ffff)
    }

    fn series(&self) -> Vec<(LabelSet, Series)> {
        let hex = |part: u64| format!("{:016x}{:016x}", mix(self.key, part), mix(part, self.key));
        let pod = format!("namespace=team-{} pod={}", self.deployment % NAMESPACES, self.name());
        let uid = hex(0);
        let mut texts = Vec::new();
        for metric in STATE_METRICS {
            let state = format!("job=kube-state-metrics instance=state uid={uid} workload=service-{}", self.deployment);
            texts.push((format!("__name__=kube_pod_{metric} {pod} {state}"), Shape::One));
        }
        for (part, container) in [(1, "main"), (3, "proxy")] {
            let name = hex(part) + &hex(part + 1);
            let id = format!("/kubepods.slice/kubepods-burstable-pod{uid}.slice/cri-containerd-{name}.scope");
            let labels = format!(
                "{pod} job=kubelet instance=host-{} container={container} id={id} name={name}",
                self.key % HOSTS
            );
            texts.push((format!("__name__=container_cpu_usage_seconds_total {labels}"), Shape::Counter));
            texts.push((format!("__name__=container_memory_working_set_bytes {labels}"), Shape::Gauge));
            texts.extend(
                (2..CONTAINER_METRICS)
                    .map(|at| (format!("__name__=container_other_{at}_total {labels}"), Shape::Counter)),
            );
        }
        let series =
            |at, shape| Series { key: mix(self.key, at), shape, life: self.life.clone(), interval_ms: INTERVAL_MS };
        (0..).zip(texts).map(|(at, (text, shape))| (parse_labels(&text), series(at, shape))).collect()
    }
}

impl Series {
    fn times(&self, block: &Range<TimestampMs>) -> impl Iterator<Item = TimestampMs> {
        let start_ms = self.life.start.max(block.start) + OFFSET_MS;
        let first_ms = start_ms + (-start_ms - OFFSET_MS).rem_euclid(self.interval_ms);
        (first_ms..self.life.end.min(block.end)).step_by(self.interval_ms as usize)
    }

    fn value(&self, ts: TimestampMs) -> f64 {
        let round = ((ts - self.life.start) / self.interval_ms) as u64;
        let noise = mix(self.key, round) % 100;
        match self.shape {
            Shape::Counter => (round * 100 + noise) as f64,
            Shape::Gauge => ((1_000 + noise) << 12) as f64,
            Shape::One => 1.0,
        }
    }
}

pub(super) fn parse_labels(text: &str) -> LabelSet {
    LabelSet::from_pairs(text.split(' ').map(|pair| pair.split_once('=').expect("a label is written as name=value")))
}
