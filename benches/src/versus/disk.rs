//! The disk benchmark, which measures the stored size of real node_exporter scrapes after sealing.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;

use super::data::{label_fields, series_fields};
use super::process::{Kind, Server};
use super::report::Figure;
use super::scrapes::{INTERVAL_MS, read_scrapes, samples_of};

/// The age given to the first scrape. It is old enough that the block is complete and is sealed at once.
const AGE_MS: i64 = 12 * HOUR_MS;
const HOUR_MS: i64 = 3_600_000;
/// The interval at which the data directory is polled for the sealed files.
const SEAL_POLL: Duration = Duration::from_millis(250);
const SEAL_POLLS_MAX: usize = 480;

/// Writes the archive's scrapes to Pharos and VictoriaMetrics and compares the bytes per sample. Prometheus is skipped,
/// because it keeps such a short time range only in its WAL.
pub async fn run(kinds: &[Kind], root: &Path, archive: &Path, now_ms: i64) -> Result<Vec<Figure>> {
    let scrapes = read_scrapes(archive)?;
    // Scrapes on both sides of a block boundary would pay for two files and two indexes.
    let start_ms = (now_ms - AGE_MS) / HOUR_MS * HOUR_MS;
    let mut bytes = Figure::new("a sample at rest, index included", "bytes");
    for &kind in kinds.iter().filter(|kind| **kind != Kind::Prometheus) {
        let server = Server::start(kind, root, "global: {}\n", &[]).await?;
        let mut samples = 0;
        for (i, text) in scrapes.iter().enumerate() {
            let (body, count) = request(text, start_ms + i as i64 * INTERVAL_MS);
            server.write(body).await?;
            samples += count;
        }
        // A sample at the current time shows the store that the old block is complete.
        let mut over = Vec::new();
        let labels = [("__name__", "over"), ("instance", "localhost:9100"), ("job", "node")];
        series_fields(&mut over, &label_fields(labels), [(now_ms, 1.0)]);
        server.write(snap::raw::Encoder::new().compress_vec(&over)?.into()).await?;
        server.flush().await?;
        let size = match kind {
            Kind::Pharos => sealed_bytes(&server).await?,
            _ => merged_bytes(&server).await?,
        };
        println!("{}: {samples} samples in {size} bytes", kind.name());
        bytes.values.insert(kind, size as f64 / samples as f64);
    }
    Ok(vec![bytes])
}

async fn sealed_bytes(server: &Server) -> Result<u64> {
    let sealed = |path: &Path| {
        let name = path.to_string_lossy();
        name.ends_with(".parquet") || name.ends_with(".idx")
    };
    let mut last = 0;
    for _ in 0..SEAL_POLLS_MAX {
        tokio::time::sleep(SEAL_POLL).await;
        let now = server.disk_bytes(&sealed);
        if now > 0 && now == last {
            return Ok(now);
        }
        last = now;
    }
    bail!("the data was not sealed in time")
}

async fn merged_bytes(server: &Server) -> Result<u64> {
    reqwest::get(server.url("/internal/force_merge")).await?;
    let stored =
        |path: &Path| path.to_string_lossy().contains("/data/data/") || path.to_string_lossy().contains("/indexdb/");
    let mut last = u64::MAX;
    loop {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let now = server.disk_bytes(&stored);
        if now == last {
            return Ok(now);
        }
        last = now;
    }
}

/// Encodes one scrape as a compressed remote-write request, and returns it with its number of samples.
fn request(text: &str, ts: i64) -> (Bytes, usize) {
    let mut body = Vec::new();
    let mut count = 0;
    for (mut labels, value) in samples_of(text) {
        labels.extend([("instance", "localhost:9100"), ("job", "node")]);
        labels.sort_unstable();
        series_fields(&mut body, &label_fields(labels), [(ts, value)]);
        count += 1;
    }
    (snap::raw::Encoder::new().compress_vec(&body).expect("a body far below snappy's limit").into(), count)
}
