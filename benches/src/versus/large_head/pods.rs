//! The application metrics of many pods, with the labels that the Prometheus Operator gives them.
//!
//! Labels are stored for each pod and for each of its series, and are joined in the requests. Ten million series
//! therefore leave nearly all of the memory and the CPU to the server.

use bytes::Bytes;
use pharos_model::TimestampMs;

use crate::versus::data::{SAMPLES_PER_REQUEST, Shape, label_fields, pod_suffix, series_fields, shape};

pub(super) const HISTOGRAM: &str = "http_server_request_duration_seconds_bucket";
/// The 0.9 quantile of the histogram. All buckets grow equally, so it is four fifths into the eleventh of twelve.
pub(super) const QUANTILE: f64 = 9.0;

const BOUNDS: [&str; 12] = ["0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1", "2.5", "5", "10", "+Inf"];
const HISTOGRAM_HANDLERS: usize = 2;
const OTHER_METRICS: usize = 19;
const OTHER_HANDLERS: usize = 4;
const SERIES_PER_POD: usize = HISTOGRAM_HANDLERS * BOUNDS.len() + OTHER_METRICS * OTHER_HANDLERS;
const PODS_PER_REQUEST: usize = SAMPLES_PER_REQUEST / SERIES_PER_POD;

/// Encoded labels. Those of a series and those of its pod alternate, so that their names are sorted.
type LabelParts = [Vec<u8>; 3];

#[derive(Debug)]
pub(super) struct Pods {
    pods: Vec<LabelParts>,
    series_of_pod: Vec<SeriesOfPod>,
}

#[derive(Debug)]
struct SeriesOfPod {
    metric: String,
    labels: LabelParts,
    shape: Shape,
}

/// The number and the sum of the samples of one metric.
#[derive(Debug)]
pub(super) struct Totals<'a> {
    pub metric: &'a str,
    pub count: f64,
    pub sum: f64,
}

impl Pods {
    /// Creates enough pods for `series`.
    pub(super) fn new(series: usize) -> Self {
        let mut series_of_pod = Vec::new();
        for handler in 0..HISTOGRAM_HANDLERS {
            let buckets = (0..BOUNDS.len()).map(Shape::Bucket);
            series_of_pod.extend(buckets.map(|shape| SeriesOfPod::new(HISTOGRAM.to_owned(), handler, shape)));
        }
        for metric in 0..OTHER_METRICS {
            let name = format!("application_subsystem_metric_{metric}_total");
            series_of_pod
                .extend((0..OTHER_HANDLERS).map(|handler| SeriesOfPod::new(name.clone(), handler, shape(metric))));
        }

        Self { pods: (0..series.div_ceil(SERIES_PER_POD)).map(pod_labels).collect(), series_of_pod }
    }

    pub(super) fn series(&self) -> usize {
        self.pods.len() * SERIES_PER_POD
    }

    /// Returns the compressed requests that carry one sample of every series. `time_of` returns the timestamp for a pod.
    pub(super) fn round(
        &self,
        round: usize,
        time_of: impl Fn(usize) -> TimestampMs,
    ) -> impl ExactSizeIterator<Item = Bytes> {
        let mut encoder = snap::raw::Encoder::new();
        let mut body = Vec::new();
        (0..self.pods.len()).step_by(PODS_PER_REQUEST).map(move |first| {
            body.clear();
            for pod in first..self.pods.len().min(first + PODS_PER_REQUEST) {
                self.put_samples(pod, round, time_of(pod), &mut body);
            }
            encoder.compress_vec(&body).expect("a body far below snappy's limit").into()
        })
    }

    fn put_samples(&self, pod: usize, round: usize, ts: TimestampMs, body: &mut Vec<u8>) {
        let mut labels = Vec::new();
        for (at, series) in self.series_of_pod.iter().enumerate() {
            labels.clear();
            for (own, of_pod) in series.labels.iter().zip(&self.pods[pod]) {
                labels.extend_from_slice(own);
                labels.extend_from_slice(of_pod);
            }
            series_fields(body, &labels, [(ts, self.value(pod, at, round))]);
        }
    }

    fn value(&self, pod: usize, at: usize, round: usize) -> f64 {
        let shape = self.series_of_pod[at].shape;
        // The buckets of a pod must grow at the same rate.
        let series = if matches!(shape, Shape::Bucket(_)) { pod } else { pod * SERIES_PER_POD + at };
        shape.value(series, round)
    }

    /// Returns what the first `rounds` hold of each metric.
    pub(super) fn totals(&self, rounds: usize) -> Vec<Totals<'_>> {
        let mut totals: Vec<Totals<'_>> = Vec::new();
        for (at, series) in self.series_of_pod.iter().enumerate() {
            let of_pod = |pod| (0..rounds).map(|round| self.value(pod, at, round)).sum::<f64>();
            let sum: f64 = (0..self.pods.len()).map(of_pod).sum();
            let count = (self.pods.len() * rounds) as f64;
            match totals.last_mut() {
                Some(last) if last.metric == series.metric => {
                    last.count += count;
                    last.sum += sum;
                }
                _ => totals.push(Totals { metric: &series.metric, count, sum }),
            }
        }
        totals
    }
}

impl SeriesOfPod {
    fn new(metric: String, handler: usize, shape: Shape) -> Self {
        let bound = match shape {
            Shape::Bucket(bucket) => Some(("le", BOUNDS[bucket])),
            _ => None,
        };
        let handler = format!("/api/v1/resource-{handler}");
        let labels =
            [label_fields([("__name__", &*metric)]), label_fields([("handler", &*handler)]), label_fields(bound)];
        Self { metric, labels, shape }
    }
}

/// Returns about 205 bytes of names and values. A series adds about 75.
fn pod_labels(pod: usize) -> LabelParts {
    let service = format!("service-{}", pod % 1_000);
    let namespace = format!("team-{}", pod % 50);
    let instance = format!("10.{}.{}.{}:8080", pod >> 16, (pod >> 8) & 255, pod & 255);
    let job = format!("{namespace}/{service}");
    let node = format!("ip-10-200-{}-{}.eu-west-1.compute.internal", pod / 30 / 256, pod / 30 % 256);
    let name = format!("{service}-{}", pod_suffix(pod));
    [
        label_fields([("cluster", "production-eu-west-1"), ("container", &*service)]),
        label_fields([("instance", &*instance), ("job", &*job)]),
        label_fields([("namespace", &*namespace), ("node", &*node), ("pod", &*name), ("prometheus", "monitoring/k8s")]),
    ]
}
