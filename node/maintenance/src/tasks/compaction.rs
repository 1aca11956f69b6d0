//! Compacts and downsamples the data files of the partitions that this node leads. Each manifest has at most one merge
//! at a time. Sealing runs concurrently and does not wait for them.

use std::sync::Arc;

use futures::{StreamExt, stream};
use pharos_model::{TenantId, TimestampMs};
use pharos_storage::compact::{Compactor, LeftOut, MergeRule};
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::manifest::{CommitError, Manifest, WriterTerm};
use pharos_storage::retention::{ExpiryContext, Newest, READS_MAX, RetentionRule, SeriesCutoff, newest_ms};
use pharos_storage::select::PartitionReader;
use pharos_storage::stalls::Work;
use tracing::warn;

use super::{Maintenance, NewestSamples, SMALL_SERIES_MAX, look_pause};
use crate::retention::ResolvedPolicy;

/// A data file is deleted as a whole, so it may cover at most this fraction of the retention. Prometheus has the same
/// rule for its blocks.
const RETENTION_PARTS: i64 = 10;

/// A merge may use at most this fraction of the available disk space. Its data exists twice until no query reads the
/// inputs any more, and so does the data of the previous merge.
const SPACE_PARTS: u64 = 4;

/// Each concurrent merge needs this many of the node's cores and this much of its memory.
const CORES_PER_MERGE: usize = 4;
const MEMORY_BYTES_PER_MERGE: u64 = 8 << 30;
const MERGES_AT_ONCE_MAX: usize = 8;
/// This many merges of small tenants run in place of one large merge.
const SMALL_MERGES_PER_MERGE: usize = 4;
/// A tenant with a larger data file is not small, however few series it has.
const SMALL_FILE_BYTES_MAX: u64 = 4 << 20;

/// Returns how many large merges a node may run at the same time.
pub fn merges_at_once(cores: usize, memory_bytes: u64) -> usize {
    (cores / CORES_PER_MERGE).min((memory_bytes / MEMORY_BYTES_PER_MERGE) as usize).clamp(1, MERGES_AT_ONCE_MAX)
}

/// A tenant of a partition that may have files to compact or to expire.
struct Candidate {
    reader: PartitionReader,
    tenant: TenantId,
    /// See [`merge_rule`].
    shares: u64,
    /// See [`MergeRule::overdue_until_ms`].
    overdue_until_ms: TimestampMs,
}

fn closed_until_ms(reader: &PartitionReader, tenant: &TenantId) -> TimestampMs {
    reader.partition().extent(tenant).map_or(TimestampMs::MIN, |extent| extent.dropped_until_ms)
}

/// Runs compaction. A merge that a shutdown interrupts is repeated by the next leader.
pub(super) async fn compact_loop(maintenance: Arc<Maintenance>) {
    let pause = look_pause(maintenance.seal_interval);
    let mut had_space = true;
    loop {
        tokio::time::sleep(maintenance.local.pass_pause(pause)).await;
        let has_space = maintenance.retention.available_bytes() != Some(0);
        maintenance.metrics.compaction_paused.set(i64::from(!has_space));
        if had_space && !has_space {
            warn!(
                "compaction is paused: less than a tenth of the disk with the data files is free. No data is lost. Free disk space or shorten the retention"
            );
        }
        had_space = has_space;
        maintenance.compact().await;
    }
}

/// Returns the limits for merged files. `shares` is the number of manifests, because size-based retention deletes the
/// oldest file of all of them at once. `available_bytes` is the free disk space.
fn merge_rule(block_ms: i64, retention: &RetentionRule, shares: u64, available_bytes: Option<u64>) -> MergeRule {
    let parts = RETENTION_PARTS.unsigned_abs() * shares.max(1);
    MergeRule {
        span_ms_max: retention.time_ms.map_or(i64::MAX, |time_ms| time_ms / RETENTION_PARTS),
        bytes_max: retention.bytes.map_or(u64::MAX, |bytes| bytes / parts),
        space_bytes_max: available_bytes.map_or(u64::MAX, |bytes| bytes / SPACE_PARTS),
        ..MergeRule::for_blocks(block_ms)
    }
}

impl Maintenance {
    /// Compacts until no work is left, round-robin over all partitions and tenants. It sleeps for as long as it works,
    /// because the backlog may span years of data.
    pub(super) async fn compact(&self) {
        self.expiry.retain(|partition| self.local.owner(partition).is_some());
        let enforced = self.retention.enforced();
        self.metrics
            .stalls
            .forget_where(|work, _, tenant| work == Work::Expiry && enforced.of_series(tenant).is_none());
        loop {
            let began = self.clock.monotonic();
            if self.compact_in_turn().await == 0 {
                break;
            }
            tokio::time::sleep(self.clock.monotonic().saturating_sub(began)).await;
        }
    }

    /// Runs at most one merge for each tenant in each partition, and returns the number of merges.
    async fn compact_in_turn(&self) -> usize {
        let mut large = Vec::new();
        let mut small = Vec::new();
        let retention = self.retention.wanted().rule();
        let available_bytes = self.retention.available_bytes();
        let newest = NewestSamples::default();

        for (reader, owner) in self.local.led_partitions() {
            // If the tenants cannot be listed or a manifest cannot be read, sealing logs the error.
            let versions = reader.catalog().versions().await.unwrap_or_default();
            let tenants = versions.len().max(reader.partition().tenant_count());
            let shares = tenants as u64 * u64::from(self.local.cluster.partitions());
            let mut compactor = self.compactor(&reader, &retention, shares, available_bytes);

            for (tenant, version) in versions {
                tokio::task::coop::consume_budget().await;
                let Ok(manifest) = reader.catalog().listed(&tenant, version).await else { continue };
                let overdue_until_ms = self.overdue_until_ms(&reader, &tenant, &manifest, &newest).await;
                compactor.rule.overdue_until_ms = overdue_until_ms;

                // Retention by series is always evaluated, because the manifest does not show what has expired.
                if self.retention.enforced().of_series(&tenant).is_some()
                    || compactor.has_work(&tenant, &manifest, closed_until_ms(&reader, &tenant))
                    || compactor.is_summary_due(&tenant, &manifest, owner)
                {
                    let is_small = manifest
                        .all_files()
                        .all(|file| file.rows <= SMALL_SERIES_MAX as u64 && file.bytes <= SMALL_FILE_BYTES_MAX);
                    let candidates = if is_small { &mut small } else { &mut large };
                    candidates.push(Candidate { reader: reader.clone(), tenant, shares, overdue_until_ms });
                }
            }
        }

        self.compact_all(large, self.merges_at_once).await
            + self.compact_all(small, self.merges_at_once * SMALL_MERGES_PER_MERGE).await
    }

    /// Returns the time up to which raw files must be downsampled now, because they would otherwise have expired, or
    /// because their head is idle and may never close their window.
    async fn overdue_until_ms(
        &self,
        reader: &PartitionReader,
        tenant: &TenantId,
        manifest: &Manifest,
        newest: &NewestSamples,
    ) -> TimestampMs {
        let policy = self.retention.enforced();
        let Some(keep_ms) = policy.of_tenant(tenant).shortest_ms().filter(|_| policy.needs_downsampling()) else {
            return TimestampMs::MIN;
        };

        let extent = reader.partition().extent(tenant);
        let Some(sample_ms) = extent.and_then(|extent| extent.max_ts.filter(|ts| *ts >= extent.dropped_until_ms))
        else {
            return TimestampMs::MAX;
        };

        let settled_ms = self.clock.settled_ms();
        // The lookup reads the metadata, so it is made only if a current sample would expire a file.
        if manifest.files.iter().all(|file| settled_ms.saturating_sub(file.end_ms) < keep_ms) {
            return TimestampMs::MIN;
        }

        let of_tenant_ms = newest.of(tenant, &self.local, &*self.clock).await;
        newest_ms(manifest, Newest { sample_ms, settled_ms }.or_later(of_tenant_ms)).saturating_sub(keep_ms)
    }

    async fn compact_all(&self, candidates: Vec<Candidate>, at_once: usize) -> usize {
        let newest = NewestSamples::default();
        let merges = stream::iter(candidates).map(|candidate| self.compact_one(candidate, &newest));
        let merged: Vec<bool> = merges.buffer_unordered(at_once).collect().await;
        merged.into_iter().map(usize::from).sum()
    }

    /// Returns whether another job of the candidate may follow at once.
    async fn compact_one(&self, candidate: Candidate, newest: &NewestSamples) -> bool {
        let Candidate { reader, tenant, shares, overdue_until_ms } = &candidate;
        // Check leadership again, because the previous merge may have outlasted it.
        let Some(owner) = self.local.owner(reader.catalog().partition()) else { return false };

        let enforced = self.retention.enforced();
        let mut left_out = None;
        if enforced.of_series(tenant).is_some() {
            let in_head_ms = reader.partition().extent(tenant).and_then(|extent| extent.max_ts);
            let newest_sample_ms = in_head_ms.max(newest.of(tenant, &self.local, &*self.clock).await);
            left_out = self.expire_series(reader, tenant, &enforced, owner, newest_sample_ms).await;
        }

        // Files are sized for the shortest retention that may come, because a merge cannot be undone.
        let wanted = self.retention.wanted();
        let retention = RetentionRule { time_ms: wanted.of_tenant(tenant).default_ms, ..wanted.rule() };
        let mut compactor = self.compactor(reader, &retention, *shares, self.retention.available_bytes());
        compactor.retention = left_out;
        compactor.rule.overdue_until_ms = *overdue_until_ms;

        let has_more = match compactor.run(tenant, owner, closed_until_ms(reader, tenant)).await {
            Ok(compacted) => compacted.is_some(),
            // The failure has been logged and is retried later. The other files need not wait for a damaged one.
            Err(error) => error.file().is_some(),
        };
        if !has_more {
            compactor.summarize(tenant, owner).await;
        }
        has_more
    }

    fn compactor(
        &self,
        reader: &PartitionReader,
        retention: &RetentionRule,
        shares: u64,
        available_bytes: Option<u64>,
    ) -> Compactor {
        let block_ms = self.seal_interval.as_millis() as i64;
        let available_bytes = available_bytes.map(|bytes| bytes / self.merges_at_once as u64);
        let needs_downsampling = self.retention.expected().needs_downsampling();
        let makes_copies = self.downsampling.makes_copies(retention.bytes.is_some()) || needs_downsampling;

        Compactor {
            catalog: reader.catalog().clone(),
            cache: self.local.cache.clone(),
            metrics: self.metrics.clone(),
            clock: self.clock.clone(),
            rule: MergeRule {
                downsampled_span_ms_max: self.downsampled_span_ms_max(),
                shortens_first_level: needs_downsampling,
                limits: self.merge_limits,
                ..merge_rule(block_ms, retention, shares, available_bytes)
            },
            memory: self.merge_memory.clone(),
            retention: None,
            resolutions_ms: if makes_copies { RESOLUTIONS_MS.to_vec() } else { Vec::new() },
        }
    }

    fn downsampled_span_ms_max(&self) -> [i64; RESOLUTIONS_MS.len()] {
        self.retention.wanted().downsampled_ms().map(|keep_ms| keep_ms.unwrap_or(0) / RETENTION_PARTS)
    }

    /// Drops the files whose series have all expired. Returns the data to omit from newly written files, or `None` if
    /// nothing is to be omitted for now.
    async fn expire_series(
        &self,
        reader: &PartitionReader,
        tenant: &TenantId,
        policy: &ResolvedPolicy,
        owner: WriterTerm,
        newest_sample_ms: Option<TimestampMs>,
    ) -> Option<LeftOut> {
        let catalog = reader.catalog();
        let rules = policy.of_tenant(tenant);
        let context = ExpiryContext {
            catalog: catalog.clone(),
            cache: self.local.cache.clone(),
            metrics: self.metrics.clone(),
            clock: self.clock.clone(),
            reads_max: READS_MAX,
        };
        let newest =
            Newest { sample_ms: newest_sample_ms.unwrap_or(TimestampMs::MIN), settled_ms: self.clock.settled_ms() };

        let expired = async {
            let newest_ms = newest_ms(&*catalog.current(tenant).await?, newest);
            let cutoff = SeriesCutoff {
                rules,
                newest_ms,
                downsampled_ms: policy.downsampled_ms(),
                downsamples: policy.needs_downsampling(),
            };
            Ok::<_, CommitError>((self.expiry.run(&context, tenant, owner, &cutoff).await?, cutoff))
        };

        match expired.await {
            Ok((rewrite, cutoff)) => Some(LeftOut { cutoff, rewrite }),
            Err(error) => {
                let partition = catalog.partition();
                self.metrics.stalls.record_attempt(Work::Expiry, partition, tenant, Some(&error));
                let error = &error as &dyn std::error::Error;
                warn!(error, %tenant, %partition, "cannot delete expired data, retrying");
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::TenantId;

    use super::super::wrong_clock_tests::{Cluster, HOUR_MS};
    use super::*;
    use crate::retention::Retention;

    #[test]
    fn a_file_covers_at_most_a_tenth_of_the_retention() {
        let day_ms = 24 * HOUR_MS;
        let rule = |time_ms, bytes| merge_rule(1, &RetentionRule { time_ms, bytes }, 24, None);
        assert_eq!(rule(None, None), MergeRule::for_blocks(1));
        assert_eq!(rule(Some(15 * day_ms), None).span_ms_max, 36 * HOUR_MS);
        assert_eq!(rule(None, Some(240 << 30)).bytes_max, 1 << 30);
        let available_bytes = |available_bytes| {
            merge_rule(1, &RetentionRule { time_ms: None, bytes: Some(240 << 30) }, 24, Some(available_bytes))
        };
        assert_eq!((available_bytes(400).space_bytes_max, available_bytes(1 << 40).bytes_max), (100, 1 << 30));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_compacts_the_files_of_a_day() {
        let mut cluster = Cluster::of(1).await;
        cluster.first.retention = Retention::of(None, None);
        cluster.pass(54 * HOUR_MS).await;
        let catalog = cluster.first.local.catalogs.get(pharos_model::PartitionId(0)).clone();
        let manifest = catalog.current(&TenantId::anonymous()).await.unwrap();
        let compacted = manifest.files.iter().filter(|file| file.level == 1).count();
        assert!(compacted >= 1 && manifest.files.len() < 24, "{:?}", manifest.files);
        cluster.has_all("pushed", 50).await;
    }

    #[test]
    fn concurrent_merges_need_both_cores_and_memory() {
        let at_once = |(cores, gib): (usize, u64)| merges_at_once(cores, gib << 30);
        assert_eq!([(2, 64), (64, 4), (16, 64), (16, 16), (128, 512)].map(at_once), [1, 1, 4, 2, 8]);
    }
}
