//! The scrape benchmark, which serves many targets from this process and measures the scraper's CPU time per sample.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;

use super::data::{Fleet, SERIES_PER_HOST, labels};
use super::exporter;
use super::process::{Kind, Server};
use super::report::Figure;

/// Seconds between two scrapes of a target.
const INTERVAL_SECS: u64 = 2;
/// The number of pre-rendered response bodies. Rotating them changes the values between scrapes at no cost to the
/// target.
const PAGES: usize = 8;

/// Lets every server scrape the same targets, one server after the other.
pub async fn run(kinds: &[Kind], root: &Path, targets: usize, warm: Duration, window: Duration) -> Result<Vec<Figure>> {
    let pages: Vec<Bytes> = (0..PAGES).map(page).collect();
    let served = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&served);
    let port = exporter::start(move |_| pages[counter.fetch_add(1, Ordering::Relaxed) % PAGES].clone()).await?;

    let config = config(port, targets);
    let mut cpu = Figure::new("scraped sample", "CPU-us");
    let mut memory = Figure::new("anonymous memory a series", "bytes");
    for &kind in kinds {
        let server = Server::start(kind, root, &config, &[]).await?;
        tokio::time::sleep(warm).await;
        let before = server.cpu_seconds()?;
        let pages_before = served.load(Ordering::Relaxed);
        tokio::time::sleep(window).await;
        let samples = (served.load(Ordering::Relaxed) - pages_before) * SERIES_PER_HOST;
        cpu.values.insert(kind, (server.cpu_seconds()? - before) * 1e6 / samples.max(1) as f64);
        memory.values.insert(kind, server.anonymous_bytes()? as f64 / (targets * SERIES_PER_HOST) as f64);
        println!("{}: {samples} samples scraped in {window:?}", kind.name());
    }
    Ok(vec![cpu, memory])
}

/// Returns a configuration in which every target is this process, each with its own metrics path so that the targets
/// are distinct.
fn config(port: u16, targets: usize) -> String {
    let jobs: String = (0..targets)
        .map(|i| {
            format!(
                "  - job_name: target{i}\n    metrics_path: /{i}/metrics\n    static_configs:\n      - targets: [\"127.0.0.1:{port}\"]\n"
            )
        })
        .collect();
    format!("global:\n  scrape_interval: {INTERVAL_SECS}s\n  scrape_timeout: {INTERVAL_SECS}s\nscrape_configs:\n{jobs}")
}

/// Renders the exposition of a host's series for one round.
fn page(round: usize) -> Bytes {
    let fleet = Fleet::new(SERIES_PER_HOST);
    let mut out = String::new();
    for i in 0..SERIES_PER_HOST {
        let labels = labels(0, i);
        let name = &labels[0].1;
        let rest: Vec<String> = labels[1..]
            .iter()
            .filter(|(label, _)| *label != "job" && *label != "instance")
            .map(|(label, value)| format!("{label}=\"{value}\""))
            .collect();
        out.push_str(&format!("{name}{{{}}} {}\n", rest.join(","), fleet.value(i, round)));
    }
    out.into()
}
