//! Loads the history into the servers by remote write. Pharos imports most as blocks instead, and Thanos reads blocks.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pharos_model::{LabelSet, TimestampMs};
use pharos_tsdb_block::chunk::SeriesSamples;
use pharos_tsdb_block::{BlockWriter, ulid};

use super::{DAY_MS, HOUR_MS, Plan, Scenario};
use crate::versus::data::{label_fields, series_fields};
use crate::versus::process::{Kind, Server};

/// The time range of a block, equal to that of the largest Thanos blocks.
pub(super) const BLOCK_MS: i64 = 14 * DAY_MS;
/// The idle time after which compaction counts as finished. It exceeds the interval between a node's checks for
/// files to compact.
const QUIET: Duration = Duration::from_secs(100);
/// The time that VictoriaMetrics needs to flush its index to disk. It is killed afterwards, and would otherwise lose
/// the series of the last days.
const INDEX_FLUSH: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_secs(5);

/// So many targets reach every partition.
const SEALING_HOSTS: usize = 500;
/// A request of remote write is sent once it has this size.
const REQUEST_BYTES: usize = 1 << 20;

/// Generates a history block by block: [`super::series::Hosts`], [`super::churn::Churn`] or [`super::slo::Services`].
pub(super) trait Workload {
    /// Returns the sorted series that have samples in the next block.
    fn begin_block(&mut self, block: &Range<TimestampMs>) -> Vec<LabelSet>;
    /// Returns the timestamps and values of one of them.
    fn samples(&mut self, at: usize, block: &Range<TimestampMs>) -> (Vec<TimestampMs>, Vec<f64>);
}

/// Loads the history into `server` and returns the number of samples.
pub(super) async fn feed(
    server: &Server,
    workload: &mut dyn Workload,
    plan: &Plan,
    end_ms: TimestampMs,
) -> Result<usize> {
    let mut samples = 0;
    for times in blocks(plan, end_ms) {
        let is_imported = match plan.scenario {
            Scenario::Hosts(_) => true,
            Scenario::Pods(_) => false,
            Scenario::Slo => times.end - times.start > HOUR_MS,
        };
        samples += match server.kind {
            Kind::Pharos if is_imported => as_block(server, workload, &times, plan).await?,
            _ => by_remote_write(server, workload, &times).await?,
        };
        println!("{}: {} days to go", server.kind.name(), (end_ms - times.end) / DAY_MS);
    }
    Ok(samples)
}

/// Returns the time ranges of the history. Those for SLO rules give the files of a running node: one for each day, and
/// short ones and a head for the last day.
pub(super) fn blocks(plan: &Plan, end_ms: TimestampMs) -> Vec<Range<TimestampMs>> {
    let first_ms = end_ms - plan.days * DAY_MS;
    if plan.scenario != Scenario::Slo {
        return divided(first_ms..end_ms, BLOCK_MS).collect();
    }

    let midnight_ms = (end_ms - 2 * HOUR_MS) / DAY_MS * DAY_MS;
    divided(first_ms / DAY_MS * DAY_MS..midnight_ms, DAY_MS).chain(divided(midnight_ms..end_ms, HOUR_MS)).collect()
}

/// Divides a time range at the multiples of a length.
fn divided(times: Range<TimestampMs>, length_ms: i64) -> impl Iterator<Item = Range<TimestampMs>> {
    let starts = (times.start - times.start % length_ms..times.end).step_by(length_ms as usize);
    starts.map(move |start_ms| start_ms.max(times.start)..times.end.min(start_ms + length_ms))
}

/// Writes a later sample to every partition, and waits until that has moved all earlier ones to data files.
pub(super) async fn seal(server: &Server, samples: f64, end_ms: TimestampMs) -> Result<()> {
    let mut body = Vec::new();
    for host in 0..SEALING_HOSTS {
        let labels = label_fields([("__name__", "node_load1"), ("instance", &host.to_string()), ("job", "node")]);
        series_fields(&mut body, &labels, [(end_ms + BLOCK_MS - 1, 0.0)]);
    }
    server.write_patiently(snap::raw::Encoder::new().compress_vec(&body)?.into()).await?;
    while server.counter("pharos_storage_samples_sealed_total").await? < samples {
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

async fn by_remote_write(server: &Server, workload: &mut dyn Workload, times: &Range<TimestampMs>) -> Result<usize> {
    let series = workload.begin_block(times);
    let mut body = Vec::new();
    let mut samples = 0;
    for (at, labels) in series.iter().enumerate() {
        let (ts, values) = workload.samples(at, times);
        samples += ts.len();
        let labels = label_fields(labels.iter().map(|label| (label.name, label.value)));
        series_fields(&mut body, &labels, ts.into_iter().zip(values));
        if body.len() >= REQUEST_BYTES || at + 1 == series.len() {
            server.write_patiently(snap::raw::Encoder::new().compress_vec(&body)?.into()).await?;
            body.clear();
        }
    }
    Ok(samples)
}

async fn as_block(
    server: &Server,
    workload: &mut dyn Workload,
    times: &Range<TimestampMs>,
    plan: &Plan,
) -> Result<usize> {
    let (block, samples) = write_block(workload, times, plan)?;
    import(server, &block).await?;
    std::fs::remove_dir_all(block)?;
    Ok(samples)
}

/// Returns the folder of the block and its number of samples.
pub(super) fn write_block(
    workload: &mut dyn Workload,
    times: &Range<TimestampMs>,
    plan: &Plan,
) -> Result<(PathBuf, usize)> {
    let series = workload.begin_block(times);
    let texts: BTreeSet<_> =
        series.iter().flat_map(LabelSet::iter).flat_map(|label| [label.name, label.value]).collect();
    let texts: BTreeSet<_> = texts.into_iter().map(str::to_owned).collect();
    let blocks = plan.folder.join("blocks");
    let name = ulid(times.start as u64, [0; 10]);
    let mut block = BlockWriter::create(&blocks, name.clone(), texts)?;
    let mut samples = 0;
    for (at, labels) in series.iter().enumerate() {
        let (ts, values) = workload.samples(at, times);
        samples += ts.len();
        block.append(labels, SeriesSamples { ts: &ts, values: &values, ..SeriesSamples::default() })?;
    }
    block.finish()?;
    Ok((blocks.join(name), samples))
}

async fn import(server: &Server, block: &Path) -> Result<()> {
    let mut command = std::process::Command::new(Kind::Pharos.program().context("it runs")?);
    command.arg("import").arg(block).arg(format!("--url={}", server.url("")));
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    ensure!(output.status.success(), "pharos import: {output:?}");
    Ok(())
}

/// Waits until the node has compacted nothing for a while, and returns its peak memory in bytes.
pub(super) async fn wait_until_compacted(server: &Server) -> Result<u64> {
    let compacted = async {
        let mut done = -1.0;
        let mut quiet = Duration::ZERO;
        let began = Instant::now();
        // A node pauses after compacting for as long as it has worked, so the required idle time grows with the elapsed
        // time.
        while quiet < QUIET.max(began.elapsed() / 4) {
            tokio::time::sleep(POLL).await;
            let now = server.counter("pharos_storage_compaction_written_bytes_total").await?;
            (done, quiet) = (now, if now == done { quiet + POLL } else { Duration::ZERO });
        }
        Ok(())
    };
    Ok(server.peak_bytes(compacted).await?.0)
}

/// Makes VictoriaMetrics merge its parts, and returns their size afterwards.
pub(super) async fn merged_bytes(server: &Server) -> Result<u64> {
    server.flush().await?;
    tokio::time::sleep(INDEX_FLUSH).await;
    reqwest::get(server.url("/internal/force_merge")).await?;
    loop {
        tokio::time::sleep(POLL).await;
        if server.counter("vm_active_merges").await? + server.counter("vm_active_force_merges").await? == 0.0 {
            return Ok(server.disk_bytes(&|_| true));
        }
    }
}
