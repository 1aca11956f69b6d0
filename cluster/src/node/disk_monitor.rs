//! Measures the latency and the free space of the WAL's disk. The decisions are in [`crate::disk_speed`].
//! It also has the WAL write the committed positions of groups that have become idle.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join3;
use pharos_model::Clock;
use pharos_wal::Log;
use prometheus::IntGauge;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::disk_speed::SharedDiskHealth;
use crate::links::SharedLinks;

const LATENCY_INTERVAL: Duration = Duration::from_millis(250);
const SPACE_INTERVAL: Duration = Duration::from_secs(1);
const COMMITS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct DiskMonitor {
    pub log: Arc<Log>,
    pub health: SharedDiskHealth,
    pub links: SharedLinks,
    pub clock: Arc<dyn Clock>,
    pub slow: IntGauge,
}

impl DiskMonitor {
    pub(super) async fn run(self, mut stopping: watch::Receiver<bool>) {
        tokio::select! {
            // The loops are separate because the request for the free space may hang together with the disk.
            _ = join3(self.watch_latency(), self.watch_space(), self.save_commits()) => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }

    async fn watch_latency(&self) {
        loop {
            pharos_tick::tick(LATENCY_INTERVAL).await;
            self.sample_latency();
        }
    }

    fn sample_latency(&self) {
        let latency = self.log.write_latency();
        let now = self.clock.monotonic();
        let grace = self.links.lock().grace();
        let (was_slow, speed) = {
            let speed = &mut self.health.lock().speed;
            let was_slow = speed.is_slow();
            speed.sample(latency, grace, now);
            (was_slow, *speed)
        };

        match (was_slow, speed.is_slow()) {
            (false, true) => {
                warn!(?latency, "the disk is slow: this node gives up its leaderships if others are faster")
            }
            (true, false) => info!("the disk is fast again"),
            _ => {}
        }

        self.slow.set(i64::from(speed.is_slow()));
        if speed.is_suspect() {
            self.log.probe_if_idle();
        }
    }

    /// A node that restarts without a quorum applies only the entries that its WAL marks as committed. In an idle
    /// partition, the last of them may be the start of an alert that inhibits others.
    async fn save_commits(&self) {
        loop {
            pharos_tick::tick(COMMITS_INTERVAL).await;
            self.log.save_committed_positions();
        }
    }

    async fn watch_space(&self) {
        loop {
            pharos_tick::tick(SPACE_INTERVAL).await;
            let check = self.log.free_space_check();
            if let Ok((free_bytes, low_space)) = pharos_blocking::spawn(check).await {
                let mut health = self.health.lock();
                health.free_bytes = free_bytes;
                health.low_space = low_space;
            }
        }
    }
}
