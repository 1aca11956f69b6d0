//! Serves the generated Kubernetes cluster as scrape targets.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use super::metrics::Shape;
use super::series::Cluster;
use crate::versus::data::mix;
use crate::versus::exporter;

pub(super) const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// One of so many pods is a small target of its own.
const PODS_PER_TARGET: usize = 3;
const SERIES_PER_POD: usize = 60;
/// A node exporter has about this many series that no rule or dashboard of the workload reads.
const UNREAD_SERIES_PER_MACHINE: usize = 420;

/// The lines of a page without their values.
type Page = Vec<(String, Shape)>;

pub(super) struct Targets {
    pub count: usize,
    pub series: usize,
    /// The entry of `scrape_configs`.
    pub job: Value,
    scrapes: Arc<AtomicUsize>,
}

impl Targets {
    pub(super) async fn start(cluster: &Cluster, pods: usize) -> Result<Self> {
        let (names, pages): (Vec<_>, Vec<_>) = pages(cluster, pods).into_iter().unzip();
        let series = pages.iter().map(Vec::len).sum();
        let scrapes = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&scrapes);
        let began = Instant::now();
        let port = exporter::start(move |path| {
            counter.fetch_add(1, Ordering::Relaxed);
            let target: usize = path[1..].parse().expect("the path is the number of a target");
            render(&pages[target], target, began.elapsed().div_duration_f64(SCRAPE_INTERVAL) as usize).into()
        })
        .await?;
        let group = |(at, [job, instance]): (usize, &[String; 2])| {
            let labels = json!({"job": job, "instance": instance, "__metrics_path__": format!("/{at}")});
            json!({"targets": [format!("127.0.0.1:{port}")], "labels": labels})
        };
        let groups: Vec<_> = names.iter().enumerate().map(group).collect();
        Ok(Self { count: names.len(), series, job: json!({"job_name": "all", "static_configs": groups}), scrapes })
    }

    pub(super) fn scrapes(&self) -> usize {
        self.scrapes.load(Ordering::Relaxed)
    }
}

/// Returns the page of each job and instance.
fn pages(cluster: &Cluster, pods: usize) -> BTreeMap<[String; 2], Page> {
    let mut pages = BTreeMap::<_, Page>::new();
    for (labels, shape) in cluster.scraped() {
        let own = labels.iter().filter(|label| !["__name__", "job", "instance"].contains(&label.name));
        let own: Vec<_> = own.map(|label| format!("{}={:?}", label.name, label.value)).collect();
        let line = format!("{}{{{}}}", labels.get_or_empty("__name__"), own.join(","));
        pages
            .entry(["job", "instance"].map(|name| labels.get_or_empty(name).to_owned()))
            .or_default()
            .push((line, shape));
    }
    for (_, page) in pages.iter_mut().filter(|([job, _], _)| job == "node-exporter") {
        let line = |at| (format!(r#"node_other_{}_total{{device="d{}"}}"#, at / 4, at % 4), Shape::Counter(20.0));
        page.extend((0..UNREAD_SERIES_PER_MACHINE).map(line));
    }
    for pod in 0..pods / PODS_PER_TARGET {
        let line = |at| (format!(r#"http_requests_total{{handler="/api/{at}"}}"#), Shape::Counter(20.0));
        pages.insert(["pods".to_owned(), format!("pod-{pod}:8080")], (0..SERIES_PER_POD).map(line).collect());
    }
    pages.values_mut().for_each(|page| page.sort_by(|a, b| a.0.cmp(&b.0)));
    pages
}

fn render(page: &Page, target: usize, round: usize) -> String {
    let mut text = String::new();
    for (at, (line, shape)) in (0..).zip(page) {
        writeln!(text, "{line} {}", shape.value(mix(target as u64, at), round)).expect("a string can grow");
    }
    text
}
