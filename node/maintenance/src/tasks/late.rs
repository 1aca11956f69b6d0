//! Flushes the late heads of the partitions that this node leads, one at a time. It does not wait for sealing, because
//! senders are deferred while the late heads are full.

use std::sync::Arc;
use std::time::Duration;

use pharos_storage::seal::{LateFlusher, OnDamage};
use pharos_storage::select::PartitionReader;
use pharos_storage::stalls::Work;
use tracing::warn;

use super::{Damage, Maintenance, RaftHeadLog};

/// Interval between checks for late heads that are due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a round in which flushes failed and none succeeded.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// A small late head is flushed after this fraction of the block duration. Flushing sooner would make compaction
/// rewrite the files of its time more often, and its samples are as safe as those of the head.
const AGE_PARTS: u64 = 4;

/// A flush that a shutdown interrupts is repeated by the next leader.
pub(super) async fn flush_late_loop(maintenance: Arc<Maintenance>) {
    let damage = Damage::default();
    loop {
        tokio::time::sleep(maintenance.flush_late(&damage).await).await;
    }
}

impl Maintenance {
    pub(super) fn flusher(&self, reader: &PartitionReader, damage: OnDamage) -> LateFlusher {
        LateFlusher {
            partition: reader.partition().clone(),
            catalog: reader.catalog().clone(),
            log: Arc::new(RaftHeadLog(self.local.cluster.clone())),
            metrics: self.metrics.clone(),
            block_ms: self.seal_interval.as_millis() as i64,
            damage,
        }
    }

    /// Flushes the late heads that are due, and returns the pause before the next round.
    async fn flush_late(&self, damage: &Damage) -> Duration {
        let block_ms = self.seal_interval.as_millis() as i64;
        let led = self.local.led_partitions();
        let now_ms = self.clock.now_ms();

        // A checkpoint may be holding the lock of a partition.
        let find = move || {
            let mut due = Vec::new();
            for (reader, owner) in led {
                let heads = reader.partition().due_late_heads(now_ms, block_ms.unsigned_abs() / AGE_PARTS);
                due.extend(heads.into_iter().map(|head| (reader.clone(), owner, head)));
            }
            due
        };

        let mut has_failed = false;
        let mut has_succeeded = false;
        for (reader, owner, (tenant, generation)) in pharos_blocking::spawn(find).await.unwrap_or_default() {
            let partition = reader.catalog().partition();
            // Check leadership again, because the previous flush may have outlasted it.
            if self.local.owner(partition) != Some(owner) {
                continue;
            }

            let head = (partition, tenant.clone());
            let now = self.clock.monotonic();
            let flusher = self.flusher(&reader, damage.verdict(&head, now));
            let flushed = flusher.run(&tenant, generation, owner, self.clock.now_ms()).await;
            damage.note(head, &flushed, now);
            self.metrics.stalls.record_attempt(Work::LateFlush, partition, &tenant, flushed.as_ref().err());

            has_succeeded |= flushed.is_ok();
            if let Err(error) = flushed {
                has_failed = true;
                let error = &error as &dyn std::error::Error;
                warn!(error, %tenant, %partition, "cannot write late samples to data files, retrying: they stay in memory and in the WAL");
            }
        }

        if !has_failed {
            // A flush that seemed to fail may have dropped its head, which then has no further attempt.
            self.metrics.stalls.forget_where(|work, _, _| work == Work::LateFlush);
        }
        if has_failed && !has_succeeded { RETRY_INTERVAL } else { CHECK_INTERVAL }
    }
}
