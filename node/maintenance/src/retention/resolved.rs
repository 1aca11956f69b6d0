//! A policy in the form that sealing and compaction apply: with parsed rules, and a size in bytes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use pharos_cluster::meta::{Document, Documents};
use pharos_model::TenantId;
use pharos_promql::ParserOptions;
use pharos_replica::disk_space::DiskSpace;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::retention::{RetentionRule, SeriesRetention};
use tracing::{error, info};

use super::RetentionRules;
use super::policy::{Limits, Policy, RulesDigest};
use crate::retention_rules::RETENTION_DOCUMENT;

/// What is kept of each tenant and series. The default keeps everything.
#[derive(Clone, Debug, Default)]
pub struct ResolvedPolicy {
    pub(super) limits: Limits,
    /// A sample is kept as long as any of these keeps it.
    pub(super) rules: Vec<Arc<RetentionRules>>,
    /// The directory of the data files, or `None` if they are in a bucket.
    pub(super) folder: Option<PathBuf>,
}

impl ResolvedPolicy {
    /// Returns the global limits. A share of a disk whose size is unknown is no limit.
    pub fn rule(&self) -> RetentionRule {
        let bytes = self.limits.size.and_then(|size| match size.disk_ppm {
            0 => Some(size.bytes),
            ppm => {
                let disk_bytes = DiskSpace::of(self.folder.as_deref()?)?.size_bytes;
                Some(size.bytes.max((u128::from(disk_bytes) * u128::from(ppm) / 1_000_000) as u64))
            }
        });
        RetentionRule { time_ms: self.limits.time_ms, bytes: bytes.filter(|bytes| *bytes > 0) }
    }

    /// Returns the retention of a tenant's series, or `None` if only the global retention applies.
    pub fn of_series(&self, tenant: &TenantId) -> Option<Arc<SeriesRetention>> {
        self.rules.iter().any(|rules| rules.apply_to(tenant)).then(|| self.of_tenant(tenant))
    }

    /// Returns the retention of a tenant's series, whether or not rules apply to it.
    pub fn of_tenant(&self, tenant: &TenantId) -> Arc<SeriesRetention> {
        let global = || Arc::new(SeriesRetention { selectors: Vec::new(), default_ms: self.limits.time_ms });
        let each = self.rules.iter().map(|rules| rules.of(tenant, self.limits.time_ms).unwrap_or_else(global));
        each.reduce(|one, other| Arc::new(one.or_longer(&other))).unwrap_or_else(global)
    }

    /// See [`pharos_storage::retention::Keep::downsampled_ms`].
    pub fn downsampled_ms(&self) -> [Option<i64>; RESOLUTIONS_MS.len()] {
        self.limits.downsampled_ms
    }

    /// Returns whether downsampled files outlive their raw files, so that every leader must write them.
    pub fn needs_downsampling(&self) -> bool {
        self.limits.downsamples
    }

    /// Returns the same limits with other rules.
    pub fn with_rules(&self, rules: RetentionRules) -> Self {
        Self { rules: vec![Arc::new(rules)], ..self.clone() }
    }
}

/// The texts in the history of `retention.yml`. Each is parsed once, when a policy first needs it.
#[derive(Debug, Default)]
pub(super) struct RulesCache(BTreeMap<RulesDigest, Arc<RetentionRules>>);

impl RulesCache {
    /// Returns the parsed rules of a policy, the current version first.
    pub(super) fn resolve(&mut self, policy: &Policy, documents: &Documents) -> Vec<Arc<RetentionRules>> {
        let versions = documents.get(RETENTION_DOCUMENT).into_iter().flat_map(Document::versions).rev();
        let texts = versions.map(|version| (version.version, version.content.as_str())).chain([(0, "")]);
        let history: Vec<_> = texts.map(|(version, text)| (RulesDigest::of(text), version, text)).collect();
        self.0.retain(|cached, _| history.iter().any(|(digest, ..)| digest == cached));
        let mut missing = policy.rules.clone();
        let mut resolved = Vec::new();
        for (digest, version, text) in history {
            if missing.remove(&digest) {
                resolved.push(Arc::clone(self.0.entry(digest).or_insert_with(|| Arc::new(parse(version, text)))));
            }
        }
        resolved.extend((!missing.is_empty()).then(|| Arc::new(RetentionRules::keeping_everything())));
        resolved
    }
}

fn parse(version: u64, text: &str) -> RetentionRules {
    match RetentionRules::read(text, &ParserOptions::default()) {
        Ok(rules) if version == 0 => rules,
        Ok(rules) => {
            info!(version, rules = rules.count(), "using the cluster's document retention.yml");
            rules
        }
        Err(err) => {
            error!(version, err, "the cluster's document retention.yml is invalid, so no sample expires by age");
            RetentionRules::keeping_everything()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rules_that_are_invalid_or_no_longer_in_the_history_keep_everything() {
        let texts = ["retention: [{keep: 5s}]", "retention: [{keep: soon}]", "retention: [{keep: 2s}]"];
        let version = |(at, text): (u64, &str)| json!({"version": at, "at_ms": 0, "content": text});
        let versions = Vec::from_iter((1..).zip(texts).map(version));
        let documents = serde_json::from_value(json!({RETENTION_DOCUMENT: {"versions": versions}})).unwrap();
        let keep_ms = |texts: &[&str]| {
            let limits = Limits { time_ms: Some(3_000), ..Limits::default() };
            let policy = Policy { limits, rules: texts.iter().copied().map(RulesDigest::of).collect() };
            let rules = RulesCache::default().resolve(&policy, &documents);
            ResolvedPolicy { limits, rules, folder: None }.of_tenant(&TenantId::anonymous()).default_ms
        };
        assert_eq!(keep_ms(&[texts[2]]), Some(2_000));
        assert_eq!(keep_ms(&[texts[2], ""]), Some(3_000));
        assert_eq!(keep_ms(&[texts[2], texts[0]]), Some(5_000));
        assert_eq!([keep_ms(&[texts[2], texts[1]]), keep_ms(&[texts[2], "retention: []"])], [None, None]);
    }
}
