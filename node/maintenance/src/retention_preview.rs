//! Previews retention: how much data each rule covers, and how much of it has expired and may be deleted.

use std::sync::Arc;

use pharos_model::{TenantId, TimestampMs};
use pharos_storage::inspect::Usage;
use pharos_storage::manifest::{Catalog, CommitError};
use pharos_storage::retention::{ExpiryContext, Newest, SeriesCutoff, SeriesExpiry, SeriesRetention, newest_ms};
use serde::Serialize;

use super::newest_samples::NewestSamples;
use crate::Admin;
use crate::retention::{ResolvedPolicy, RetentionRules};

/// The usage of one rule within one tenant.
#[derive(Debug, Default, Serialize)]
pub struct RuleUsage {
    pub tenant: String,
    /// `None` for the series that no selector matches.
    #[serde(rename = "match")]
    pub selector: Option<String>,
    /// The retention time. `None` means forever.
    pub keep_ms: Option<i64>,
    pub usage: Usage,
    pub expired: Usage,
    /// The time range of the files that contain expired data, together with `expired_until_ms`.
    pub expired_from_ms: Option<TimestampMs>,
    pub expired_until_ms: Option<TimestampMs>,
}

impl Admin {
    /// Returns what the configured retention would delete now, with `rules` in place of `retention.yml` if they are
    /// given. This reads the indexes of all data files.
    pub async fn retention_preview(&self, rules: Option<&RetentionRules>) -> Result<Vec<RuleUsage>, CommitError> {
        let mut all = Vec::new();
        let wanted = self.retention.wanted();
        let policy = rules.map_or_else(|| Arc::clone(&wanted), |rules| Arc::new(wanted.with_rules(rules.clone())));
        for tenant in self.local.tenants_with_files().await? {
            all.extend(self.usage_by_rule(&tenant, &policy).await?);
        }
        Ok(all)
    }

    async fn usage_by_rule(&self, tenant: &TenantId, policy: &ResolvedPolicy) -> Result<Vec<RuleUsage>, CommitError> {
        let rules = policy.of_tenant(tenant);
        let mut found: Vec<RuleUsage> = (0..=rules.selectors.len()).map(|rule| named(tenant, &rules, rule)).collect();

        let stores = self.local.stores.all();
        let in_heads = stores.iter().filter_map(|(_, store)| store.extent(tenant)?.max_ts);
        let sample_ms = in_heads.max().unwrap_or(TimestampMs::MIN);
        let of_tenant_ms = NewestSamples::default().of(tenant, &self.local, &*self.clock).await;
        let newest = Newest { sample_ms, settled_ms: self.clock.settled_ms() }.or_later(of_tenant_ms);

        let expiry = SeriesExpiry::default();
        let catalogs: Vec<&Arc<Catalog>> = self.local.all_catalogs();
        for (catalog, manifest) in catalogs.iter().zip(Catalog::current_of(&catalogs, tenant).await?) {
            let context = ExpiryContext {
                catalog: Arc::clone(catalog),
                cache: self.local.cache.clone(),
                metrics: self.local.metrics.clone(),
                clock: self.clock.clone(),
                reads_max: usize::MAX,
            };
            let cutoff = SeriesCutoff {
                rules: Arc::clone(&rules),
                newest_ms: newest_ms(&manifest, newest),
                downsampled_ms: policy.downsampled_ms(),
                downsamples: policy.needs_downsampling(),
            };

            for retained in expiry.find(&context, tenant, &manifest, &cutoff).await? {
                for ((rule, share), found) in retained.shares.iter().enumerate().zip(&mut found) {
                    found.usage += *share;
                    if share.series > 0 && retained.may_expire() && cutoff.is_out(rule, retained.file.end_ms) {
                        found.expired += *share;
                        let from_ms = retained.file.min_ts;
                        let until_ms = retained.file.max_ts;
                        found.expired_from_ms = Some(found.expired_from_ms.map_or(from_ms, |ms| ms.min(from_ms)));
                        found.expired_until_ms = found.expired_until_ms.max(Some(until_ms));
                    }
                }
            }
        }
        Ok(found)
    }
}

fn named(tenant: &TenantId, rules: &SeriesRetention, rule: usize) -> RuleUsage {
    let selector = rules.selectors.get(rule).map(|selector| {
        let matchers: Vec<String> = selector.matchers.iter().map(ToString::to_string).collect();
        format!("{{{}}}", matchers.join(","))
    });
    RuleUsage { tenant: tenant.to_string(), selector, keep_ms: rules.keep_ms(rule), ..RuleUsage::default() }
}
