//! Releases the ended series of the partitions that this node leads. See `docs/adr/0045-ended-series.md`.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use pharos_model::TenantId;
use pharos_storage::manifest::WriterTerm;
use pharos_storage::seal::OnDamage;
use pharos_storage::select::PartitionReader;
use pharos_write::router::ReleaseRule;
use tokio::time::sleep;
use tracing::warn;

use super::{Maintenance, look_pause};

/// Interval between rounds while memory is short, because new series may be waiting.
const SHORT_PAUSE: Duration = Duration::from_millis(500);
/// The longest interval between other rounds, and the pause after one in which all releases failed.
const LONG_PAUSE: Duration = Duration::from_secs(10);
/// Maximum number of releases at the same time. Their copies of heads have a budget of their own.
const RELEASES_AT_ONCE: usize = 4;

/// The next leader starts an interrupted release again.
pub(super) async fn release_loop(maintenance: Arc<Maintenance>) {
    let pause = look_pause(maintenance.seal_interval).min(LONG_PAUSE);
    let mut last_round = Duration::ZERO;
    loop {
        pharos_tick::tick(SHORT_PAUSE).await;
        let rule = maintenance.router.release_rule();
        let now = maintenance.clock.monotonic();
        // The times of ticks jitter, so the nearest one counts.
        let is_due = rule.is_memory_short || now.saturating_sub(last_round) + SHORT_PAUSE / 2 >= pause;
        if is_due {
            last_round = now;
            let succeeded = maintenance.release_due(rule).await;
            if !succeeded.is_empty() && !succeeded.contains(&true) {
                sleep(LONG_PAUSE).await;
            }
        }
    }
}

impl Maintenance {
    /// Makes one round, and returns whether each release succeeded.
    async fn release_due(&self, rule: ReleaseRule) -> Vec<bool> {
        let led = self.local.led_partitions();
        // A checkpoint may be holding the lock of a partition.
        let find = move || {
            let mut due = Vec::new();
            for (reader, owner) in led {
                let mut heads = reader.partition().ended_series();
                heads.retain(|(tenant, counts)| rule.is_due(tenant, *counts));
                due.extend(heads.into_iter().map(|(tenant, counts)| (counts.ended(), reader.clone(), owner, tenant)));
            }
            due.sort_by_key(|(ended, ..)| std::cmp::Reverse(*ended));
            due
        };
        let due = pharos_blocking::spawn(find).await.unwrap_or_default();
        let releases = stream::iter(due).map(|(_, reader, owner, tenant)| self.release(reader, owner, tenant));
        releases.buffer_unordered(RELEASES_AT_ONCE).collect().await
    }

    async fn release(&self, reader: PartitionReader, owner: WriterTerm, tenant: TenantId) -> bool {
        let partition = reader.catalog().partition();
        // Check leadership again, because earlier releases may have outlasted it.
        if self.local.owner(partition) != Some(owner) {
            return true;
        }
        // Series with unreadable chunks stay until sealing, which decides when to give those up.
        let released = self.flusher(&reader, OnDamage::Fail).release(&tenant, owner, self.clock.now_ms()).await;
        if let Err(error) = &released {
            let error = error as &dyn std::error::Error;
            warn!(error, %tenant, %partition, "cannot move ended series to data files, retrying: they stay in memory");
        }
        released.is_ok()
    }
}
