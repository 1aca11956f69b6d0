//! Measures what the servers of one system use during a phase of the benchmark.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::pin::pin;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::versus::process::Server;

/// Linux counts the sectors of every block device in this unit.
const SECTOR_BYTES: f64 = 512.0;
const PEAK_POLL: Duration = Duration::from_millis(20);

/// What a system has used during a phase.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub elapsed: Duration,
    pub cpu_seconds: f64,
    /// The peak anonymous memory of the fullest server.
    pub peak_bytes: u64,
    /// The writes that the kernel has charged to the processes.
    pub charged_bytes: f64,
    /// The writes of all programs to the block device. It is NaN for a file system that has none.
    pub device_bytes: f64,
}

/// Runs `work` on servers that keep their data in `folder`.
pub(super) async fn measure<T>(
    servers: &[Server],
    folder: &Path,
    work: impl Future<Output = Result<T>>,
) -> Result<(Usage, T)> {
    let before = totals(servers, folder)?;
    let began = Instant::now();

    let mut work = pin!(work);
    let mut peak_bytes = 0;
    let outcome = loop {
        for server in servers {
            peak_bytes = server.anonymous_bytes()?.max(peak_bytes);
        }
        if let Ok(outcome) = tokio::time::timeout(PEAK_POLL, &mut work).await {
            break outcome?;
        }
    };

    let elapsed = began.elapsed();
    let after = totals(servers, folder)?;
    let usage = Usage {
        elapsed,
        cpu_seconds: after.cpu_seconds - before.cpu_seconds,
        peak_bytes,
        charged_bytes: after.charged_bytes - before.charged_bytes,
        device_bytes: after.device_bytes - before.device_bytes,
    };
    Ok((usage, outcome))
}

/// Returns the most memory that a server has had since its start, including mapped files.
pub(super) fn resident_bytes_max(server: &Server) -> Result<f64> {
    Ok(process_field(server, "status", "VmHWM:")? * 1024.0)
}

fn totals(servers: &[Server], folder: &Path) -> Result<Usage> {
    // Dirty pages belong to the phase that wrote them.
    ensure!(Command::new("sync").arg("--file-system").arg(folder).status()?.success(), "sync failed");
    Ok(Usage {
        cpu_seconds: servers.iter().map(Server::cpu_seconds).sum::<Result<_>>()?,
        charged_bytes: servers.iter().map(|it| process_field(it, "io", "write_bytes:")).sum::<Result<_>>()?,
        device_bytes: device_bytes(folder).unwrap_or(f64::NAN),
        ..Usage::default()
    })
}

fn process_field(server: &Server, file: &str, name: &str) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{}/{file}", server.process_id()))?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(value.with_context(|| format!("{file} lacks {name}"))?.parse()?)
}

fn device_bytes(folder: &Path) -> Option<f64> {
    let device = fs::metadata(folder).ok()?.dev();
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xf_ff00);
    let counters = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    let sectors: f64 = counters.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * SECTOR_BYTES)
}
