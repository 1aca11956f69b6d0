//! Serves the generated Kubernetes cluster as scrape targets.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use pharos_model::LabelSet;
use serde_json::{Value, json};

use super::SAMPLES_PER_REQUEST;
use super::metrics::Shape;
use super::pods::INTERVAL_MS;
use super::series::Cluster;
use crate::versus::data::{label_fields, mix, series_fields};
use crate::versus::{exporter, now_ms};

pub(super) const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// One of so many pods is a small target of its own.
const PODS_PER_TARGET: usize = 3;
const SERIES_PER_POD: usize = 60;
/// A node exporter has about this many series that no rule or dashboard of the workload reads.
const UNREAD_SERIES_PER_MACHINE: usize = 420;

/// Divides the rounds of the pods' schedule into those that are pushed as history and those that are scraped.
#[derive(Clone, Copy, Debug)]
pub(super) struct Churn {
    pub past_rounds: usize,
    pub live_rounds: usize,
}

impl Churn {
    pub(super) const NONE: Self = Self { past_rounds: 0, live_rounds: 0 };

    pub(super) fn rounds(self) -> usize {
        self.past_rounds + self.live_rounds + 1
    }

    /// Returns the round whose pods run after they have changed for `elapsed`. Those of the last round stay.
    fn round_after(self, elapsed: Duration) -> usize {
        self.past_rounds + self.live_rounds.min((elapsed.as_millis() / INTERVAL_MS as u128) as usize)
    }
}

/// A line of a page.
struct Line {
    /// The line without its value.
    text: String,
    /// The labels of the stored series, encoded for remote write.
    labels: Vec<u8>,
    shape: Shape,
    rounds: Range<usize>,
}

/// What the targets expose at any time.
struct Pages {
    pages: Vec<Vec<Line>>,
    churn: Churn,
    /// The time at which all values have the age 0.
    origin_ms: i64,
    changing_since: OnceLock<Instant>,
    scrapes: AtomicUsize,
}

pub(super) struct Targets {
    pub count: usize,
    /// The number of series in the first scrape.
    pub series: usize,
    /// The entry of `scrape_configs`.
    pub job: Value,
    pages: Arc<Pages>,
}

impl Targets {
    pub(super) async fn start(cluster: &Cluster, pods: usize, churn: Churn) -> Result<Self> {
        let (names, pages): (Vec<_>, Vec<_>) = pages(cluster, pods, churn.rounds()).into_iter().unzip();
        let series = pages.iter().flatten().filter(|line| line.rounds.contains(&churn.past_rounds)).count();
        let origin_ms = now_ms()? - churn.past_rounds as i64 * INTERVAL_MS;
        let pages =
            Arc::new(Pages { pages, churn, origin_ms, changing_since: OnceLock::new(), scrapes: AtomicUsize::new(0) });

        let served = Arc::clone(&pages);
        let scrape = move |path: &str| served.scrape(path[1..].parse().expect("the path is the number of a target"));
        let port = exporter::start(scrape).await?;

        let group = |(at, [job, instance]): (usize, &[String; 2])| {
            let labels = json!({"job": job, "instance": instance, "__metrics_path__": format!("/{at}")});
            json!({"targets": [format!("127.0.0.1:{port}")], "labels": labels})
        };
        let groups: Vec<_> = names.iter().enumerate().map(group).collect();
        Ok(Self { count: names.len(), series, job: json!({"job_name": "all", "static_configs": groups}), pages })
    }

    pub(super) fn scrapes(&self) -> usize {
        self.pages.scrapes.load(Ordering::Relaxed)
    }

    /// Lets the pods follow their schedule from now on.
    pub(super) fn start_churn(&self) {
        self.pages.changing_since.get_or_init(Instant::now);
    }

    /// Returns the time of the first round.
    pub(super) fn origin_ms(&self) -> i64 {
        self.pages.origin_ms
    }

    /// Returns the compressed remote write requests with what scrapes would have stored in some of the past rounds,
    /// if the first round had been at `start_ms`.
    pub(super) fn history(&self, rounds: &[usize], start_ms: i64) -> Result<Vec<Bytes>> {
        let Pages { pages, origin_ms, .. } = &*self.pages;
        let mut requests = Vec::new();
        for (target, page) in pages.iter().enumerate() {
            let lines: Vec<_> = page.iter().enumerate().collect();
            for lines in lines.chunks(SAMPLES_PER_REQUEST) {
                let mut body = Vec::new();
                for &(at, line) in lines {
                    let present = rounds.iter().filter(|round| line.rounds.contains(round));
                    let ages = present.map(|&round| round as i64 * INTERVAL_MS);
                    let samples: Vec<_> =
                        ages.map(|age| (start_ms + age, self.pages.value(target, at, origin_ms + age))).collect();
                    if !samples.is_empty() {
                        series_fields(&mut body, &line.labels, samples);
                    }
                }
                if !body.is_empty() {
                    requests.push(snap::raw::Encoder::new().compress_vec(&body)?.into());
                }
            }
        }
        Ok(requests)
    }

    /// Returns a compressed remote write request with one sample of each target, which reaches every partition.
    pub(super) fn one_sample_each(&self, ts: i64) -> Result<Bytes> {
        let mut body = Vec::new();
        for line in self.pages.pages.iter().filter_map(|page| page.first()) {
            series_fields(&mut body, &line.labels, [(ts, 0.0)]);
        }
        Ok(snap::raw::Encoder::new().compress_vec(&body)?.into())
    }
}

impl Pages {
    fn scrape(&self, target: usize) -> Bytes {
        self.scrapes.fetch_add(1, Ordering::Relaxed);
        let round = self.churn.round_after(self.changing_since.get().map(Instant::elapsed).unwrap_or_default());
        let now_ms = now_ms().expect("the clock is past 1970");

        let mut text = String::new();
        for (at, line) in self.pages[target].iter().enumerate().filter(|(_, line)| line.rounds.contains(&round)) {
            writeln!(text, "{} {}", line.text, self.value(target, at, now_ms)).expect("a string can grow");
        }
        text.into()
    }

    fn value(&self, target: usize, line: usize, ts: i64) -> f64 {
        let age = (ts - self.origin_ms).max(0) / SCRAPE_INTERVAL.as_millis() as i64;
        self.pages[target][line].shape.value(mix(target as u64, line as u64), age as usize)
    }
}

impl Line {
    fn new(labels: &LabelSet, shape: Shape, rounds: Range<usize>) -> Self {
        let own = labels.iter().filter(|label| !["__name__", "job", "instance"].contains(&label.name));
        let own: Vec<_> = own.map(|label| format!("{}={:?}", label.name, label.value)).collect();
        let text = format!("{}{{{}}}", labels.get_or_empty("__name__"), own.join(","));
        Self { text, labels: label_fields(labels.iter().map(|label| (label.name, label.value))), shape, rounds }
    }
}

/// Returns the page of each job and instance.
fn pages(cluster: &Cluster, pods: usize, rounds: usize) -> BTreeMap<[String; 2], Vec<Line>> {
    let mut pages = BTreeMap::<_, Vec<Line>>::new();
    for (labels, shape, rounds) in cluster.scraped() {
        let target = ["job", "instance"].map(|name| labels.get_or_empty(name).to_owned());
        pages.entry(target).or_default().push(Line::new(labels, shape, rounds.clone()));
    }

    let counter = |[job, instance]: &[String; 2], name: &str, label: (&str, &str)| {
        let labels = [("__name__", name), ("job", job.as_str()), ("instance", instance.as_str()), label];
        Line::new(&LabelSet::from_pairs(labels), Shape::Counter(20.0), 0..rounds)
    };
    for (target, page) in pages.iter_mut().filter(|([job, _], _)| job == "node-exporter") {
        let line = |at| counter(target, &format!("node_other_{}_total", at / 4), ("device", &format!("d{}", at % 4)));
        page.extend((0..UNREAD_SERIES_PER_MACHINE).map(line));
    }
    for pod in 0..pods / PODS_PER_TARGET {
        let target = ["pods".to_owned(), format!("pod-{pod}:8080")];
        let line = |at| counter(&target, "http_requests_total", ("handler", &format!("/api/{at}")));
        let page = (0..SERIES_PER_POD).map(line).collect();
        pages.insert(target, page);
    }

    pages.values_mut().for_each(|page| page.sort_by(|a, b| a.text.cmp(&b.text)));
    pages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pods_of_the_last_round_stay() {
        let churn = Churn { past_rounds: 10, live_rounds: 4 };
        assert_eq!([0, 45, 120, 600].map(|seconds| churn.round_after(Duration::from_secs(seconds))), [10, 11, 14, 14]);
        assert_eq!(churn.rounds(), 15);
    }
}
