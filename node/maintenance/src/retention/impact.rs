//! Measures what one policy deletes and another keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{Clock, TenantId, TimestampMs};
use pharos_replica::file_sizes;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::inspect::Usage;
use pharos_storage::manifest::{Catalog, CommitError, Manifest};
use pharos_storage::retention::{Excess, ExpiryContext, SeriesCutoff, SeriesExpiry};
use pharos_storage::select::Readers;
use serde::{Deserialize, Serialize};

use super::policy::Policy;
use super::resolved::ResolvedPolicy;
use crate::newest_samples::NewestSamples;

/// Maximum number of tenants that an impact names.
pub(super) const TENANTS_NAMED_MAX: usize = 10;
/// A store that has long been at its retention size may exceed it by this fraction, so an upgrade does not announce that.
const USUAL_EXCESS_PARTS: u64 = 10;

/// A change whose impact must be known before it is applied or announced.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Question {
    /// `None` keeps everything.
    pub kept: Option<Policy>,
    pub wanted: Policy,
    pub horizon: Horizon,
}

/// The time from which the age of data is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Horizon {
    /// What leaders would delete now.
    NewestSample,
    /// What they would delete as soon as a current sample arrives.
    Now,
    /// What they would have deleted by the end of a notice, whether or not more samples arrive.
    EndOfNotice,
}

/// The data that a change deletes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Impact {
    /// The size of the raw and downsampled data that expires by age.
    pub bytes: u64,
    /// The raw samples among it.
    pub samples: u64,
    /// The size of the files that exceed the retention size. They may also count in `bytes`.
    pub size_bytes: u64,
    /// The time range of all affected files.
    pub from_ms: Option<TimestampMs>,
    pub until_ms: Option<TimestampMs>,
    /// The first tenants whose data expires by age.
    pub tenants: BTreeSet<String>,
    /// Whether samples that are not yet in data files may expire too.
    pub has_unsealed: bool,
    /// Whether a tenant loses more than half of its bytes.
    pub is_large: bool,
}

impl Impact {
    pub(super) fn of_excess(excess: Excess) -> Self {
        Self {
            size_bytes: excess.bytes,
            from_ms: Some(excess.from_ms),
            until_ms: Some(excess.until_ms),
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.from_ms.is_none() && self.bytes == 0 && !self.has_unsealed
    }

    pub(super) fn add_excess(&mut self, excess: &Self) {
        self.size_bytes = self.size_bytes.max(excess.size_bytes);
        if let Some((from_ms, until_ms)) = excess.from_ms.zip(excess.until_ms) {
            self.cover(from_ms, until_ms);
        }
    }

    fn cover(&mut self, from_ms: TimestampMs, until_ms: TimestampMs) {
        self.from_ms = Some(self.from_ms.map_or(from_ms, |ms| ms.min(from_ms)));
        self.until_ms = self.until_ms.max(Some(until_ms));
    }

    fn name(&mut self, tenant: &TenantId) {
        if self.tenants.len() < TENANTS_NAMED_MAX {
            self.tenants.insert(tenant.to_string());
        }
    }
}

/// One comparison of two policies against the stored data.
pub(super) struct Measurement<'a> {
    pub local: &'a LocalPartitions,
    pub clock: &'a Arc<dyn Clock>,
    pub kept: ResolvedPolicy,
    pub wanted: ResolvedPolicy,
    pub horizon: Horizon,
    pub notice_ms: i64,
}

impl Measurement<'_> {
    /// Reads the manifests of the tenants whose retention differs, and the indexes of files that selectors may expire.
    pub(super) async fn run(mut self) -> Result<Impact, CommitError> {
        let partitions: Vec<_> = self.local.partitions().collect();
        let sees_all = self.local.readers(&partitions).await.is_ok();
        let is_first_decision = self.horizon == Horizon::NewestSample;
        // A tenant's newest sample may be in a head that this node lacks, as when it has just joined.
        if !sees_all && is_first_decision {
            self.horizon = Horizon::Now;
        }

        let mut impact = Impact::default();
        // The heads come first, so that a block that is sealed meanwhile is seen at least once.
        self.add_heads(sees_all, &mut impact);
        for tenant in self.local.tenants_with_files().await? {
            if self.differs(&tenant) {
                self.add_files(&tenant, &mut impact).await?;
            }
        }

        let kept_bytes = self.kept.rule().bytes;
        let wanted_bytes = self.wanted.rule().bytes;
        if let Some(bytes_max) = wanted_bytes.filter(|_| wanted_bytes != kept_bytes) {
            let sizes = file_sizes::collect(self.local, Some(&self.local.locator.liveness)).await?;
            let usual_bytes = if is_first_decision { bytes_max / USUAL_EXCESS_PARTS } else { 0 };
            if let Some(excess) = sizes.excess(bytes_max, self.local.bytes()).filter(|it| it.bytes > usual_bytes) {
                impact.add_excess(&Impact::of_excess(excess));
            }
        }
        Ok(impact)
    }

    fn differs(&self, tenant: &TenantId) -> bool {
        self.differs_in_raw(tenant) || self.kept.downsampled_ms() != self.wanted.downsampled_ms()
    }

    fn differs_in_raw(&self, tenant: &TenantId) -> bool {
        self.kept.of_tenant(tenant) != self.wanted.of_tenant(tenant)
    }

    fn horizon_ms(&self) -> Option<TimestampMs> {
        match self.horizon {
            Horizon::NewestSample => None,
            Horizon::Now => Some(self.clock.now_ms()),
            Horizon::EndOfNotice => Some(self.clock.now_ms() + self.notice_ms),
        }
    }

    fn add_heads(&self, sees_all: bool, impact: &mut Impact) {
        let Some(newest_ms) = self.horizon_ms() else { return };
        let is_change = self.horizon == Horizon::EndOfNotice;
        let mut oldest: Vec<(TenantId, TimestampMs)> = Vec::new();
        for (_, store) in self.local.stores.all() {
            oldest.extend(store.extents().into_iter().filter_map(|(tenant, extent)| Some((tenant, extent.min_ts?))));
            let late = store.due_late_heads(newest_ms, 0).into_iter().filter(|_| is_change);
            oldest.extend(late.map(|(tenant, _)| (tenant, TimestampMs::MIN)));
        }

        if is_change && !sees_all {
            // The heads on other nodes may have samples of any tenant and any age.
            let named = self.kept.rules.iter().chain(&self.wanted.rules).flat_map(|rules| rules.tenants());
            let mut tenants = named.cloned().chain([TenantId::anonymous()]).chain(oldest.iter().map(|it| it.0.clone()));
            impact.has_unsealed = tenants.any(|tenant| self.differs_in_raw(&tenant));
        }

        for (tenant, min_ts) in oldest.into_iter().filter(|(tenant, _)| self.differs_in_raw(tenant)) {
            let rules = self.wanted.of_tenant(&tenant);
            // It is not known which rules match in a head. Under unchanged settings, only a certain loss counts.
            let keep_ms = if is_change { rules.shortest_ms() } else { rules.longest_ms() };
            if keep_ms.is_some_and(|keep_ms| newest_ms.saturating_sub(min_ts) >= keep_ms) {
                impact.has_unsealed = true;
                impact.name(&tenant);
            }
        }
    }

    async fn add_files(&self, tenant: &TenantId, impact: &mut Impact) -> Result<(), CommitError> {
        // A tenant that has stopped sending never reaches the end of the notice. What would have expired by then anyway
        // is still kept for it, so a change is measured from its newest sample too.
        let sample_ms = match self.horizon {
            Horizon::Now => None,
            Horizon::NewestSample | Horizon::EndOfNotice => {
                NewestSamples::default().of(tenant, self.local, &**self.clock).await
            }
        };
        let times: Vec<TimestampMs> = self.horizon_ms().into_iter().chain(sample_ms).collect();

        let catalogs = self.local.all_catalogs();
        let bytes_before = impact.bytes;
        let mut stored_bytes = 0;
        for (catalog, manifest) in catalogs.iter().zip(Catalog::current_of(&catalogs, tenant).await?) {
            stored_bytes += manifest.bytes();

            let mut lost = BTreeMap::<String, Usage>::new();
            for &newest_ms in &times {
                let wanted = self.expired(&self.wanted, catalog, tenant, &manifest, newest_ms).await?;
                let anyway = self.expired(&self.kept, catalog, tenant, &manifest, newest_ms).await?;
                for (key, expired) in wanted {
                    let in_any_case = anyway.get(&key).copied().unwrap_or_default();
                    if expired.series > in_any_case.series {
                        let most = lost.entry(key).or_default();
                        most.bytes = most.bytes.max(expired.bytes.saturating_sub(in_any_case.bytes));
                        most.samples = most.samples.max(expired.samples.saturating_sub(in_any_case.samples));
                    }
                }
            }

            for file in manifest.all_files() {
                if let Some(usage) = lost.get(&file.key) {
                    impact.bytes += usage.bytes;
                    impact.samples += usage.samples;
                    impact.cover(file.min_ts, file.max_ts);
                    impact.name(tenant);
                }
            }
        }

        impact.is_large |= impact.bytes - bytes_before > stored_bytes / 2;
        Ok(())
    }

    async fn expired(
        &self,
        policy: &ResolvedPolicy,
        catalog: &Arc<Catalog>,
        tenant: &TenantId,
        manifest: &Manifest,
        newest_ms: TimestampMs,
    ) -> Result<BTreeMap<String, Usage>, CommitError> {
        let context = ExpiryContext {
            catalog: Arc::clone(catalog),
            cache: self.local.cache.clone(),
            metrics: self.local.metrics.clone(),
            clock: self.clock.clone(),
            reads_max: usize::MAX,
        };
        let cutoff = SeriesCutoff {
            rules: policy.of_tenant(tenant),
            newest_ms,
            downsampled_ms: policy.downsampled_ms(),
            downsamples: policy.needs_downsampling(),
        };

        Ok(SeriesExpiry::expired(&context, tenant, manifest, &cutoff).await?)
    }
}
