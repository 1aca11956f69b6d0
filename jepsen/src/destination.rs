//! A remote write destination that no fault affects. It is a separate Pharos, which like Prometheus rejects a sample that
//! is older than the newest of its series.

use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use crate::client::{Client, Reading, encode};
use crate::env::standalone;
use crate::history::{Action, EventDetails, Kind, Read, Sample};
use crate::workload::{AHEAD_MS, Family, Shared, count_query, in_order, read_query, wall_ms};

const WAIT_MAX: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(500);
/// Enough series for every partition to get one.
const PROBES: u32 = 500;

/// The destination's process, which is killed when this value is dropped.
#[derive(Debug)]
pub struct Destination {
    api: String,
    client: Client,
    _process: Child,
}

impl Destination {
    /// Starts the destination on `host`, with its files below `out`.
    pub fn start(pharos: &Path, out: &Path, host: IpAddr) -> Result<Self> {
        let folder = out.join("destination");
        fs::create_dir(&folder)?;
        fs::write(folder.join("prometheus.yml"), "global: {}\n")?;
        let (api, process) = standalone::spawn(pharos, &folder, host)?;
        Ok(Self { api, client: Client::new(WAIT_MAX), _process: process })
    }

    /// Returns the section of the nodes' configuration that sends to the destination.
    pub fn config(&self) -> String {
        let queue = "{batch_send_deadline: 1s, max_backoff: 1s}";
        format!(
            "remote_write: [{{url: 'http://{}/api/v1/write', remote_timeout: 3s, queue_config: {queue}}}]\n",
            self.api
        )
    }

    /// Waits until all partitions send, because a new destination gets no earlier samples. `api` is that of any node.
    pub async fn wait_connected(&self, api: &str) -> Result<()> {
        let deadline = Instant::now() + WAIT_MAX;
        while self.count(&self.api, "count(jepsen_forward_probe)").await != Some(PROBES.into()) {
            ensure!(Instant::now() < deadline, "the nodes do not send to the remote write destination");
            let ts_ms = wall_ms();
            let probes: Vec<Sample> = (0..PROBES).map(|series| Sample { series, ts_ms, value: 0 }).collect();
            self.client.write(api, encode("jepsen_forward_probe", 0, &probes)).await;
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Gives the nodes time to send their backlog, and then records the samples of the W-set writers.
    pub async fn read_everything(&self, writers: &[(Family, u32)], shared: &Shared) -> Result<()> {
        let from_ms = shared.clock.since_ms() - 1;
        let deadline = Instant::now() + WAIT_MAX;
        let node = shared.endpoints.borrow()[0].api.clone();
        let all = count_query(wall_ms() - from_ms + 2 * WAIT_MAX.as_millis() as i64);
        while Instant::now() < deadline {
            let stored = self.count(&node, &all).await;
            if stored.is_some() && self.count(&self.api, &all).await >= stored {
                break;
            }
            sleep(POLL).await;
        }
        let to_ms = wall_ms() + AHEAD_MS;
        let process = shared.processes.next();
        for &(family, writer) in writers.iter().filter(|(family, _)| *family == Family::Set) {
            let response = self.client.query(&self.api, &read_query(family, writer, to_ms - from_ms), to_ms).await;
            let (samples, flagged) = response.and_then(Reading::into_samples).map_err(|error| anyhow!(error))?;
            let read = Read { writer, from_ms, to_ms, samples: in_order(family, samples), flagged };
            shared.recorder.record(process, Kind::Ok, Action::Forwarded(read), EventDetails::default());
        }
        Ok(())
    }

    async fn count(&self, api: &str, query: &str) -> Option<u64> {
        let response = self.client.query(api, query, wall_ms() + AHEAD_MS).await;
        response.and_then(Reading::into_count).ok().map(|(count, _)| count)
    }
}
