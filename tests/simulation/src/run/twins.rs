//! Copies of all disks that run beside the cluster, on the same store.

use std::time::Duration;

use pharos_model::TimeRange;
use tokio::time::sleep;

use super::Run;
use super::writes::Write;
use crate::cluster::{Violation, until};
use crate::plan::Sender;
use crate::process::Process;

/// Each write is this far after the previous one, so that the block of the one before that is sealed.
const STRIDE_MS: i64 = 36 * 60_000;
/// The number of writes that each cluster gets while both run.
const WRITES: usize = 5;
/// The samples of the twin are this much earlier, so that both clusters seal the same blocks with different contents.
const TWIN_OFFSET_MS: i64 = 11;
const WRITE_PAUSE: Duration = Duration::from_millis(300);
/// The time within which a block is sealed, and a restarted node has advanced its counter.
const SEAL_TIME: Duration = Duration::from_secs(5);
const NOTICE_TIME: Duration = Duration::from_secs(10);

impl Run {
    /// The cluster loses nothing, and may gain samples of the twin (D12).
    pub(super) async fn run_twin(&mut self, sender: Sender, seals_before: bool) -> Result<(), Violation> {
        self.cluster.heal_fully().await?;
        self.cluster.crash_all(false);
        let disks = self.cluster.copy_disks();
        let id = self.cluster.heal().await?.node.cluster_id().to_owned();
        if seals_before {
            for _ in 0..3 {
                self.write(self.next_stride(sender, 0)).await?;
            }
        }
        sleep(SEAL_TIME).await;

        let processes = self.cluster.start_twin(&disks, &id);
        until("the twin is ready", async || Ok(processes[0].server()?.is_some())).await?;
        let twin = processes[0].server()?.expect("it is ready");
        for _ in 0..WRITES {
            self.copy_write(self.next_stride(sender, TWIN_OFFSET_MS), &twin).await?;
            self.write(self.next_stride(sender, 0)).await?;
            sleep(WRITE_PAUSE).await;
        }
        sleep(NOTICE_TIME).await;
        processes.into_iter().for_each(Process::kill);

        self.cluster.crash_all(false);
        self.cluster.restore_from = Some(id);
        self.restart_notice();
        self.cluster.heal().await?;
        self.ship().await
    }

    fn next_stride(&self, sender: Sender, early_ms: i64) -> Write {
        let ts = self.senders.newest_ms() + STRIDE_MS + TWIN_OFFSET_MS - early_ms;
        Write { sender, range: TimeRange::new(ts, ts) }
    }
}
